package clustertest

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func removeMatches(pattern string) func(dir string) error {
	return func(dir string) error {
		paths, err := filepath.Glob(filepath.Join(dir, pattern))
		for _, path := range paths {
			err = errors.Join(err, os.RemoveAll(path))
		}
		return err
	}
}

func TestANodeAcknowledgesNothingOnceItsFilesAreGone(t *testing.T) {
	move := func(dir string) error { return os.Rename(dir, dir+".old") }
	for name, c := range map[string]struct {
		slip  func(dir string) error
		store raftstore.LogStore
		after time.Duration
	}{
		"emptied":       {slip: removeMatches("*")},
		"removed":       {slip: os.RemoveAll},
		"moved":         {slip: move},
		"replaced":      {slip: func(dir string) error { return errors.Join(move(dir), os.CopyFS(dir, os.DirFS(dir+".old"))) }},
		"segment":       {slip: removeMatches("wal/*.wal")},
		"log.db":        {slip: removeMatches("log.db"), store: raftstore.Bolt},
		"list of files": {slip: removeMatches("wal/*.db"), after: 50 * time.Millisecond},
		"votes":         {slip: removeMatches("votes.db"), after: 50 * time.Millisecond},
		"node.json":     {slip: removeMatches("node.json"), after: 50 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			InVirtualTime(t, func(t *testing.T) {
				n := VirtualCluster(t, storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) { cfg.LogStore = c.store }}).Leader()
				n.Propose([]byte("before"))
				assert.NoError(t, c.slip(n.Dir))
				time.Sleep(c.after)
				if _, err := n.Store().Propose(t.Context(), []byte("after")); err == nil {
					t.Error("a command was acknowledged")
				}
				assert.ErrorIs(t, "the node", n.Store().Err(), raftstore.ErrDataDirGone)
			})
		})
	}
}

func TestAnIdleNodeStopsWithoutItsFilesAndRejoins(t *testing.T) {
	atSite(t, storetest.Options{}, func(s *site) {
		assert.NoError(s.t, removeMatches("*")(s.n1.Dir))
		time.Sleep(1100 * time.Millisecond)
		assert.ErrorIs(s.t, "the node", s.n1.Store().Err(), raftstore.ErrDataDirGone)
		s.n1.Crash()
		s.n1.Start()
		wantCommands(s.t, s.Cluster, s.n1, "before")
	})
}

func TestANodeStopsIfACopyIsWrittenOverItsFiles(t *testing.T) {
	atSite(t, storetest.Options{}, func(s *site) {
		path := filepath.Join(s.n1.Dir, "restore-served.tmp")
		old, err := os.ReadFile(path)
		time.Sleep(2500 * time.Millisecond)
		assert.NoError(s.t, errors.Join(err, os.WriteFile(path, old, 0o600)))
		time.Sleep(time.Second)
		assert.ErrorIs(s.t, "the node", s.n1.Store().Err(), raftstore.ErrDataDirGone)
	})
}

func TestADeletedSnapshotIsTakenAgain(t *testing.T) {
	atSite(t, storetest.Options{}, func(s *site) {
		assert.NoError(s.t, removeMatches("snapshots")(s.n1.Dir)) // while it is empty
		s.wantServing(s.n1)
		assert.NoError(s.t, s.n1.Store().SaveSnapshot(s.Ctx(), io.Discard))
		assert.NoError(s.t, removeMatches("snapshots")(s.n1.Dir))
		time.Sleep(2 * time.Second)
		s.n1.Crash()
		if info, err := raftstore.Inspect(s.n1.Dir, ""); info.SnapshotIndex == 0 {
			s.t.Errorf("got %+v, %v; want a snapshot", info, err)
		}
	})
}

func TestARunningNodeThatFindsDamageStopsAndNamesTheFile(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{Nodes: 1})
		n := c.Leader()
		n.Propose([]byte("intact"))
		n.Stop()
		n.Start() // with an empty cache
		c.Applied()
		segments, _ := filepath.Glob(filepath.Join(n.Dir, "wal", "*.wal"))
		f, err := os.OpenFile(segments[0], os.O_RDWR, 0)
		assert.ErrorIs(t, "opening the log", err, nil)
		defer f.Close()
		start, readErr := io.ReadAll(io.LimitReader(f, 4096))
		_, err = f.WriteAt([]byte("broken"), int64(bytes.Index(start, []byte("intact"))))
		assert.ErrorIs(t, "damaging the log", errors.Join(readErr, err), nil)

		joiner := c.Add()
		n.Store().Join(c.Ctx(), raftstore.Peer{ID: joiner.ID, Addr: joiner.Addr}, false) // it may return before the log is read
		c.Until("the node to stop", func() bool { return n.Store().Err() != nil })
		if damaged, ok := errors.AsType[*raftstore.DamagedError](n.Store().Err()); !ok || damaged.Path != filepath.Dir(segments[0]) {
			t.Errorf("it has stopped with %v, want a DamagedError for its log", n.Store().Err())
		}
	})
}

func shortDiskDeadline(cfg *raftstore.Config) { cfg.DiskDeadline = time.Second }

// Heartbeats continue while a disk hangs. Without the deadline, the leader would
// stay leader and serve nobody.
func TestStalledDiskGivesLeadershipAway(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		m := Meters{}
		c := VirtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) { m.Attach(cfg); shortDiskDeadline(cfg) }})
		l := c.Leader()
		l.Propose([]byte("before"))
		Connected(t, c)
		l.Disk.Hang()
		_, err := l.Store().Propose(c.Ctx(), []byte("stuck"))
		assert.ErrorIs(t, "a proposal to a leader with a stalled disk", err, raftstore.ErrOutcomeUnknown)
		assert.ErrorIs(t, "a proposal to a leader with a stalled disk", err, raftstore.ErrDiskStalled)
		c.NextLeader(l)
		for _, n := range c.Others(l) {
			n.Propose([]byte("after"))
		}
		if m.Sum(t, "ha_dispatcher_raftstore_disk_stalls_total") < 1 {
			t.Error("the stall was not counted")
		}
		l.Disk.Heal()
		c.Same()
		if got := fmt.Sprintf("%s", l.Inside().All()); got != "[before stuck after after]" {
			t.Errorf("applied %s, want each command once, because the followers have stored all of them", got)
		}
		l.Crash()
		l.Start()
		l.Propose([]byte("restarted"))
		c.Same()
	})
}

func TestSameWaitsForANodeWhoseDiskHasFailed(t *testing.T) {
	testutil.Slow(t)
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{})
		c.Applied()
		f := c.Others(c.Leader())[0]
		f.Disk.Fail(errors.New("I/O error"))
		c.Leader().Propose([]byte("x"))
		time.Sleep(time.Second)
		time.AfterFunc(time.Second, f.Disk.Heal)
		c.Same()
		if len(f.Inside().All()) != 1 {
			t.Error("Same has returned before the node applied the command")
		}
	})
}

func TestFailingDiskGivesLeadershipAway(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*storetest.Disk, error){
		"before the write": (*storetest.Disk).Fail, "after the write": (*storetest.Disk).FailAfter,
	} {
		t.Run(name, func(t *testing.T) {
			InVirtualTime(t, func(t *testing.T) {
				c := VirtualCluster(t, storetest.Options{Tune: shortDiskDeadline})
				l := c.Leader()
				Connected(t, c)
				broken := errors.New("I/O error")
				fail(l.Disk, broken)
				_, err := l.Store().Propose(c.Ctx(), []byte("x"))
				assert.ErrorIs(t, "a proposal to a leader with a failing disk", err, raftstore.ErrOutcomeUnknown)
				assert.ErrorIs(t, "a proposal to a leader with a failing disk", err, broken)
				c.NextLeader(l).Propose([]byte("y"))
				l.Crash() // a node with a broken disk can still be closed
				l.Disk.Heal()
				l.Start()
				c.Same()
			})
		})
	}
}

func TestSlowFollowerDiskHoldsNobodyUp(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{Tune: shortDiskDeadline})
		l := c.Leader()
		Connected(t, c)
		f := c.Others(l)[0]
		f.Disk.Hang()
		for i := range 20 {
			if _, err := l.Store().Propose(c.Ctx(), fmt.Append(nil, i)); err != nil {
				t.Fatalf("propose %d: %v", i, err)
			}
		}
		f.Disk.Heal()
		c.Same()
	})
}

// A shutdown gives up on a hanging disk, and the files are released when the disk
// recovers.
func TestANodeWithAHungDiskStillStops(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		var cfg raftstore.Config
		c := VirtualCluster(t, storetest.Options{Nodes: 1, Tune: func(c *raftstore.Config) { shortDiskDeadline(c); cfg = *c }})
		n := c.Leader()
		n.Disk.Hang()
		if _, err := n.Store().Propose(c.Ctx(), []byte("x")); !errors.Is(err, raftstore.ErrOutcomeUnknown) {
			t.Errorf("propose: %v", err)
		}
		if err := n.Store().Close(t.Context()); !errors.Is(err, raftstore.ErrDiskStalled) {
			t.Errorf("close with a hanging disk: %v", err)
		}
		n.Disk.Heal()
		c.Until("the directory to be free", func() bool {
			s, err := raftstore.Open(t.Context(), cfg, &List{})
			if err == nil {
				s.Crash()
			}
			return err == nil
		})
	})
}

// The other nodes report a node that can't write its log or lags behind as
// unhealthy, although it responds.
func TestAFollowerThatCannotWriteIsNotHealthy(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{Tune: shortDiskDeadline})
		leader := c.Leader()
		ill := c.Others(leader)[0]
		problem := func(of, at *Node) string {
			for _, m := range at.Store().Status().Members {
				if m.ID == of.ID && !m.Healthy {
					return m.Problem
				}
			}
			return ""
		}
		ill.Disk.Fail(errors.New("no space left"))
		leader.Propose([]byte("x"))
		for _, nd := range c.Nodes {
			c.Until("the failure to be known at "+nd.ID, func() bool { return strings.Contains(problem(ill, nd), "no space left") })
		}
		ill.Disk.Heal()
		leader.Propose([]byte("y"))
		for _, nd := range c.Nodes {
			c.Until("the recovery to be known at "+nd.ID, func() bool { return problem(ill, nd) == "" })
		}
		c.Same()
	})
}

// A node whose disk hangs cannot take over. Trying it anyway must not stop the leader from
// serving, neither now nor the next time it leads.
func TestHandoverToASlowNodeIsRefused(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{})
		l := c.Leader()
		slow, good := c.Others(l)[0], c.Others(l)[1]
		slow.Disk.Hang()
		l.Propose([]byte("missed"))
		for range 3 {
			refused := make(chan error, 1)
			go func() { refused <- l.Store().Transfer(c.Ctx(), slow.ID) }()
			time.Sleep(raftstore.WAN.Election / 2)
			if _, err := l.Store().Propose(c.Ctx(), []byte("meanwhile")); err != nil {
				t.Errorf("Propose during the attempt returned %v, want success", err)
			}
			if err := <-refused; !errors.Is(err, raftstore.ErrNotTransferred) {
				t.Errorf("Transfer to the slow node returned %v, want ErrNotTransferred", err)
			}
			l.Propose([]byte("still served"))
		}
		for _, to := range []*Node{good, l} {
			if err := c.Leader().Store().Transfer(c.Ctx(), to.ID); err != nil {
				t.Fatal(err)
			}
		}
		l.Propose([]byte("again"))
		slow.Disk.Heal()
		c.Same()
	})
}

func TestADiskThatIsAlwaysSlowGetsMoreTime(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{Nodes: 1})
		n := c.Leader()
		for _, delay := range []time.Duration{250 * time.Millisecond, 2500 * time.Millisecond} {
			n.Disk.Slow(delay)
			_, err := n.Store().Propose(c.Ctx(), []byte("x"))
			assert.ErrorIs(t, fmt.Sprint("an append of ", delay), err, nil)
		}
	})
}

func TestAllMembersMentionACopyUntilItIsDeleted(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{})
		c.Leader().Propose([]byte("secret"))
		c.Applied()
		repaired := c.Nodes[0]
		repaired.Stop()
		assert.NoError(t, raftstore.Repair(repaired.Dir, repaired.ID))
		repaired.Start()
		path := filepath.Join(repaired.Dir, "set-aside-1")
		for _, exists := range []bool{true, false} {
			for _, n := range c.Nodes {
				c.Until(n.ID+" to know whether the copy exists", func() bool {
					for _, m := range n.Store().Status().Members {
						if m.ID == repaired.ID {
							return m.Healthy && strings.Contains(m.Warning, path) == exists
						}
					}
					return false
				})
			}
			assert.NoError(t, os.RemoveAll(path))
		}
	})
}

func newKey() string {
	b := make([]byte, 32)
	rand.Read(b)
	return base64.StdEncoding.EncodeToString(b) + "\n"
}

func writeFile(t *testing.T, path, content string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

// files returns the content of all files of a node. If it runs, some may vanish.
func files(t *testing.T, dir string) map[string]string {
	t.Helper()
	found := make(map[string]string)
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			var b []byte
			b, err = os.ReadFile(path)
			found[path] = string(b)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// holding returns the files that contain a text.
func holding(t *testing.T, dir, text string) (paths []string) {
	t.Helper()
	for path, content := range files(t, dir) {
		if strings.Contains(content, text) {
			paths = append(paths, path)
		}
	}
	return paths
}

// A cluster has run without keys. With its next start, each node encrypts what it has. Later, it
// does so again with a new key, and the old one is no longer needed. No two nodes have the same key,
// not even one that joins and gets a snapshot.
func TestEncryptionIsTurnedOnNodeByNode(t *testing.T) {
	for _, kind := range []raftstore.LogStore{raftstore.WAL, raftstore.Bolt} {
		t.Run(string(kind), func(t *testing.T) {
			InVirtualTime(t, func(t *testing.T) {
				dir, on := t.TempDir(), false
				file := func(id string) string { return filepath.Join(dir, id) }
				c := VirtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
					if cfg.LogStore, cfg.TrailingLogs = kind, 1; on {
						cfg.EncryptionKeyFile = file(cfg.NodeID)
					}
				}})
				c.Nodes[0].Propose([]byte("in the snapshot: password"))
				c.Same() // takes snapshots
				c.Nodes[0].Propose([]byte("in the log: password"))
				c.Applied()
				if n := c.Nodes[2]; len(holding(t, n.Dir, "password")) < 2 {
					t.Error("the search does not find what is there")
				}
				keys := map[string][2]string{}
				for _, id := range []string{"n1", "n2", "n3", "n4"} {
					keys[id] = [2]string{newKey(), newKey()}
				}
				for _, lines := range []func(old, now string) string{
					func(old, _ string) string { return old },
					func(old, now string) string { return "# new\n" + now + "\n" + old },
					func(_, now string) string { return now },
				} {
					for id, k := range keys {
						writeFile(t, file(id), lines(k[0], k[1]))
					}
					on = true
					for _, n := range c.Nodes {
						n.Stop()
						n.Start()
						n.Propose([]byte("in between: password"))
					}
					for _, n := range c.Nodes {
						if left := holding(t, n.Dir, "password"); left != nil {
							t.Errorf("readable: %q", left)
						}
					}
				}
				c.Same()
				joiner := c.Add()
				if err := c.Leader().Store().Join(c.Ctx(), raftstore.Peer{ID: joiner.ID, Addr: joiner.Addr}, true); err != nil {
					t.Fatal(err)
				}
				c.Same()
				if got := len(joiner.Inside().All()); got != 2+3*3 {
					t.Errorf("%d commands", got)
				}
				joiner.Stop()
				info, err := raftstore.Inspect(joiner.Dir, file(joiner.ID))
				assert.ErrorIs(t, "inspecting the new node", err, nil)
				if info.FirstIndex == 1 {
					t.Error("the first index of the new node's log: got 1, want it to have begun with a snapshot")
				}
				if left := holding(t, joiner.Dir, "password"); left != nil {
					t.Errorf("readable: %q", left)
				}
			})
		})
	}
}

// A node without the right keys refuses to start, says what is missing, and changes nothing.
func TestOpenExplainsAWrongKeyFile(t *testing.T) {
	dir := t.TempDir()
	file := func(name, content string) string {
		path := filepath.Join(dir, name)
		writeFile(t, path, content)
		return path
	}
	right := newKey()
	good := file("good", right)
	c := NewCluster(t, storetest.Options{Nodes: 1, TCP: true, Tune: func(cfg *raftstore.Config) { cfg.EncryptionKeyFile = good }})
	n := c.Nodes[0]
	n.Propose([]byte("one"))
	for _, where := range []string{"log", "snapshots"} {
		if where == "snapshots" {
			n.Start()
			c.Leader()
			if err := n.Store().SaveSnapshot(c.Ctx(), io.Discard); err != nil {
				t.Fatal(err)
			}
		}
		n.Crash()
		before := files(t, n.Dir)
		for name, test := range map[string]struct {
			file, says string
			missing    bool
		}{
			"no file":       {"", "and no key file", true},
			"another key":   {file("other", newKey()), "encrypted with the key", true},
			"nowhere":       {"/nowhere", "/nowhere", false},
			"no key":        {file("empty", "# nothing\n"), "has none", false},
			"garbage":       {file("garbage", right+"hello\n"), "line 2", false},
			"half a key":    {file("half", right[:20]), "line 1", false},
			"not a text":    {file("large", strings.Repeat("x", 1<<20)), "larger", false},
			"a hexadecimal": {file("hex", strings.Repeat("0f", 32)), "line 1", false},
		} {
			cfg := n.Config()
			cfg.EncryptionKeyFile = test.file
			s, err := raftstore.Open(t.Context(), cfg, &List{})
			if err == nil {
				s.Crash()
				t.Fatalf("%s: it starts", name)
			}
			var missing *raftstore.KeyError
			var damaged *raftstore.DamagedError
			if errors.As(err, &missing) != test.missing || errors.As(err, &damaged) || !strings.Contains(err.Error(), test.says) || !strings.Contains(err.Error(), test.file) {
				t.Errorf("%s: got %v; want an error with %q and %q, and a KeyError: %t", name, err, test.says, test.file, test.missing)
			}
			if test.missing && !strings.HasPrefix(missing.Path, filepath.Join(n.Dir, map[string]string{"log": "wal", "snapshots": "snapshots"}[where])) {
				t.Errorf("%s: the path is %s", name, missing.Path)
			}
		}
		for path, content := range files(t, n.Dir) {
			if before[path] != content && filepath.Base(path) != "votes.db" { // where bolt counts its starts
				t.Errorf("%s has changed", path)
			}
		}
	}
	n.Start()
	n.Propose([]byte("two"))
	if got := len(n.Inside().All()); got != 2 {
		t.Errorf("%d commands", got)
	}
}

// An archive can be restored wherever its key is, and nowhere else.
func TestAnArchiveNeedsItsKey(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		dir := t.TempDir()
		ours, theirs := filepath.Join(dir, "ours"), filepath.Join(dir, "theirs")
		key := newKey()
		writeFile(t, ours, key)
		writeFile(t, theirs, newKey())
		from := VirtualCluster(t, storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) { cfg.EncryptionKeyFile = ours }}).Nodes[0]
		c := storetest.New(t, func() *List { return &List{} },
			storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) { cfg.EncryptionKeyFile = theirs }})
		to := c.Nodes[0]
		from.Propose([]byte("password"))
		to.Propose([]byte("old"))
		var saved, exported bytes.Buffer
		if err := from.Store().SaveSnapshot(c.Ctx(), &saved); err != nil {
			t.Fatal(err)
		}
		from.Crash()
		if err := raftstore.ExportSnapshot(from.Dir, ours, "list", &List{}, &exported); err != nil {
			t.Fatal(err)
		}
		for _, archive := range [][]byte{saved.Bytes(), exported.Bytes()} {
			if bytes.Contains(archive, []byte("password")) {
				t.Error("the password is in an archive")
			}
			for file, missing := range map[string]bool{"": true, theirs: true, ours: false} {
				var state bytes.Buffer
				_, err := raftstore.ReadArchive(bytes.NewReader(archive), &state, "", file)
				if errors.As(err, new(*raftstore.KeyError)) != missing {
					t.Errorf("with the keys %q: got the error %v, want a KeyError: %v", file, err, missing)
				}
				if !missing && !bytes.Equal(state.Bytes(), from.Inside().Bytes()) {
					t.Errorf("the state read with the keys %q: got %q (error: %v), want %q", file, state.Bytes(), err,
						from.Inside().Bytes())
				}
			}
		}
		err := to.Store().RestoreSnapshot(c.Ctx(), &exported)
		if !errors.As(err, new(*raftstore.KeyError)) {
			t.Fatalf("a restore without the key: got the error %v, want a KeyError", err)
		}
		assert.Equal(t, "the state after a restore without the key", string(to.Inside().All()[0]), "old")
		to.Stop()
		content, err := os.ReadFile(theirs)
		if err != nil {
			t.Fatal(err)
		}
		writeFile(t, theirs, string(content)+key)
		to.Start()
		c.Leader()
		err = to.Store().RestoreSnapshot(c.Ctx(), &saved)
		assert.ErrorIs(t, "a restore with the key", err, nil)
		assert.Equal(t, "the state after a restore with the key", string(to.Inside().All()[0]), "password")
		if left := holding(t, to.Dir, "password"); left != nil {
			t.Errorf("readable after a restore: %q", left)
		}
	})
}
