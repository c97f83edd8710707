package raftstore

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
)

// Only n1 and n2 had stored the last command, so n3 agrees with what is left on n1.
func TestANodeThatHasLostDataDoesNotVouchForItsOwnBackup(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.want("the snapshot", g.SaveSnapshot(g.ctx(), io.Discard), nil)
		lost := g.node.Position()
		lost.Index++
		ahead := reports(func(r *wire.Reply) { r.Index = lost.Index })
		ahead.hello = func(h *liveness.Hello) { h.CallerLog = lost }
		g.n2.play(ahead)
		g.open()
		g.want("the backup", errOnly(g.archiver.archiveWithoutDisk(g.ctx())), ErrNoLeader)
	})
}

func TestAStateWithHalfAnEntryIsNotBackedUp(t *testing.T) {
	s := archiver{Store: &Store{applier: newApplier(new(tape), Hooks{}, nil)}}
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
