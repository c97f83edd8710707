package raftstore

import "runtime"

// fail shuts this node down because of err. While raft starts, Open returns the error instead.
func (st *stopper) fail(err error) {
	if st.node.Raft == nil {
		return
	}
	st.exit.failing.Do(func() {
		st.log.Error("raftstore: stopping this node", "error", err)
		exportError(&err)
		st.exit.failure = err
		st.exit.crashed.Store(true)
		close(st.exit.failed)
		go st.Crash()
	})
}

// stop is like fail, but also exits the calling goroutine, which belongs to raft and would otherwise panic or continue with
// bad data. It is used for a damaged log, and for a write that must not fail but is still failing when the node closes.
// While raft starts, it makes Open return err.
func (st *stopper) stop(err error) {
	if st.node.Raft == nil {
		panic(unreadable{err}) // for openRaft
	}
	select {
	case <-st.node.Stopped:
	default:
		st.fail(err)
	}
	runtime.Goexit()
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
