package storage

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/fstest"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simdisk"
)

// shortLives have each kind of sync, and repeat few of them.
var shortLives = map[string]struct {
	kind  LogKind
	steps []step
}{
	"wal": {WAL, lifeUntil("a restart")},
	"bolt": {Bolt, append(lifeUntil("an append that fills a segment"),
		step{"a truncation", func(n *node) error { return n.Log.DeleteRange(2, 2) }},
		step{"a snapshot", func(n *node) error { return n.snapshot(1, 1, "n1") }},
		step{"an append", func(n *node) error { return n.append(1, 2, 2, 100) }},
		step{"a conversion with a key", func(n *node) error {
			n.kind, n.keys = WAL, keyring(n.t, "a")
			return n.restart()
		}},
	)},
	"recovered": {WAL, []step{
		{"the first start", (*node).restart},
		{"a snapshot", func(n *node) error { return n.snapshot(1, 5, "n1") }},
		{"a second snapshot", func(n *node) error { return n.snapshot(1, 7, "n1") }},
		{"an earlier snapshot that replaces both", func(n *node) error {
			n.Snapshots.ReplaceAll.Store(true)
			return n.snapshot(1, 3, "n2")
		}},
	}},
}

func lifeUntil(name string) []step {
	return slices.Clone(life[:slices.IndexFunc(life, func(s step) bool { return s.name == name })])
}

func (c *crashingNode) outcomes() []fstest.MapFS {
	all, err := c.disk.CrashStates()
	if err != nil {
		c.t.Error(err) // this may be the goroutine that writes the log
	}
	return all
}

// outcomesDuring returns what a power failure at any sync of a step can leave.
func (c *crashingNode) outcomesDuring(s step) (all []fstest.MapFS) {
	c.t.Helper()
	var mu sync.Mutex
	c.watch = func(string) {
		mu.Lock()
		defer mu.Unlock()
		all = append(all, c.outcomes()...)
	}
	assert.NoError(c.t, c.do(s))
	c.watch = nil
	return all
}

// wantFrom starts a node on each distinct outcome, and checks its contents.
func (c *crashingNode) wantFrom(outcomes []fstest.MapFS, when string, allowed ...string) {
	c.t.Helper()
	sameFile := func(a, b *fstest.MapFile) bool { return bytes.Equal(a.Data, b.Data) }
	for i, files := range outcomes {
		if slices.ContainsFunc(outcomes[:i], func(o fstest.MapFS) bool { return maps.EqualFunc(o, files, sameFile) }) {
			continue
		}
		dir := fastDir(c.t)
		c.t.Cleanup(durable.Mount(dir, plainDisk{1024}))
		assert.NoError(c.t, os.CopyFS(dir, files))
		n := &node{t: c.t, path: func() string { return filepath.Join(dir, "n1") }, kind: c.kind, keys: c.keys}
		c.t.Cleanup(n.stop)
		n.wantAfterRestart(when, allowed...)
		n.stop()
		n.wantNoPlainText(when)
		assert.NoError(c.t, os.RemoveAll(dir))
	}
}

// wantNoPlainText looks for snapshots and for entry 2, if the node has keys.
func (n *node) wantNoPlainText(when string) {
	n.t.Helper()
	if n.keys.Empty() {
		return
	}
	for path, data := range n.image() {
		if bytes.Contains(data, []byte("RSSNAP")) {
			n.t.Fatalf("%v: %v has the header of a snapshot in plain text, want it encrypted", when, path)
		}
		if bytes.Contains(data, []byte("cccccccccc")) {
			n.t.Fatalf("%v: %v has the test's data in plain text, want it encrypted", when, path)
		}
	}
}

func TestEachStepIsAtomicAndDurable(t *testing.T) {
	for name, life := range shortLives {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCrashingNode(t, life.kind, 0, 1024)
				before := ""
				for _, s := range life.steps {
					during := c.outcomesDuring(s)
					after := c.contents()
					c.wantFrom(during, "a power failure during "+s.name, before, after)
					c.wantFrom(c.outcomes()[:1], "a power failure after "+s.name, after)
					before = after
				}
			})
		})
	}
}

func TestNoStepReliesOnASyncThatHasFailed(t *testing.T) {
	for name, life := range shortLives {
		t.Run(name, func(t *testing.T) {
			var files fstest.MapFS
			for _, s := range life.steps {
				files = failEachSync(t, life.kind, files, s)
			}
		})
	}
}

// failEachSync runs a step on copies of some files: first without a fault, and then once for each of its syncs.
func failEachSync(t *testing.T, kind LogKind, before fstest.MapFS, s step) (after fstest.MapFS) {
	var want string
	converts := strings.Contains(s.name, "conversion")
	for at, more := 0, true; more; at++ {
		synctest.Test(t, func(t *testing.T) {
			c := newCrashingNode(t, kind, 0, 1024)
			assert.NoError(t, errors.Join(os.CopyFS(c.disk.Dir(), before), c.disk.Flush()))
			if before != nil && !converts { // otherwise, the step starts the node
				assert.NoError(t, c.restart())
			}
			c.trap.Arm(at, c.disk.FailNextSync)
			err := c.do(s)
			failed := c.trap.TriggeredPath()
			switch when := fmt.Sprintf("%s, whose sync of %s has failed", s.name, failed); {
			case failed == "":
				assert.NoError(t, err)
				want, after = c.contents(), c.outcomes()[0]
				more = at == 0
			case err == nil && (failed == "/" || failed == "/n1"): // a later sync would hide that the changes had no order
				t.Errorf("%s, goes on", when)
			case err == nil:
				c.wantNoPlainText(when)
				c.wantFrom(c.outcomes()[:1], when, want)
			case converts:
				c.wantAfterRestart(when, want)
			}
		})
	}
	return after
}

func TestANodeDoesNotStartUnlessItCanSyncWhatItHasRead(t *testing.T) {
	c := newCrashingNode(t, WAL, 0, 1024)
	c.found()
	for _, file := range []string{snapshotsDir, votesFile, "wal-meta.db", ".wal"} {
		fail := sync.OnceFunc(c.disk.FailNextSync)
		c.watch = func(path string) {
			if strings.HasSuffix(path, file) {
				fail()
			}
		}
		if err := c.restart(); !errors.Is(err, syscall.EIO) || isDamage(err) {
			t.Errorf("with a failing sync of %s: got %v, want only the disk's error", file, err)
		}
	}
	c.disk.FailNextSync()
	if SetAsideData(c.path(), "n1") == nil {
		t.Error("a repair goes on after a failed sync")
	}
}

// raft acknowledges what it finds at startup without writing it again.
func TestAStartSyncsWhatAKilledProcessHasWritten(t *testing.T) {
	for _, test := range []struct {
		last         string // the process dies during this sync
		start, write func(*node) error
	}{
		{".wal", (*node).restart, func(n *node) error { return n.append(1, 1, 1, 10) }},
		{snapshotsDir, (*node).restart, func(n *node) error { return n.snapshot(1, 1, "n1") }},
		{"n1", (*node).restart, (*node).learnCluster},
	} {
		c := newCrashingNode(t, WAL, 0, 1024)
		assert.NoError(t, test.start(c.node))
		c.watch = func(path string) {
			if strings.HasSuffix(path, test.last) {
				assert.NoError(t, c.disk.Kill())
			}
		}
		if test.write(c.node) == nil {
			t.Fatalf("the write has succeeded without a sync of %s", test.last)
		}
		c.watch = nil
		assert.NoError(t, c.restart())
		c.wantFrom(c.outcomes()[:1], "a kill during the sync of "+test.last, c.contents())
	}
}

// The node is killed before it has synced the node.json that names the new log.
func TestTheOldLogStaysUntilAConversionIsDurable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCrashingNode(t, WAL, 0, 1024)
		c.found()
		want := c.contents()
		c.kind = Bolt
		c.watch = func(string) {
			if info, _ := os.ReadFile(filepath.Join(c.path(), metaFile)); bytes.Contains(info, []byte(Bolt)) {
				assert.NoError(t, c.disk.Kill())
			}
		}
		if c.restart() == nil {
			t.Fatal("the conversion was not interrupted")
		}
		c.wantFrom(c.outcomesDuring(step{run: (*node).restart}), "the next start", want)
	})
}

func TestAPowerFailureDuringARepairLeavesNoMemberWithPartOfItsData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCrashingNode(t, WAL, 0, 1024)
		c.found()
		assert.NoError(t, errors.Join(c.snapshot(1, 1, "n1"), c.Log.DeleteRange(1, 1), c.append(1, 2, 2, 10)))
		before := c.contents()
		c.stop()
		during := c.outcomesDuring(step{run: func(n *node) error { return SetAsideData(n.path(), "n1") }})
		lost := fmt.Sprintf(`cluster "c", status %d, vote 0 0 `, StatusDataLost)
		snapshot, log := strings.Index(before, ", snapshot"), strings.LastIndex(before, ", ")
		c.wantFrom(during, "the repair", before, lost+before[snapshot:], lost+before[snapshot:log], lost)
	})
}

// Only the later sectors of an append reach the disk, and they look like complete writes.
func TestATornWriteWithLookalikesIsNeitherDamageNorALaterEntry(t *testing.T) {
	command := lookalikes(t)
	c := newCrashingNode(t, WAL, 0, 8192)
	c.found()
	want := c.contents()
	tail, err := filepath.Rel(c.disk.Dir(), c.tail())
	assert.NoError(t, err)
	var synced fstest.MapFS // before the latest sync
	c.watch = func(string) { synced = c.outcomes()[0] }
	assert.NoError(t, c.Log.StoreLog(&raft.Log{Index: 2, Term: 1, Data: command}))
	copy(synced[tail].Data[sectorSize:], c.image()[c.tail()][sectorSize:])

	c.stop()
	assert.NoError(t, errors.Join(c.disk.Replace(), os.CopyFS(c.disk.Dir(), synced), c.disk.Flush()))
	for range 2 {
		c.wantAfterRestart("after the torn write", want)
	}
	assert.NoError(t, c.append(1, 2, 2, 10))
	if rest := synced[tail].Data[sectorSize:]; !bytes.Equal(rest, zeros[:len(rest)]) {
		t.Error("a power failure can leave the lookalikes behind the next append, where they pass for entries")
	}
}

// The file stands for the meta pages, which a failed sync has dropped.
func TestNoBoltTransactionBuildsOnWhatAFailedOneHasLeftUnsynced(t *testing.T) {
	for _, full := range []bool{false, true} {
		c := newCrashingNode(t, WAL, 0, 1024)
		f, err := os.Create(filepath.Join(c.disk.Dir(), "file"))
		assert.NoError(t, err)
		_, err = durable.WriteAt(f, []byte("meta"), 0)
		c.disk.FailNextSync()
		_ = durable.Sync(f)
		assert.NoError(t, errors.Join(err, f.Close()))
		commits := boltCommitter{path: f.Name(), synced: true}
		c.disk.UpdateCondition(func(d *simdisk.Condition) { d.Full = full })
		_ = commits.run(func() error { return syscall.EIO })
		if full {
			c.disk.UpdateCondition(func(d *simdisk.Condition) { d.Full = false })
			assert.NoError(t, commits.run(func() error { return nil }))
		}
		if got, err := c.outcomes()[0].ReadFile("file"); string(got) != "meta" {
			t.Errorf("a power failure leaves %q, %v; the disk was full for a while: %t", got, err, full)
		}
	}
}

func TestTheLogIsNotEncryptedInPlace(t *testing.T) {
	for _, kind := range []LogKind{WAL, Bolt} {
		c := newCrashingNode(t, kind, 0, 1024)
		c.found()
		want := c.contents()
		c.keys = keyring(t, "a")
		c.watch = func(path string) {
			if _, err := os.Stat(c.disk.Dir() + path); err != nil {
				assert.NoError(t, c.disk.Kill())
			}
		}
		if c.restart() == nil {
			t.Fatal("the encryption was not interrupted")
		}
		c.watch = nil
		c.wantAfterRestart("a kill as the first new file is created", want)
	}
}
