package raftstore

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/diskfault"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

var followerSeeds = flag.Int("follower-seeds", 6, "how many histories the TestAFollowerSurvives tests try for each kind of disk")

// One real node gets the messages of simulated leaders, whose majority is elsewhere. The messages come late, twice
// or never, and their commit index is not capped.
// The node is never admitted to a cluster, so its timers are off and it does nothing by itself.
func TestAFollowerSurvivesAnyHistory(t *testing.T) {
	testutil.Slow(t)
	t.Parallel()
	for _, disk := range []string{"sound", "failing"} {
		for seed := range *followerSeeds {
			t.Run(fmt.Sprint(disk, "/", seed), func(t *testing.T) {
				w := newWorld(t, uint64(seed))
				for range 100 {
					w.step(disk == "failing")
					w.check()
				}
				w.catchUp()
			})
		}
	}
}

// The same, but system calls fail beneath the log stores, and restarts may lose what was not synced.
func TestAFollowerSurvivesFailingSystemCalls(t *testing.T) {
	testutil.Slow(t)
	if !diskfault.RequireOwnProcess(t) {
		return
	}
	for seed := range *followerSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := newWorld(t, uint64(seed))
			w.device = diskfault.Watch(t, w.cfg.DataDir)
			for range 100 {
				faults := make([]diskfault.Fault, w.IntN(12))
				for i := range faults {
					faults[i] = []diskfault.Fault{diskfault.Works, diskfault.Works, diskfault.Fails, diskfault.Tears}[w.IntN(4)]
				}
				w.device.Plan(faults...)
				w.step(false)
				w.say("  failed calls: %q", w.device.Failures())
				w.check()
			}
			w.restart()
			w.catchUp()
		})
	}
}

// transcript is a machine whose state is all of its commands in a row.
type transcript struct{ text []byte }

func (m *transcript) Apply(e Entry) []byte { m.text = append(m.text, e.Data...); return nil }
func (m *transcript) Snapshot() (Snapshot, error) {
	return transcriptCopy{bytes.NewReader(m.text)}, nil
}
func (m *transcript) Restore(r io.Reader) (err error) { m.text, err = io.ReadAll(r); return err }

type transcriptCopy struct{ *bytes.Reader }

func (transcriptCopy) Release() {}

// simLog is a whole log. Entry i is at position i, after a placeholder.
type simLog []raft.Log

func (l simLog) last() uint64 { return uint64(len(l) - 1) }

// state returns the state after an entry, and the latest configuration at that point.
func (l simLog) state(index uint64) (text []byte, members raft.Log) {
	for _, e := range l[1 : index+1] {
		if e.Type == raft.LogConfiguration {
			members = e
		} else {
			text = append(text, e.Data...)
		}
	}
	return text, members
}

type simLeader struct {
	term, commit uint64
	log          simLog
}

// write appends an entry. As in raft, the members only change after a commit in this term, and one change at a time.
func (l *simLeader) write(changeMembers bool) {
	e := raft.Log{Index: l.log.last() + 1, Term: l.term}
	e.Data = fmt.Appendf(nil, "%d.%d ", e.Term, e.Index)
	if _, m := l.log.state(l.log.last()); e.Index == 1 || changeMembers && m.Index <= l.commit && l.log[l.commit].Term == l.term {
		members := configurationOf([]Peer{{"f", "f:1"}, {"l", fmt.Sprintf("l%d:%d", e.Term, e.Index)}})
		e.Type, e.Data = raft.LogConfiguration, raft.EncodeConfiguration(members)
	}
	format.AddChecksum(&e)
	l.log = append(l.log, e)
}

type world struct {
	*rand.Rand
	t         *testing.T
	cfg       Config
	node      *Store
	machine   *transcript
	leaders   []*simLeader
	committed simLog
	story     []string        // shown after a failure
	device    *diskfault.Disk // nil unless system calls are intercepted

	mu     sync.Mutex
	faults []diskFault // for the next writes to the log
}

type diskFault string

const (
	works       diskFault = "works"
	failsBefore diskFault = "fails"
	failsAfter  diskFault = "writes and fails"
)

func newWorld(t *testing.T, seed uint64) *world {
	w := &world{Rand: rand.New(rand.NewPCG(seed, 0)), t: t, committed: simLog{{}}}
	w.cfg = Config{
		NodeID: "f", BindAddr: "f:1", DataDir: t.TempDir(), Transport: new(MemNetwork), Logger: slog.New(slog.DiscardHandler),
		LogStore: []LogStore{WAL, Bolt}[seed%2], TrailingLogs: 1 + w.Uint64N(4), Profile: WAN, Hooks: Hooks{Disk: w.disk},
	}
	if seed%4 >= 2 {
		w.cfg.EncryptionKeyFile = filepath.Join(t.TempDir(), "key")
		err := os.WriteFile(w.cfg.EncryptionKeyFile, []byte(strings.Repeat("abcd", 10)+"abA=\n"), 0o600)
		w.must(err == nil, "key: %v", err)
	}
	w.elect(w.committed)
	w.restart()
	t.Cleanup(func() { w.node.Crash() })
	return w
}

func (w *world) say(format string, args ...any) {
	w.story = append(w.story, fmt.Sprintf(format, args...))
}

func (w *world) must(ok bool, format string, args ...any) {
	w.t.Helper()
	if !ok {
		w.t.Fatalf("%s, on %s, after:\n%s", fmt.Sprintf(format, args...), w.cfg.LogStore, strings.Join(w.story, "\n"))
	}
}

func (w *world) plan(faults ...diskFault) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.faults = faults
}

func (w *world) disk(op DiskOp, write func() error) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.faults) == 0 || op.Kind != "append" && op.Kind != "truncate" {
		return write()
	}
	fault := w.faults[0]
	w.faults = w.faults[1:]
	w.say("  %s %s", op.Kind, fault)
	switch fault {
	case works:
		return write()
	case failsAfter:
		_ = write()
	}
	return errors.New("I/O error")
}

func (w *world) restart() {
	var had format.Position
	if w.node != nil {
		w.say("restart")
		had = w.node.node.Position()
		w.node.Crash()
	}
	w.plan()
	if w.device != nil {
		if w.device.Plan(); w.IntN(2) == 0 {
			w.say("  after a power loss")
			err := w.device.LosePower()
			w.must(err == nil, "power loss: %v", err)
		}
	}
	w.machine = &transcript{}
	node, err := Open(w.t.Context(), w.cfg, w.machine)
	w.must(err == nil, "open: %v", err)
	w.node = node
	w.must(!node.node.Position().Before(had), "the log ends at %v, but it had %v", node.node.Position(), had)
}

func (w *world) between(low, high uint64) uint64 { return low + w.Uint64N(high-low+1) }

func (w *world) newest() *simLeader { return w.leaders[len(w.leaders)-1] }

func (w *world) elect(log simLog) *simLeader {
	l := &simLeader{term: uint64(len(w.leaders) + 1), log: slices.Clone(log), commit: w.between(0, w.committed.last())}
	l.write(false)
	w.leaders = append(w.leaders, l)
	return l
}

// commit lets the newest leader commit up to an entry, if that is one of its own.
func (w *world) commit(index uint64) {
	if l := w.newest(); l.log[index].Term == l.term && index > l.commit {
		l.commit, w.committed = index, l.log[:index+1]
	}
}

func (w *world) step(failing bool) {
	l, earlier := w.newest(), w.leaders[max(0, len(w.leaders)-1-w.IntN(3))]
	if w.IntN(6) == 0 {
		l = earlier
	}
	if failing && w.IntN(3) == 0 {
		kinds := []diskFault{works, failsBefore, failsAfter}
		w.plan(kinds[w.IntN(3)], kinds[w.IntN(3)], kinds[w.IntN(3)])
	}
	switch n, end := w.IntN(91), w.committed.last(); {
	case n < 15:
		for range w.between(1, 8) {
			l.write(w.IntN(4) == 0)
		}
	case n < 27: // the next leader has all that is committed, and some of what an earlier one wrote
		if earlier.log.last() >= end && earlier.log[end].Term == w.committed[end].Term {
			w.elect(earlier.log[:w.between(end, earlier.log.last())+1])
		} else {
			w.elect(w.committed)
		}
	case n < 39:
		w.commit(w.between(end, w.newest().log.last()))
	case n < 70:
		prev := w.between(0, l.log.last())
		if w.IntN(3) > 0 {
			prev = min(l.log.last(), []uint64{w.node.node.Raft.LastIndex(), w.node.node.Raft.AppliedIndex()}[w.IntN(2)])
		}
		w.sendEntries(l, prev, w.between(0, 12), w.between(l.commit/2, l.commit))
	case n < 82 && l.commit > 0:
		w.sendSnapshot(l, max(w.between(1, l.commit), w.between(1, l.commit)))
	case n < 82:
		l.write(false)
	case n < 86:
		w.say("own snapshot: %v", w.node.node.Raft.Snapshot().Error())
	case n < 89:
		w.restart()
	default:
		w.catchUp()
	}
}

var simHeader = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("l"), Addr: []byte("l:1")}

// sendEntries returns the last entry that the message confirms, and the response.
func (w *world) sendEntries(l *simLeader, prev, count, commit uint64) (uint64, *raft.AppendEntriesResponse) {
	q := &raft.AppendEntriesRequest{RPCHeader: simHeader, Term: l.term, PrevLogEntry: prev, PrevLogTerm: l.log[prev].Term, LeaderCommitIndex: commit}
	end := min(prev+count, l.log.last())
	for _, e := range l.log[prev+1 : end+1] {
		q.Entries = append(q.Entries, &e)
	}
	w.say("leader %d sends what follows %d.%d, up to %d.%d, commit %d", l.term, q.PrevLogTerm, prev, l.log[end].Term, end, q.LeaderCommitIndex)
	response := w.node.inbox.Deliver(q, nil)
	r, ok := response.Response.(*raft.AppendEntriesResponse)
	w.must(ok, "no response: %v", response.Error)
	w.answered(l, end, r.Success)
	return end, r
}

// snapshot returns the message with the state after an entry.
func (l *simLeader) snapshot(index uint64) (*raft.InstallSnapshotRequest, *bytes.Reader) {
	text, members := l.log.state(index)
	data := append(new(format.SnapshotHeader).Encode(), text...)
	return &raft.InstallSnapshotRequest{
		RPCHeader: simHeader, SnapshotVersion: 1, Term: l.term, LastLogIndex: index, LastLogTerm: l.log[index].Term,
		Configuration: members.Data, ConfigurationIndex: members.Index, Size: int64(len(data)),
	}, bytes.NewReader(data)
}

func (w *world) sendSnapshot(l *simLeader, index uint64) bool {
	w.say("leader %d sends snapshot %d.%d", l.term, l.log[index].Term, index)
	before := w.node.node.Raft.AppliedIndex()
	q, rest := l.snapshot(index)
	response := w.node.inbox.Install(q, rest)
	r, ok := response.Response.(*raft.InstallSnapshotResponse)
	w.must(ok && rest.Len() == 0, "%d bytes are unread: %v", rest.Len(), response.Error)
	w.must(w.node.node.Raft.AppliedIndex() >= before, "the node went backwards")
	w.answered(l, index, r.Success)
	return r.Success
}

// answered checks that the node has all that it acknowledges.
func (w *world) answered(l *simLeader, index uint64, accepted bool) {
	applied := w.node.node.Raft.AppliedIndex()
	first, _ := w.node.storage.Log.FirstIndex()
	last, _ := w.node.storage.Log.LastIndex()
	w.say("  accepted %v, applied %d, last %d, on disk %d to %d", accepted, applied, w.node.node.Raft.LastIndex(), first, last)
	for i := applied + 1; accepted && i <= index; i++ {
		w.must(w.onDisk(i).Term == l.log[i].Term, "the node acknowledged an entry that it lacks: %d", i)
	}
}

// onDisk returns an entry, or a zero one if it is missing. It reads beneath the layer that stops the node at a gap.
func (w *world) onDisk(index uint64) (e raft.Log) {
	if w.node.storage.Files.Encrypted.GetLog(index, &e) != nil {
		return raft.Log{}
	}
	return e
}

func (w *world) check() {
	applied := w.node.node.Raft.AppliedIndex()
	w.must(applied <= w.committed.last(), "an entry was applied but not committed: %d", applied)
	w.must(w.node.applier.applied.wait(w.t.Context(), applied, w.node.Failed()) == nil, "the node stopped: %v", w.node.Err())
	text, members := w.committed.state(applied)
	w.must(bytes.Equal(w.machine.text, text), "wrong state: %q, want %q", w.machine.text, text)

	current := members // the configuration in force: the latest in the log
	for i := uint64(1); i <= w.node.node.Raft.LastIndex(); i++ {
		switch e := w.onDisk(i); {
		case e.Index == 0:
		case i <= applied:
			w.must(e.Term == w.committed[i].Term, "a replaced entry was kept: %d.%d", e.Term, i)
		case e.Type == raft.LogConfiguration:
			current = e
		}
	}
	got := raft.EncodeConfiguration(w.node.node.Raft.GetConfiguration().Configuration())
	w.must(members.Index == 0 || bytes.Equal(got, current.Data), "wrong members: %v", raft.DecodeConfiguration(got))
}

// initObservedIndex repairs the disk and replicates as raft's leader does. That leader takes no further snapshot, which could
// rescue a node that is stuck.
func (w *world) catchUp() {
	w.plan()
	l := w.newest()
	l.write(false)
	w.commit(l.log.last())
	snapshot, next := w.between(0, l.commit-1), w.between(1, l.commit+1)
	oldest := w.between(0, snapshot) // the leader can send what follows this entry
	w.say("catch up")
	for tries := 0; w.node.node.Raft.AppliedIndex() < l.commit; tries++ {
		w.must(tries < 20+4*len(l.log), "the node is stuck")
		if next <= oldest {
			if w.sendSnapshot(l, snapshot) {
				next = snapshot + 1
			}
		} else if end, r := w.sendEntries(l, next-1, 8, l.commit); r.Success {
			next = end + 1
		} else {
			next = max(min(next-1, r.LastLog+1), 1)
		}
		w.check()
	}
}
