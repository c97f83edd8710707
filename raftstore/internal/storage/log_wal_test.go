package storage

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/segment"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simdisk"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// lookalikes returns a command for entry 2 that is full of valid batches with entry 3, at every alignment.
func lookalikes(t *testing.T) (command []byte) {
	t.Helper()
	n := newMember(t, WAL, "", 4096)
	assert.NoError(t, errors.Join(n.append(1, 2, 2, 1), n.append(1, 3, 3, 1)))
	mark, _ := readRecord[walWatermark](filepath.Join(n.path(), logPaths[WAL], walWatermarkFile))
	return bytes.Repeat(n.image()[n.tail()][mark.Start:mark.End+1], 40)
}

func TestATornWriteIsDroppedWhicheverSectorsItLacks(t *testing.T) {
	for name, command := range map[string][]byte{"text": bytes.Repeat([]byte("x"), 2000), "lookalikes": lookalikes(t)} {
		for _, size := range []int{1024, 4096} { // the write seals the smaller segment
			t.Run(fmt.Sprint(name, "/", size), func(t *testing.T) {
				n := newMember(t, WAL, "", size)
				without, tail := n.contents(), n.tail()
				old := append(n.image()[tail], zeros[:4096]...)
				var unsynced image
				unmount := durable.Mount(tail, watchedDisk{onSync: func() { unsynced = n.image() }})
				assert.NoError(t, n.Log.StoreLog(&raft.Log{Index: 2, Term: 1, Data: command}))
				unmount()
				with := n.contents()
				for lost := range 1 << 5 {
					torn := bytes.Clone(unsynced[tail])
					for i := range 5 {
						if lost>>i&1 == 1 {
							copy(torn[i*sectorSize:], old[i*sectorSize:][:sectorSize])
						}
					}
					want := without
					if lost == 0 {
						want = with
					}
					n.load(unsynced.with(tail, torn))
					for range 2 {
						assert.NoError(t, n.restart())
						if got := n.contents(); got != want {
							t.Fatalf("without the sectors %05b, the node has\n%s, want\n%s", lost, got, want)
						}
						if n.Dir.Info().LostTail {
							t.Fatal("the loss of a write that was never synced counts as lost data")
						}
						next := extent(n.Log).last + 1
						assert.NoError(t, n.append(2, next, next, 10))
						want = n.contents()
					}
				}
			})
		}
	}
}

type watchedDisk struct {
	plainDisk
	onSync func()
}

func (d watchedDisk) Sync(*os.File) error {
	d.onSync()
	return nil
}

func TestLeftoversOfFailedAppendsAreNotDamage(t *testing.T) {
	command := lookalikes(t)
	for seed := range 30 {
		synctest.Test(t, func(t *testing.T) {
			c := newCrashingNode(t, WAL, seed, 8192)
			c.found()
			dice := rand.New(rand.NewPCG(uint64(seed), 0))
			for attempts, acknowledged := 0, uint64(1); attempts < 6; attempts++ {
				c.trap.Arm(1+dice.IntN(5), c.disk.FailNextSync)
				next := extent(c.Log).last + 1
				if c.Log.StoreLog(&raft.Log{Index: next, Term: 1, Data: command[:dice.IntN(1200)]}) == nil {
					acknowledged = next
				}
				c.trap.Arm(1+dice.IntN(12), func() { assert.NoError(t, simdisk.Faults[dice.IntN(2)].Inject(c.disk)) })
				next = extent(c.Log).last + 1
				if c.append(1, next, next, 10) == nil {
					acknowledged = next
				}
				c.trap.Arm(0, nil)
				assert.NoError(t, c.restart())
				if last := extent(c.Log).last; last < acknowledged {
					t.Fatalf("seed %d: the log ends at %d, want at least %d", seed, last, acknowledged)
				}
			}
		})
	}
}

func TestAnAppendTakesOneSync(t *testing.T) {
	n := newMember(t, WAL, "", 1<<20)
	syncs := 0
	defer durable.Mount(filepath.Dir(n.tail()), watchedDisk{onSync: func() { syncs++ }})()
	assert.NoError(t, errors.Join(n.append(1, 2, 2, 10), n.append(1, 3, 66, 1000)))
	if syncs != 2 {
		t.Errorf("two appends took %d syncs", syncs)
	}
}

func TestAnEntryThatRaftWALCouldNotReadIsRefused(t *testing.T) {
	n := newMember(t, WAL, "", 1024)
	if err := n.Log.StoreLog(&raft.Log{Index: 2, Term: 1, Data: make([]byte, segment.MaxEntrySize)}); err == nil {
		t.Error("the entry was stored")
	}
	assert.NoError(t, n.restart())
}

// An earlier release uses the libraries as they are, and leaves the watermarks alone.
func TestTheLibrariesAloneCanContinueALog(t *testing.T) {
	for _, kind := range []LogKind{WAL, Bolt} {
		n := newMember(t, kind, "", 1024)
		for _, last := range []uint64{11, 9, 12} {
			end := extent(n.Log).last + 9
			assert.NoError(t, n.append(1, end-8, end, 10))
			n.stop()
			var plain closableLog
			var err error
			if path := filepath.Join(n.path(), logPaths[kind]); kind == WAL {
				plain, err = wal.Open(path, wal.WithSegmentSize(1024))
			} else {
				plain, err = raftboltdb.NewBoltStore(path)
			}
			assert.NoError(t, err)
			l := entry(last)
			format.AddChecksum(l)
			assert.NoError(t, errors.Join(plain.GetLog(end, new(raft.Log)), plain.DeleteRange(last, end), plain.StoreLog(l), plain.Close()))
			assert.NoError(t, n.restart())
			if got := extent(n.Log); got != (logRange{1, last}) {
				t.Errorf("%s has the entries %v, want 1 to %d", kind, got, last)
			}
		}
	}
}

func TestASegmentIsCreatedEvenIfItCannotBePreallocated(t *testing.T) {
	f, path := createSegment(t, newWALFiles(t), math.MaxInt32+1) // raft-wal refuses this where a full disk would
	_, err := f.WriteAt([]byte("entry"), 0)
	if err = errors.Join(err, f.Sync()); err != nil {
		t.Fatal(err)
	}
	if got, _ := os.ReadFile(path); string(got) != "entry" {
		t.Errorf("the file has %q", got)
	}
	if _, err := newWALFiles(t).Create(filepath.Dir(path), filepath.Base(path), 100); !errors.Is(err, os.ErrExist) {
		t.Errorf("creating it again: %v", err)
	}
}

func TestCompactedEntriesOfTheLastSegmentAreGone(t *testing.T) {
	n := newMember(t, WAL, "", 1024)
	assert.NoError(t, errors.Join(n.append(1, 2, 3, 10), n.Log.DeleteRange(1, 2)))
	if err := n.Log.GetLog(2, new(raft.Log)); !errors.Is(err, raft.ErrLogNotFound) {
		t.Errorf("got %v, want ErrLogNotFound", err)
	}
}

// raft-wal's memory then disagrees with its files.
func TestNothingIsWrittenAfterATruncationWasGivenUp(t *testing.T) {
	for _, last := range []uint64{1, 2} {
		c := newCrashingNode(t, WAL, 0, 1024)
		c.found()
		assert.NoError(t, c.append(1, 2, 2, 10))
		c.disk.FailNextSync()
		for i, err := range []error{c.Log.DeleteRange(last, last), c.Log.DeleteRange(1, 2), c.append(1, 3, 3, 10)} {
			if !errors.Is(err, syscall.EIO) {
				t.Errorf("write %d: got %v, want the disk's error", i, err)
			}
		}
	}
}

// refusingDisk fails one write, but no sync.
type refusingDisk struct {
	plainDisk
	left *int // until that write
}

func (d refusingDisk) WriteAt(f *os.File, p []byte, offset int64) (int, error) {
	*d.left--
	if *d.left == 0 {
		return 0, syscall.ENOSPC
	}
	return f.WriteAt(p, offset)
}

func TestAnAppendFailsIfAnyWriteThatItNeedsDoes(t *testing.T) {
	command := lookalikes(t)
	n := newMember(t, WAL, "", 8192)
	var left int
	defer durable.Mount(filepath.Dir(n.tail()), refusingDisk{left: &left})()
	for _, write := range []struct {
		of     string
		number int
	}{{"the mark", 1}, {"the entry", 2}, {"the zeros over the failed entry", 2}} {
		left = write.number
		if err := n.Log.StoreLog(&raft.Log{Index: 2, Term: 1, Data: command}); !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("with a failing write of %s: got %v, want its error", write.of, err)
		}
	}
}

func TestWritesWaitForARotationAndFailWithIt(t *testing.T) {
	for name, write := range map[string]func(*node) error{
		"an append":    func(n *node) error { return n.append(1, 3, 3, 10) },
		"a truncation": func(n *node) error { return n.Log.DeleteRange(2, 2) },
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newCrashingNode(t, WAL, 0, 1024)
			c.found()
			c.disk.UpdateCondition(func(d *simdisk.Condition) { d.Latency = time.Second })
			assert.NoError(t, c.append(1, 2, 2, 2000))
			synctest.Wait()
			c.disk.FailNextSync()
			if err := write(c.node); !errors.Is(err, syscall.EIO) {
				t.Errorf("%s: got %v, want the error of the rotation", name, err)
			}
		})
	}
}
