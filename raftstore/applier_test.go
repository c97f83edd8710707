package raftstore

import (
	"io"
	"os"
	"testing"
	"time"

	"github.com/hashicorp/raft"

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
			a := newApplier(m, Hooks{}, func() {})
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

// A node that started from such a snapshot would lack the first parts.
func TestSnapshotsPauseOnlyWhileThePartsOfARestoreArrive(t *testing.T) {
	a := newApplier(new(tape), Hooks{}, func() {})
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

func (*setTape) NewestCommandSet() uint32           { return 9 }
func (*setTape) CommandSetOf(command []byte) uint32 { return uint32(command[0]) }

// The storage raises its format by this, so that no earlier release opens a log with such an entry.
func TestEachKindOfEntryWithDataTellsItsCommandSet(t *testing.T) {
	s := Store{applier: newApplier(new(setTape), Hooks{}, nil)}
	for kind, data := range map[byte][]byte{
		format.EntryCommand:       {9},
		format.EntryProposalBatch: proposal.EncodeList([][]byte{{9}, {9}}),
		format.EntryRestore:       {9},
	} {
		if set := s.versions.commandSetOf(new(entryOfKind(kind, data))); set != 9 {
			t.Errorf("an entry of kind %d has the set %d, want 9", kind, set)
		}
	}
}
