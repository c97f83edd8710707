package storage

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simdisk"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// Entries of a failed append must be gone before a later, shorter one is stored.
// Otherwise, a restart would find a log whose terms decrease.
func TestFailedWriteLeavesNoTail(t *testing.T) {
	for name, broken := range map[string]func(write func() error, givenUp <-chan struct{}) error{
		"failed before": func(func() error, <-chan struct{}) error { return errors.New("broken") },
		"failed after":  func(write func() error, _ <-chan struct{}) error { write(); return errors.New("broken") },
		"too late":      func(write func() error, givenUp <-chan struct{}) error { <-givenUp; return write() },
	} {
		t.Run(name, func(t *testing.T) {
			hook := func(_ WriteOp, write func() error) error { return write() }
			cfg := withDeadline(200 * time.Millisecond)
			current := make(chan func(WriteOp, func() error) error, 1)
			cfg.Hook = func(op WriteOp, write func() error) error {
				select {
				case h := <-current:
					return h(op, write)
				default:
					return hook(op, write)
				}
			}
			store := raft.NewInmemStore()
			failures := 0
			cfg.OnFailure = func(error) { failures++ }
			w := newDeadlineLog(store, cfg)
			defer w.close()
			entries := func(term uint64, indexes ...uint64) (out []*raft.Log) {
				for _, i := range indexes {
					out = append(out, &raft.Log{Index: i, Term: term})
				}
				return out
			}
			if err := w.StoreLogs(entries(1, 1, 2)); err != nil {
				t.Fatal(err)
			}
			givenUp, over := make(chan struct{}), make(chan struct{})
			current <- func(_ WriteOp, write func() error) error { defer close(over); return broken(write, givenUp) }
			if err := w.StoreLogs(entries(2, 3, 4, 5)); err == nil {
				t.Fatal("the broken write was reported as done")
			}
			hidden := func(when string) {
				t.Helper()
				if err := w.GetLog(3, &raft.Log{}); !errors.Is(err, raft.ErrLogNotFound) {
					t.Fatalf("an entry of a failed write shows %s: %v", when, err)
				}
			}
			hidden("when it was given up")
			close(givenUp)
			<-over
			hidden("when it has ended")
			for deadline := time.Now().Add(10 * time.Second); ; {
				err := w.StoreLogs(entries(3, 3))
				if err == nil {
					break
				}
				assert.ErrorIs(t, "an append after the failed write", err, errs.ErrDiskStalled)
				if time.Now().After(deadline) {
					t.Fatalf("an append after the failed write: still got the error %v after 10 seconds, want none", err)
				}
			}
			last, _ := store.LastIndex()
			var l raft.Log
			if err := w.GetLog(3, &l); err != nil || last != 3 || l.Term != 3 {
				t.Errorf("last index %d, entry 3 of term %d (%v); want 3 and 3", last, l.Term, err)
			}
			if failures == 0 {
				t.Error("the failure was not reported")
			}
		})
	}
}

// slowStore is slow to delete entries until something is appended.
type slowStore struct {
	raft.LogStore
	deleting chan struct{} // closed when a deletion begins
	once     sync.Once
	appended atomic.Bool
}

func (s *slowStore) FirstIndex() (uint64, error) { return 1, nil }

func (s *slowStore) LastIndex() (uint64, error) { return 1_999_999, nil }

func (s *slowStore) StoreLogs([]*raft.Log) error { s.appended.Store(true); return nil }

func (s *slowStore) DeleteRange(first, last uint64) error {
	s.once.Do(func() { close(s.deleting) })
	for ; first <= last && !s.appended.Load(); first += 1000 {
		time.Sleep(5 * time.Millisecond)
	}
	return nil
}

func TestAppendsDoNotWaitForACompaction(t *testing.T) {
	store := &slowStore{deleting: make(chan struct{})}
	w := newDeadlineLog(store, withDeadline(time.Hour))
	defer w.close()
	appended := make(chan error, 1)
	go func() {
		<-store.deleting
		appended <- w.StoreLogs([]*raft.Log{{Index: 2_000_000}})
	}()
	if err := w.DeleteRange(1, 1_000_000); err != nil {
		t.Error(err)
	}
	if !store.appended.Load() {
		t.Error("an append waited until a million entries were deleted")
	}
	if err := <-appended; err != nil {
		t.Error(err)
	}
}

// countingStore counts deletions, since the power may fail between any two.
type countingStore struct {
	*raft.InmemStore
	deletions int
}

func (s *countingStore) DeleteRange(first, last uint64) error {
	s.deletions++
	return s.InmemStore.DeleteRange(first, last)
}

func TestAWholeLogIsDeletedInOneStep(t *testing.T) {
	store := &countingStore{InmemStore: raft.NewInmemStore()}
	w := newDeadlineLog(store, withDeadline(time.Hour))
	defer w.close()
	const entries = 3 * compactStep
	for i := range uint64(entries) {
		if err := store.StoreLog(&raft.Log{Index: i + 1}); err != nil {
			t.Fatal(err)
		}
	}
	err := w.DeleteRange(1, entries)
	assert.ErrorIs(t, "deleting the whole log", err, nil)
	assert.Equal(t, "the number of deletions", store.deletions, 1)
}

func withDeadline(d time.Duration) Config {
	return Config{DiskDeadline: d, OnAppend: func(time.Duration) {}, OnStall: func() {}, OnFailure: func(error) {}}
}

func TestAFailedAppendStaysHiddenWhateverHappensToItsErasure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		faults := make(chan func(write func() error) error, 1) // for the next write
		cfg := withDeadline(time.Second)
		cfg.Hook = func(_ WriteOp, write func() error) error {
			if len(faults) > 0 {
				return (<-faults)(write)
			}
			return write()
		}
		store := raft.NewInmemStore()
		w := newDeadlineLog(store, cfg)
		defer w.close()
		assert.NoError(t, w.StoreLog(entry(1)))
		failsAfterward := func(write func() error) error { return errors.Join(write(), syscall.EIO) }
		fails := func(func() error) error { return syscall.EIO }
		hangs := func(write func() error) error {
			time.Sleep(time.Minute)
			return write()
		}
		entries := []*raft.Log{entry(2), entry(3), entry(4), entry(5)}
		for i, fault := range []func(func() error) error{failsAfterward, fails, hangs} {
			faults <- fault
			err := w.StoreLogs(entries[:len(entries)-i])
			time.Sleep(time.Hour)
			visible := slices.ContainsFunc(entries, func(l *raft.Log) bool { return w.GetLog(l.Index, new(raft.Log)) == nil })
			if err == nil {
				t.Fatalf("append %v: got no error, want one", i)
			}
			assert.Equal(t, fmt.Sprintf("whether failed entries are visible after append %v", i), visible, false)
			assert.Equal(t, fmt.Sprintf("the last index after append %v", i), extent(w).last, 1)
		}
		assert.NoError(t, errors.Join(w.StoreLog(entry(2)), w.StoreLog(entry(3)), w.GetLog(2, new(raft.Log))))
		if got := extent(store); got != (logRange{1, 3}) {
			t.Errorf("the disk has the entries %v, want 1 to 3", got)
		}
	})
}

func TestTheDeadlineGrowsWithTheSizeAndWithSlowSyncsUpToALimit(t *testing.T) {
	for _, test := range []struct {
		size       int
		sync, want time.Duration
	}{{0, 0, time.Second}, {minThroughput, 0, 2 * time.Second}, {0, time.Minute, 3 * time.Second}} {
		synctest.Test(t, func(t *testing.T) {
			cfg := withDeadline(time.Second)
			cfg.AdaptiveDeadline = true
			cfg.Hook = func(_ WriteOp, write func() error) error {
				time.Sleep(time.Hour)
				return write()
			}
			w := newDeadlineLog(raft.NewInmemStore(), cfg)
			defer w.close()
			w.Syncs.record(test.sync, 1)
			for range 2 { // the second waits behind the first
				began := time.Now()
				err := w.StoreLog(&raft.Log{Index: 1, Data: make([]byte, test.size)})
				took := time.Since(began)
				assert.ErrorIs(t, fmt.Sprintf("the append for %+v", test), err, errs.ErrDiskStalled)
				assert.Equal(t, fmt.Sprintf("the duration of the append for %+v", test), took, test.want)
			}
		})
	}
}

func TestAHungWriteKeepsTheDirectoryLocked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCrashingNode(t, WAL, 0, 1024)
		c.found()
		c.disk.UpdateCondition(func(d *simdisk.Condition) { d.Hung = true })
		go c.append(1, 2, 2, 10)
		synctest.Wait()
		c.stop()
		if _, err := OpenDir(c.path(), "n1", c.keys); !errors.Is(err, errs.ErrLocked) {
			t.Errorf("got %v, want ErrLocked", err)
		}
		c.disk.UpdateCondition(func(d *simdisk.Condition) { d.Hung = false })
		synctest.Wait()
		assert.NoError(t, c.restart())
	})
}

func TestAFailingDiskIsAProblemUntilItWorksAgain(t *testing.T) {
	for name, write := range map[string]func(*node) error{
		"an append":    func(n *node) error { return n.append(1, 3, 3, 10) },
		"a truncation": func(n *node) error { return n.Log.DeleteRange(2, 2) },
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newCrashingNode(t, WAL, 0, 1024)
			c.found()
			assert.NoError(t, c.append(1, 2, 2, 10))
			c.Dir.Retrier.Start(quiet, nil)
			for _, full := range []bool{true, false} {
				c.disk.UpdateCondition(func(d *simdisk.Condition) { d.Full = full })
				go write(c.node)
				time.Sleep(time.Second)
				synctest.Wait()
				if got := c.Problem(); (got != "") != full {
					t.Errorf("after %s, the problem is %q; the disk is full: %t", name, got, full)
				}
			}
		})
	}
}

// The writer has not recorded it for erasure, and would never release its turn.
func TestAnAppendThatEndsJustAtItsDeadlineCounts(t *testing.T) {
	w, write := &DeadlineLog{LogStore: raft.NewInmemStore()}, &logWrite{indexes: logRange{1, 1}}
	w.finish(write, w.LogStore.StoreLog(entry(1)))
	assert.Equal(t, "whether an append that has succeeded is given up", w.abandon(write), false)
	assert.Equal(t, "the last index", extent(w).last, 1)
}

func TestTheRangeOfFailedAppendsOnlyGrows(t *testing.T) {
	for _, c := range [][3]logRange{{{}, {3, 4}, {3, 4}}, {{3, 4}, {}, {3, 4}}, {{3, 9}, {5, 6}, {3, 9}}, {{5, 6}, {3, 9}, {3, 9}}} {
		if got := c[0].union(c[1]); got != c[2] {
			t.Errorf("%v and %v: got %v, want %v", c[0], c[1], got, c[2])
		}
	}
}

func TestAWriteThatFinishesAtItsDeadlineCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDeadlineLog(raft.NewInmemStore(), withDeadline(time.Second))
		defer d.close()
		onItsWay := &logWrite{finished: true, write: func() error {
			time.Sleep(2 * time.Second)
			return nil
		}}
		assert.ErrorIs(t, "the write", d.writeWithTimeout(time.Second, onItsWay), nil)
		assert.ErrorIs(t, "the next write", d.StoreLogs([]*raft.Log{{Index: 1}}), nil)
	})
}
