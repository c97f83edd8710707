package raftstore

import (
	"cmp"
	"context"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// stopper shuts the node down, on request or after a failure.
type stopper struct{ *Store }

// shutdownTimeout is how long a shutdown waits for each thing that only a hung disk or state machine can delay.
const shutdownTimeout = 5 * time.Second

// exitState records how far a node has got in stopping, and why it stops.
type exitState struct {
	crashed  atomic.Bool   // the shutdown skips the handover
	begun    atomic.Bool   // Close has been called
	ended    chan struct{} // closed when everything is released
	closeErr error         // the result of Close; set before ended is closed

	failOnce sync.Once
	failed   chan struct{} // closed when the node stops because of a failure
	failure  error         // set before failed is closed
}

// Close stops the node with the least disruption to the cluster. It refuses new
// calls, lets running ones finish, hands leadership over and revokes leader
// tasks. Then it stops raft and closes the connections and files. ctx bounds only
// the waiting: once it ends, Close still releases everything, but abruptly. A
// second Close waits for the first.
//
// A Replicated also takes a snapshot, so that the next release replays none of its
// commands, and returns ErrNotSaved if it cannot. ctx does not bound that snapshot. A Replicated
// ignores a ctx that has already ended, so you can pass the one from signal.NotifyContext.
func (s *Store) Close(ctx context.Context) error {
	if ctx.Err() != nil && s.applier.traits.switchesBuilds && !s.exit.crashed.Load() {
		ctx = context.WithoutCancel(ctx)
	}
	if !s.exit.begun.Swap(true) {
		s.exit.closeErr = s.stopper.shutdown(ctx)
		close(s.exit.ended)
	}
	<-s.exit.ended
	return s.exit.closeErr
}

// Crash stops the node as SIGKILL would, for tests: it first cuts all connections
// and the port, and neither hands over nor flushes anything. Once it returns, the
// node can be opened again.
func (s *Store) Crash() {
	s.exit.crashed.Store(true)
	s.mux.Close() // first, so that running calls cannot send their responses
	canceled, cancel := context.WithCancel(context.Background())
	cancel()
	s.Close(canceled)
}

// Failed returns a channel that is closed when the node stops by itself. Err then
// returns the reason.
func (s *Store) Failed() <-chan struct{} { return s.exit.failed }

// Err returns why the node stopped by itself, or nil.
func (s *Store) Err() error {
	select {
	case <-s.exit.failed:
		return s.exit.failure
	default:
		return nil
	}
}

// shutdown stops the node. Close calls it once. A hung disk can delay it, but not prevent it.
func (st *stopper) shutdown(ctx context.Context) error {
	// 1. Reject new calls, and let the running ones finish while raft can still complete them. A switch of builds is such a
	// call, so a handover that may need one comes first.
	st.applier.machine.beforeStop(ctx)
	st.handOverBeforeStop(ctx)
	st.node.LeaderTasks.Close()
	st.node.Gate.Close()
	waitIdle(ctx, &st.node.Gate)

	// 2. Hand leadership over, so that the others need neither a timer nor the crash
	// detector. Calls that still wait after that give up.
	if st.IsLeader() && !st.exit.crashed.Load() && ctx.Err() == nil {
		if err := st.succession.transferAway(ctx, stopping, ""); err != nil && len(st.node.Voters()) > 1 {
			st.log.Warn("raftstore: could not hand leadership over before stopping", "error", err)
		}
	}
	close(st.node.Closing)

	// 3. Cancel the leader tasks and wait for them. Anything they still call returns ErrClosed.
	st.node.Leadership.Close()
	waitIdle(ctx, &st.node.LeaderTasks)

	// 4. Wait for the calls that have just given up. After them, nothing more is passed to raft, and nothing is answered.
	waitIdle(context.Background(), &st.node.Gate)
	snapshotErr := st.snapshotAtStop()
	go func() {
		<-st.node.Gate.Idle
		st.node.CloseFutures()
	}()

	// 5. Stop our goroutines, then raft, then what they depend on. Cut connections
	// before waiting for raft: a call to a peer must not delay its shutdown.
	close(st.node.Stopped)
	shutdown := st.node.Raft.Shutdown()
	st.mux.Close()
	st.transport.CloseStreams()
	st.peers.Close()
	raftStopped := make(chan error, 1)
	go func() { raftStopped <- shutdown.Error() }()
	var err error
	select {
	case err = <-raftStopped:
	case <-time.After(shutdownTimeout + st.cfg.DiskDeadline):
		st.log.Error("raftstore: raft is not stopping, probably because the disk is hung; its files stay open until it does")
		st.metrics.unregister()
		go func() {
			raftErr := <-raftStopped
			_ = errors.Join(raftErr, st.storage.Close(shutdownTimeout)) // nobody waits for the result
		}()
		return ErrDiskStalled
	}
	st.mux.Wait()
	st.node.Background.Close()
	waitIdle(context.Background(), &st.node.Background)
	st.metrics.unregister()
	return cmp.Or(errors.Join(err, st.storage.Close(shutdownTimeout)), snapshotErr)
}

// waitIdle waits until the running calls have left a closed gate, for at most shutdownTimeout or until ctx ends.
func waitIdle(ctx context.Context, gate *raftnode.Gate) {
	select {
	case <-gate.Idle:
	case <-ctx.Done():
	case <-time.After(shutdownTimeout):
	}
}

// fail shuts this node down as if it had crashed, and makes Store.Err return err. It does not wait for the shutdown, and
// only its first call counts. While raft is still starting, it does nothing, because Open then returns the error.
func (st *stopper) fail(err error) {
	if st.node.Raft == nil {
		return
	}
	st.exit.failOnce.Do(func() {
		st.log.Error("raftstore: stopping this node", "error", err)
		exportError(&err)
		st.exit.failure = err
		st.exit.crashed.Store(true)
		close(st.exit.failed)
		go st.Crash()
	})
}

// failAndExit is like fail, but never returns. It ends the calling goroutine, which belongs to raft and would otherwise
// panic or continue with bad data. It is used for a damaged log, and for a write that must not fail but is still failing
// when the node closes. While raft is starting, it makes Open return err.
func (st *stopper) failAndExit(err error) {
	if st.node.Raft == nil {
		panic(startupError{err}) // openRaft recovers it
	}
	select {
	case <-st.node.Stopped:
	default:
		st.fail(err)
	}
	runtime.Goexit()
}
