package raftstore

import (
	"errors"
	"io"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// diverged returns a node with 8 entries, and a later leader that shares only the first two.
func diverged(t *testing.T, seed uint64) (*world, *simLeader) {
	w := newWorld(t, seed)
	for range 7 {
		w.newest().write(false)
	}
	w.commit(2)
	w.sendEntries(w.newest(), 0, 8, 2)
	return w, w.elect(w.committed)
}

func TestAFollowerCatchesUpIfItsDiskFailsWhileEntriesAreReplaced(t *testing.T) {
	for seed := range uint64(2) { // one for each log store
		for _, faults := range [][]diskFault{{failsAfter}, {works, failsBefore}} { // the deletion, or the append after it
			w, leader := diverged(t, seed)
			w.plan(faults...)
			w.sendEntries(leader, 2, 1, 2)
			w.catchUp()
		}
	}
}

func TestASnapshotLeavesNoReplacedEntriesInTheLog(t *testing.T) {
	for seed := range uint64(2) {
		w, leader := diverged(t, seed)
		w.cfg.TrailingLogs = 100
		w.restart()
		leader.write(false)
		w.commit(4)
		w.must(w.sendSnapshot(leader, 4), "the snapshot was refused")
		w.check()
	}
}

// diedAfterSnapshot returns a stopped node that has stored a snapshot up to entry 4, but still has its old log.
func diedAfterSnapshot(t *testing.T, seed uint64) *world {
	w, leader := diverged(t, seed)
	leader.write(false)
	w.commit(4)
	faults := make([]diskFault, 1000)
	for i := range faults {
		faults[i] = failsBefore
	}
	w.plan(faults...)
	done := make(chan struct{})
	go func() {
		defer close(done)
		w.node.inbox.Install(leader.snapshot(4))
	}()
	for w.node.node.Raft.AppliedIndex() < 4 {
		time.Sleep(time.Millisecond)
	}
	w.node.Crash()
	<-done
	return w
}

func TestALogThatASnapshotReplacedDoesNotCount(t *testing.T) {
	const want = "1.2 2.3 2.4 "
	for seed := range uint64(2) {
		w := diedAfterSnapshot(t, seed)
		w.restart()
		w.check()
		w.catchUp()

		dir := diedAfterSnapshot(t, seed).cfg.DataDir
		if info, err := Inspect(dir, ""); err != nil || info.LastIndex != 0 || info.LastTerm != 2 {
			t.Errorf("Inspect returned %+v, %v; want an empty log in term 2", info, err)
		}
		exported, recovered := &transcript{}, &transcript{}
		if err := ExportSnapshot(dir, "", "", exported, io.Discard); err != nil || string(exported.text) != want {
			t.Errorf("exported %q, want %q: %v", exported.text, want, err)
		}
		if err := RecoverPeers(dir, "", recovered, []Peer{{"f", "f:1"}}); err != nil || string(recovered.text) != want {
			t.Errorf("recovered %q, want %q: %v", recovered.text, want, err)
		}
		info, err := Inspect(dir, "")
		assert.ErrorIs(t, "inspecting the node after the recovery", err, nil)
		if len(info.Members) != 1 {
			t.Errorf("the members after the recovery: got %+v, want one", info.Members)
		}
	}
}

// refusesOnce fails to restore its first snapshot.
type refusesOnce struct {
	transcript
	err error
}

func (m *refusesOnce) Restore(r io.Reader) error {
	if err := m.err; err != nil {
		m.err = nil
		return err
	}
	return m.transcript.Restore(r)
}

// raft falls back on an older snapshot, but the log does not reach back that far.
func TestOpenSaysWhyTheLatestSnapshotWasNotRestored(t *testing.T) {
	w := newWorld(t, 0)
	leader := w.newest()
	for range 9 {
		leader.write(false)
	}
	w.commit(10)
	w.sendSnapshot(leader, 3)
	w.sendSnapshot(leader, 6)
	w.sendEntries(leader, 6, 4, 10)
	w.node.Crash()
	why := errors.New("out of memory")
	if _, err := Open(t.Context(), w.cfg, &refusesOnce{err: why}); !errors.Is(err, why) {
		t.Fatalf("open: %v", err)
	}
	w.restart()
	w.catchUp()
}
