package raftstore

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// Only n1 and n2 had stored the last command, so n3 agrees with what is left on n1.
func TestANodeThatHasLostDataDoesNotVouchForItsOwnBackup(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.want("the snapshot", g.SaveSnapshot(g.ctx(), io.Discard), nil)
		lost := g.node.Position()
		lost.Index++
		ahead := reports(func(r *peerrpc.Reply) { r.Index = lost.Index })
		ahead.hello = func(h *liveness.Hello) { h.CallerLog = lost }
		g.n2.play(ahead)
		g.open()
		g.want("the backup", errOnly(g.archiver.archiveWithoutDisk(g.ctx())), ErrNoLeader)
	})
}

func TestAStateWithHalfAnEntryIsNotBackedUp(t *testing.T) {
	s := archiver{applier: newApplier(new(tape), Hooks{}, noEvents)}
	s.applier.Apply(new(entryOfKind(format.EntryProposalBatch, proposal.EncodeList([][]byte{[]byte("a"), []byte("?")}))))
	if _, err := s.archiveFromMemory(t.Context()); !errors.Is(err, ErrTooOld) {
		t.Errorf("got the error %v, want ErrTooOld", err)
	}
}

func TestACallerThatGivesUpIsNoFailureOfTheSnapshot(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.want("a command", g.do("x"), nil)
		synctest.Wait()
		g.syncTime.Store(int64(50 * time.Millisecond))
		assert.ErrorIs(g.t, "the backup", errOnly(g.archiver.openArchive(g.within(10*time.Millisecond))), context.DeadlineExceeded)
		assert.Equal(g.t, "whether a failure is recorded", g.archiver.snapshotFailure.Load() != nil, false)
	})
}

func TestABackupFailsIfTheLeadersStateCannotBeFetched(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.want("the backup", errOnly(g.archiver.fetchArchive(g.ctx(), raftnode.Peer{ID: "n9", Addr: "n9"})), ErrNoLeader)
	})
}

func TestOnlyASoundNodeSendsItsStateForAnothersBackup(t *testing.T) {
	type condition struct{ diskFull, differs bool }
	eachCase(t, asLeader, map[string]condition{
		"sound": {}, "its disk is full": {diskFull: true}, "its state differs": {differs: true},
	}, func(g *rig, c condition) {
		fallSilent := g.n2.lead()
		if c.diskFull {
			g.diskFull.Store(true)
			g.must(!g.n2.send(g.n2.after(g.node.Position(), raft.Log{})), "it has stored an entry on a full disk")
			g.play(script{abstains: true})
			fallSilent()
			g.until("no leader", func() bool { return g.LeaderID() == "" }) // it could now send the state in its memory
		}
		if f := &g.findings; c.differs {
			f.mu.Lock()
			f.problems = map[string]string{"n1": "its state differs"}
			f.mu.Unlock()
		}
		ours, theirs := net.Pipe()
		go func() {
			defer ours.Close()
			g.archiver.serveArchive(ours, "n3")
		}()
		assert.Equal(g.t, "whether it sends anything", len(assert.Must(io.ReadAll(theirs))) > 0, c == condition{})
	})
}
