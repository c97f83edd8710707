package node

import (
	"context"
	"errors"
	"time"
)

// Done returns a channel that is closed when the node has stopped for any
// reason; see Err.
func (n *Node) Done() <-chan struct{} { return n.closed }

// Err returns the error that caused the node to stop on its own, or nil.
func (n *Node) Err() error { return n.cfg.explainLateHold(n.store.Err()) }

// stopOnce calls stop, or waits for an earlier call. Waiting in a sync.Once would stop the clock of a test in virtual time.
func (n *Node) stopOnce(stop func()) {
	if n.closing.Swap(true) {
		<-n.closed
		return
	}
	defer close(n.closed)
	stop()
}

// stopWait is the longest that Close waits for clients.
const stopWait = 10 * time.Second

// Close stops the node gracefully. ctx limits the wait for clients.
func (n *Node) Close(ctx context.Context) error {
	var errs []error
	n.stopOnce(func() {
		ctx, cancel := context.WithTimeout(ctx, stopWait)
		defer cancel()
		// Store.Close hands over too, but only after the wait for clients.
		if n.store.IsLeader() {
			if err := n.store.Transfer(ctx, ""); err != nil {
				n.cfg.Logger.Info("leadership was not handed over", "error", err)
			}
		}
		errs = append(errs, n.rest.Shutdown(ctx), n.web.Shutdown(ctx))
		n.rest.Close() // abort requests that did not finish in time
		n.web.Close()
		n.pprof.Close()
		n.cancel()
		errs = append(errs, n.store.Close(ctx))
		errs = append(errs, n.workers.Wait())
		n.agents.Stop()
		n.files.Client.CloseIdleConnections()
	})
	return errors.Join(errs...)
}

// Crash stops the node like SIGKILL: nothing is handed over, finished or
// flushed. For tests.
func (n *Node) Crash() {
	n.stopOnce(func() {
		n.store.Crash()
		n.rest.Close()
		n.web.Close()
		n.pprof.Close()
		n.cancel()
		_ = n.workers.Wait() // errors are expected in a crash
		n.agents.Stop()
		n.files.Client.CloseIdleConnections()
	})
}
