package raftnode

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// haltedMachine is the applier of a node that has met an entry that it cannot read.
type haltedMachine struct{ raft.FSM }

func (haltedMachine) Apply(*raft.Log) any { return NotApplied{} }

var errRedirected = errors.New("not the leader")

// withLeader runs a test in virtual time, with a node that has elected itself, but has yet to confirm its epoch.
func withLeader(t *testing.T, test func(t *testing.T, n *Node)) {
	synctest.Test(t, func(t *testing.T) {
		n := New("n1", slog.New(slog.DiscardHandler), func(Peer) error { return errRedirected })
		n.Leadership.OnEpoch = func(*Epoch) {}
		cfg, store := raft.DefaultConfig(), raft.NewInmemStore()
		cfg.LocalID, cfg.LogOutput = "n1", io.Discard
		cfg.BatchApplyCh = true
		addr, transport := raft.NewInmemTransport("n1")
		var err error
		n.Raft, err = raft.NewRaft(cfg, haltedMachine{}, store, store, raft.NewInmemSnapshotStore(), transport)
		wantError(t, "starting raft", err, nil)
		defer n.Raft.Shutdown()
		n.Raft.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
			n.Observe(o.Data)
			return false
		}))
		members := raft.Configuration{Servers: []raft.Server{{ID: "n1", Address: addr}}}
		wantError(t, "founding", n.Raft.BootstrapCluster(members).Error(), nil)
		<-n.Raft.LeaderCh()
		go n.RunFutureLoop()
		defer n.CloseFutures()
		test(t, n)
	})
}

func wantError(t *testing.T, what string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) || errors.Is(got, errs.ErrOutcomeUnknown) != errors.Is(want, errs.ErrOutcomeUnknown) {
		t.Fatalf("%s: got the error %v, want %v", what, got, want)
	}
}

func TestAnEpochThatHasEndedRunsNoTaskAndChangesNoMembers(t *testing.T) {
	withLeader(t, func(t *testing.T, n *Node) {
		first := n.Leadership.epoch
		n.Leadership.RenewEpoch()
		if first.Ctx.Err() == nil {
			t.Error("the context of the epoch that has ended: got no error, want one")
		}
		assert.Equal(t, "whether a task can enter the epoch that has ended", first.Tasks.Enter(), false)
		wantError(t, "its change", n.AddNonvoter(first.Ctx, Peer{"n2", "n2"}), errRedirected)
		n.Leadership.Confirm(first)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, _, err := n.WaitConfirmed(ctx)
		wantError(t, "WaitConfirmed after a late confirmation", err, context.DeadlineExceeded)
	})
}

func TestAnEntryThatWasNotAppliedIsNotAcknowledged(t *testing.T) {
	withLeader(t, func(t *testing.T, n *Node) {
		_, err := n.Commit(t.Context(), raft.Log{})
		wantError(t, "on a halted node", err, raft.ErrRaftShutdown)
		n.Gate.Close()
		_, err = n.Commit(t.Context(), raft.Log{})
		wantError(t, "on a closed node", err, errs.ErrClosed)
	})
}

func TestNoCallerWaitsForAnEntryThatRaftHasLeftInItsQueue(t *testing.T) {
	withLeader(t, func(t *testing.T, n *Node) {
		n.Leadership.Close()
		close(n.Stopped)
		wantError(t, "the shutdown", n.Raft.Shutdown().Error(), nil)
		for range 50 { // raft queues or refuses each at random
			wantError(t, "the entry", n.WaitFuture(n.Raft.ApplyLog(raft.Log{}, 0)), raft.ErrRaftShutdown)
		}
	})
}

type failedFuture struct{ err error }

func (f failedFuture) Error() error { return f.err }

func TestAnOutcomeIsKnownOnlyIfRaftHasNotTakenTheRequest(t *testing.T) {
	withLeader(t, func(t *testing.T, n *Node) {
		for cause, want := range map[error]error{
			raft.ErrNotLeader:      errRedirected,
			raft.ErrLeadershipLost: errs.ErrOutcomeUnknown,
			raft.ErrRaftShutdown:   errs.ErrOutcomeUnknown,
		} {
			wantError(t, "a command", n.ClassifyProposeError(cause), want)
			wantError(t, "a request", n.AwaitRequest(t.Context(), func() error { return cause }), want)
		}
		wantError(t, "a full queue", n.ClassifyProposeError(raft.ErrEnqueueTimeout), errs.ErrNoLeader)

		epoch := n.Leadership.epoch
		wantError(t, "a change whose epoch ends", n.changeMembers(epoch.Ctx, func() raft.Future {
			n.Leadership.RenewEpoch()
			return failedFuture{}
		}), errs.ErrOutcomeUnknown)

		hangs := func() error {
			<-t.Context().Done()
			return nil
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		wantError(t, "a context that ends", n.AwaitRequest(ctx, hangs), errs.ErrOutcomeUnknown)
		wantError(t, "a context that has ended", n.AwaitRequest(ctx, hangs), context.DeadlineExceeded)
		close(n.Closing)
		wantError(t, "a node that closes", n.AwaitRequest(t.Context(), hangs), errs.ErrOutcomeUnknown)
	})
}

func TestACallbackMayEnqueueMoreEntriesThanTheQueueHolds(t *testing.T) {
	withLeader(t, func(t *testing.T, n *Node) {
		entries := cap(n.futures) + 2
		var completed atomic.Int64
		assert.Equal(t, "whether the gate is open", n.Gate.Enter(), true)
		n.Enqueue(raft.Log{}, func(any, error) {
			defer n.Gate.Leave()
			for range entries {
				n.Enqueue(raft.Log{}, func(any, error) { completed.Add(1) })
			}
		})
		time.Sleep(time.Second)
		assert.Equal(t, "the callbacks", completed.Load(), int64(entries))
		n.Gate.Close()
	})
}
