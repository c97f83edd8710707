package raftstore

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/statemachine"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

func entryOfKind(kind byte, data []byte) raft.Log {
	return raft.Log{Extensions: []byte{kind}, Data: data}
}

// snapshotOfApplier returns a snapshot as Restore reads it.
func snapshotOfApplier(t *testing.T, a *applier) io.ReadCloser {
	t.Helper()
	snapshot, err := a.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer snapshot.Release()
	store := raft.NewInmemSnapshotStore()
	sink, err := store.Create(1, 1, 1, raft.Configuration{}, 0, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := snapshot.Persist(sink); err != nil {
		t.Fatal(err)
	}
	_, data, err := store.Open(sink.ID())
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// raft goes on calling the applier until the node has shut down.
func TestNothingIsAppliedAfterAnEntryThatCannotBeRead(t *testing.T) {
	for name, entry := range map[string]raft.Log{
		"an unknown kind":              entryOfKind(200, nil),
		"an unknown command":           entryOfKind(format.EntryCommand, []byte("?")),
		"an unknown command in a list": entryOfKind(format.EntryProposalBatch, proposal.EncodeList([][]byte{[]byte("?"), []byte("b")})),
		"an incomplete list":           entryOfKind(format.EntryProposalBatch, []byte{0, 0, 0, 9, 'b'}),
		"metadata in another format":   entryOfKind(format.EntryMetadata, []byte(`{"cluster":"c","version":"3"}`)),
		"metadata without a cluster":   entryOfKind(format.EntryMetadata, []byte(`{"version":3}`)),
	} {
		t.Run(name, func(t *testing.T) {
			m := new(tape)
			a := newApplier(m, Hooks{}, noEvents)
			empty := snapshotOfApplier(t, a)
			a.Apply(&raft.Log{Index: 1, Data: []byte("a")})
			entry.Index = 2
			if result := a.Apply(&entry); result != (raftnode.NotApplied{}) {
				t.Errorf("the entry was acknowledged with %v", result)
			}
			a.Apply(&raft.Log{Index: 3, Data: []byte("c")})
			a.StoreConfiguration(4, raft.Configuration{})
			if errOnly(a.Snapshot()) == nil {
				t.Error("taking a snapshot: got no error, want one")
			}
			if a.Restore(empty) == nil {
				t.Error("restoring a snapshot: got no error, want one")
			}
			if m.String() != "a" || a.applied.get() != 1 {
				t.Errorf("the state is %q at index %d, want \"a\" at 1", m, a.applied.get())
			}
		})
	}
}

func TestASnapshotKeepsTheMarkOfAForeignState(t *testing.T) {
	builds := format.Builds{InForce: format.Build{Name: "old"}, Since: 1}.Foreign(2)
	from, to := newApplier(new(tape), Hooks{}, noEvents), newApplier(new(tape), Hooks{}, noEvents)
	from.metadata.Store(&format.Metadata{Cluster: "c", Builds: builds})
	assert.NoError(t, to.Restore(snapshotOfApplier(t, from)))
	assert.Equal(t, "the first foreign entry", to.builds().ForeignFrom, 2)
	assert.Equal(t, "the build that was in force", to.builds().ForeignTo, builds.InForce)
}

// A node that started from such a snapshot would lack the first parts.
func TestSnapshotsPauseOnlyWhileThePartsOfARestoreArrive(t *testing.T) {
	a := newApplier(new(tape), Hooks{}, noEvents)
	a.stopping = make(chan struct{})
	received := snapshotOfApplier(t, a)
	for _, abandon := range []func(){
		func() { a.Apply(new(entryOfKind(format.EntryNoOp, nil))) },
		func() { a.Restore(received) },
	} {
		a.Apply(new(entryOfKind(format.EntryRestoreChunk, []byte("x"))))
		if errOnly(a.Snapshot()) == nil {
			t.Fatal("a snapshot was taken between the parts")
		}
		abandon()
		snapshotOfApplier(t, a)
	}
}

func TestANonVoterStaysOneAfterARestartFromASnapshot(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.want("taking the vote", g.Join(g.ctx(), g.n3.Peer, false), nil)
		g.want("a command", g.do("x"), nil)
		g.want("the snapshot", g.SaveSnapshot(g.ctx(), io.Discard), nil)
		before := g.Status().LastIndex
		g.open()
		g.awaitOffice()
		time.Sleep(LAN.Heartbeat)
		added := g.Status().LastIndex - before
		g.must(!g.statusOf("n3").Voter && added == 2, "n3 is %+v after %d entries, want only the 2 that begin a term", g.statusOf("n3"), added)
	})
}

func TestANodeStopsIfItCannotAdoptTheVersionOfItsCluster(t *testing.T) {
	type upgrade struct {
		version uint32
		want    error
	}
	eachCase(t, withRig, map[string]upgrade{
		"too old":          {rigVersion + 2, ErrTooOld},
		"cannot record it": {rigVersion + 1, os.ErrNotExist},
	}, func(g *rig, c upgrade) {
		g.config.Version = rigVersion + 1
		g.open()
		g.awaitOffice()
		g.n2.lead()
		g.n2.replicate((&format.Metadata{Cluster: g.Status().Cluster, Version: c.version}).Entry())
		g.n2.replicate(raft.Log{Data: []byte("x")})
		g.misdirectNodeInfo()
		g.n2.commit()
		g.want("the node", g.Err(), c.want)
		g.wantState("")
		g.want("a later command", g.do("y"), ErrClosed)
	})
}

// setTape is a dispatcher's machine whose commands consist of their command set.
type setTape struct{ tape }

func (*setTape) Traits() statemachine.Traits {
	return statemachine.Traits{NewestVersion: 9, VersionOf: func(command []byte) uint32 { return uint32(command[0]) }}
}

// The storage raises its format by this, so that no earlier release opens a log with such an entry.
func TestEachKindOfEntryWithDataTellsItsCommandSet(t *testing.T) {
	v := newApplier(new(setTape), Hooks{}, noEvents)
	for kind, data := range map[byte][]byte{
		format.EntryCommand:       {9},
		format.EntryProposalBatch: proposal.EncodeList([][]byte{{9}, {9}}),
		format.EntryRestore:       {9},
	} {
		if set := v.versionOf(new(entryOfKind(kind, data))); set != 9 {
			t.Errorf("an entry of kind %d has the set %d, want 9", kind, set)
		}
	}
}

// unapplied is the committed commands of a follower that is stuck at the first of them.
type unapplied struct {
	commands []string
	data     []weak.Pointer[byte] // of each command, as the node has received it
	last     uint64
	resume   func() // from then on, a command takes a millisecond
}

func withUnapplied(t *testing.T, test func(*rig, unapplied)) {
	withRig(t, func(g *rig) {
		wait, resume := g.barrier()
		g.config.TrailingLogs = 1
		g.config.Hooks.BeforeApply = func(Entry) {
			wait()
			time.Sleep(time.Millisecond)
		}
		g.open()
		g.awaitOffice()
		g.n2.lead()
		b := unapplied{resume: resume}
		for i := range 50 {
			b.commands = append(b.commands, fmt.Sprintf("%4096d", i))
			g.n2.replicate(raft.Log{Data: []byte(b.commands[i])})
			b.last = g.node.Position().Index
			var cached raft.Log
			g.want("reading the entry", g.storage.Log.GetLog(b.last, &cached), nil)
			b.data = append(b.data, weak.Make(&cached.Data[0]))
			g.n2.commit()
		}
		test(g, b)
	})
}

func (b unapplied) wantApplied(g *rig) {
	g.t.Helper()
	g.until("the commands to be applied", func() bool { return g.applier.applied.get() >= b.last })
	g.must(g.machine.String() == strings.Join(b.commands, ""), "the state has the commands %v", strings.Fields(g.machine.String()))
}

func TestEntriesThatWaitToBeAppliedAreNotKeptInMemory(t *testing.T) {
	withUnapplied(t, func(g *rig, b unapplied) {
		flushCache := g.n2.after(g.node.Position(), make([]raft.Log, 1000)...)
		g.must(g.n2.send(flushCache), "the node stores no more entries")
		g.must(g.n3.getsVote(g.n2.term+1), "the node does not vote")
		synctest.Wait()
		runtime.GC()
		kept := slices.DeleteFunc(b.data[1:], func(p weak.Pointer[byte]) bool { return p.Value() == nil })
		g.must(len(kept) == 0, "%d waiting entries are in memory", len(kept))
		b.resume()
		b.wantApplied(g)
	})
}

func TestACompactionKeepsTheEntriesThatWaitToBeApplied(t *testing.T) {
	withUnapplied(t, func(g *rig, b unapplied) {
		taken := g.begin(func() error { return g.node.Raft.Snapshot().Error() })
		b.resume()
		g.want("the snapshot", taken(), nil)
		first, _ := g.storage.Log.FirstIndex()
		g.must(first > 1 && g.applier.applied.get() < b.last, "the log was not compacted while entries were waiting")
		b.wantApplied(g)
	})
}

func TestAReceivedSnapshotKeepsTheEntriesThatWaitToBeApplied(t *testing.T) {
	withUnapplied(t, func(g *rig, b unapplied) {
		var data bytes.Buffer
		state := func(w io.Writer) error { return errOnly(io.WriteString(w, "later")) }
		g.want("writing a snapshot", format.WriteSnapshot(&data, g.applier.metadata.Load(), state), nil)
		q := &raft.InstallSnapshotRequest{
			RPCHeader: g.n2.header(), SnapshotVersion: 1, Term: g.n2.term, LastLogTerm: g.n2.term, LastLogIndex: b.last + 10,
			Configuration: membersEntry("n1", "n2", "n3").Data, ConfigurationIndex: 1, Size: int64(data.Len()),
		}
		installed := g.begin(func() error {
			return g.n2.trans.InstallSnapshot("n1", "n1", q, new(raft.InstallSnapshotResponse), &data)
		})
		b.resume()
		g.want("the snapshot", installed(), nil)
		g.want("the node", g.Err(), nil)
		g.wantState("later")
	})
}

func TestANodeStopsIfAnEntryThatWaitsToBeAppliedIsGone(t *testing.T) {
	for name, replaced := range map[string]bool{"deleted": false, "replaced": true} {
		t.Run(name, func(t *testing.T) {
			withUnapplied(t, func(g *rig, b unapplied) {
				g.want("deleting it", g.storage.Log.DeleteRange(b.last, b.last), nil)
				if replaced {
					g.want("replacing it", g.storage.Log.StoreLog(&raft.Log{Index: b.last, Term: g.n2.term + 1}), nil)
				}
				b.resume()
				g.until("the node to stop", func() bool { return g.Err() != nil })
				g.wantText("the reason", g.Err(), fmt.Sprint("cannot read the committed log entry ", b.last))
			})
		})
	}
}

func TestALeaderSendsWholeEntriesWhileTheyWaitToBeApplied(t *testing.T) {
	withUnapplied(t, func(g *rig, b unapplied) {
		var received atomic.Pointer[raft.Log]
		g.n3.play(script{append: func(q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) {
			if len(q.Entries) > 0 && q.Entries[0].Index == b.last {
				received.Store(q.Entries[0])
			}
			if received.Load() == nil && q.PrevLogEntry >= b.last {
				r.Success, r.LastLog = false, b.last-1
			}
		}})
		g.n2.die()
		g.until("the entry to be sent", func() bool { return received.Load() != nil })
		g.must(string(received.Load().Data) == b.commands[len(b.commands)-1], "the follower got %d bytes", len(received.Load().Data))
	})
}

func TestTheFirstReasonToHaltCounts(t *testing.T) {
	a, calls := newApplier(new(tape), Hooks{}, noEvents), 0
	a.onHalt = func(error) { calls++ }
	a.halt(ErrDataLoss)
	a.halt(ErrTooOld)
	assert.ErrorIs(t, "the reason", a.haltErr(), ErrDataLoss)
	assert.Equal(t, "the number of stops", calls, 1)
}

func TestAnEarlierFailureOfTheMachineIsNotBlamedForAFullDisk(t *testing.T) {
	a := newApplier(new(tape), Hooks{}, noEvents)
	a.snapshotErr.Store(new(ErrDataLoss))
	assert.ErrorIs(t, "the cause", a.snapshotCause(syscall.ENOSPC, a.snapshotErr.Load()), syscall.ENOSPC)
}

func TestAnUnusableCopyIsBlamedOnlyIfNoRestoreHasIntervened(t *testing.T) {
	eachCase(t, withRig, map[string]uint64{"no restore": 0, "a restore": 1}, func(g *rig, restores uint64) {
		g.config.BackgroundSnapshots = true
		var calls atomic.Int32
		node := assert.Must(Replicate(g.ctx(), g.config, func(state *int, _ string) (int, error) {
			*state = int(calls.Add(1))
			return 0, nil
		}))
		g.t.Cleanup(node.Crash)
		g.want("a command", errOnly(node.Do(g.ctx(), "")), nil)
		a := node.applier
		a.inUse.Lock()
		snapshot := a.machine.(*replicatedMachine).rebuilder.snapshot()
		a.inUse.Unlock()
		a.restores.Add(restores)
		assert.ErrorContains(g.t, errOnly(snapshot.WriteTo(io.Discard)), "cannot be built in the background")
		assert.Equal(g.t, "whether the next snapshot holds up commands", a.machine.(*replicatedMachine).rebuilder.failed.Load(), restores == 0)
		assert.Equal(g.t, "the number of aborted snapshots", a.abortedSnapshots.Load(), 1)
	})
}

// By the time that the states are compared, the record that differs is gone. Only the result of the command that took it shows it.
func TestACopyIsUnusableIfALaterCommandRemovesWhatDiffers(t *testing.T) {
	withRig(t, func(g *rig) {
		g.config.BackgroundSnapshots = true
		var calls atomic.Int32
		node := assert.Must(Replicate(g.ctx(), g.config, func(state *int, command string) (taken int, _ error) {
			if command == "put" {
				*state = int(calls.Add(1))
			} else {
				taken, *state = *state, 0
			}
			return taken, nil
		}))
		g.t.Cleanup(node.Crash)
		g.want("put", errOnly(node.Do(g.ctx(), "put")), nil)
		node.applier.inUse.Lock()
		snapshot := node.inner.machine.rebuilder.snapshot()
		node.applier.inUse.Unlock()
		g.want("take", errOnly(node.Do(g.ctx(), "take")), nil)
		assert.ErrorContains(g.t, errOnly(snapshot.WriteTo(io.Discard)), "had a different result")
	})
}

func TestCommandsGoOnIfAStreamedSnapshotIsNeverWritten(t *testing.T) {
	eachCase(t, withRig, map[string]bool{"raft drops it": true, "raft is too late": false}, func(g *rig, dropped bool) {
		node := assert.Must(Replicate(g.ctx(), g.config, func(*int, string) (int, error) { return 0, nil }))
		g.t.Cleanup(node.Crash)
		node.applier.inUse.Lock()
		snapshot := newStreamedSnapshot(node.inner.machine)
		if dropped {
			snapshot.Release()
		} else {
			time.Sleep(streamPatience + time.Millisecond)
			assert.ErrorContains(g.t, errOnly(snapshot.WriteTo(io.Discard)), "too far behind")
		}
		g.want("a command", errOnly(node.Do(g.ctx(), "")), nil)
	})
}

func TestAPanicDuringAStartDoesNotPassForSuccess(t *testing.T) {
	asLeader(t, func(g *rig) {
		withoutFiles := &opener{Store: &Store{cfg: g.cfg, log: g.log}}
		defer func() { assert.Contains(g.t, recover(), "nil pointer") }()
		g.t.Errorf("got the error %v, want a panic", withoutFiles.openRaft())
	})
}

func TestASnapshotOfTheLeaderEndsAnUnfinishedRestore(t *testing.T) {
	a := newApplier(new(tape), Hooks{}, noEvents)
	a.stopping = make(chan struct{})
	a.restoreChunks.Store(new(chunkList))
	var snapshot bytes.Buffer
	assert.NoError(t, format.WriteSnapshot(&snapshot, &format.Metadata{Cluster: "c", Version: 3}, func(io.Writer) error { return nil }))
	var adopted uint32
	a.onMetadata = func(m *format.Metadata) { adopted = m.Version }
	assert.NoError(t, a.Restore(io.NopCloser(&snapshot)))
	assert.ErrorIs(t, "the next snapshot", errOnly(a.Snapshot()), nil)
	assert.Equal(t, "the version that the node adopts", adopted, 3)
	assert.Equal(t, "the version of the restored state", a.restoredVersion.Load(), 3)
	assert.Equal(t, "whether the node has data to lose", a.hasUserData(), true)
}

func TestAStateIsCapturedOnlyAtItsIndexAndForACallerThatWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, taken := newApplier(new(tape), Hooks{}, noEvents), 0
		take := func() (Snapshot, error) {
			taken++
			return a.machine.Snapshot()
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		assert.ErrorIs(t, "a capture that is given up", errOnly(a.captureAt(ctx, 5, take)), context.DeadlineExceeded)
		a.StoreConfiguration(5, raft.Configuration{})
		assert.Equal(t, "the captures for nobody", taken, 0)
		assert.ErrorIs(t, "a capture of a passed index", errOnly(a.captureAt(t.Context(), 4, take)), nil)
		assert.Equal(t, "the captures of a later state", taken, 0)
		a.halt(ErrDataLoss)
		assert.ErrorIs(t, "a capture after a halt", errOnly(a.captureAt(t.Context(), 5, take)), ErrDataLoss)
	})
}

func TestTheFirstCommandOfEachTermIsActivity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newApplier(new(tape), Hooks{}, noEvents)
		for _, term := range []uint64{1, 2, 2} {
			a.recordActivity(Entry{Term: term})
			time.Sleep(time.Second)
		}
		assert.Equal(t, "the term", a.activity.Load().Term, 2)
		assert.Equal(t, "the age", time.Since(a.activity.Load().At), 2*time.Second)
	})
}

func TestAWatermarkIsNotLoweredByALateResponse(t *testing.T) {
	var w watermark
	w.raise(7)
	w.raise(5)
	assert.Equal(t, "the watermark", w.get(), 7)
}
