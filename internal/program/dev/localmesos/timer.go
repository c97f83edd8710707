package localmesos

import (
	"time"
)

// timer is a pending call that Mesos.after has scheduled. It counts in Mesos.wg until it is done.
type timer struct {
	t    *time.Timer
	done bool // it has fired or was canceled; guarded by Mesos.mu
}

// after runs f with mu held once d has passed, unless Close or cancelTimer comes first. Unlike with time.Timer, a
// canceled call never runs, even if it is already waiting for mu. The caller holds mu.
func (m *Mesos) after(d time.Duration, f func()) *timer {
	t := &timer{}
	if m.closed {
		t.done = true
		return t
	}
	m.timers[t] = struct{}{}
	m.wg.Add(1)
	t.t = time.AfterFunc(d, func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		if !t.done {
			m.stopTimer(t)
			f()
		}
	})
	return t
}

// cancelTimer cancels t, which may be nil or done. The caller holds mu.
func (m *Mesos) cancelTimer(t *timer) {
	if t != nil && !t.done {
		m.stopTimer(t)
	}
}

// stopTimer marks a pending timer as done. It must be called exactly once for each, with mu held.
func (m *Mesos) stopTimer(t *timer) {
	t.done = true
	t.t.Stop()
	delete(m.timers, t)
	m.wg.Done()
}
