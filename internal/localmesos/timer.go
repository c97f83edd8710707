package localmesos

import "time"

// after runs f with mu held once d has passed, unless Close or cancelTimer comes first. Unlike with Timer.Stop, a
// canceled call never runs, even if it is already waiting for mu. A pending timer counts in Mesos.wg. After Close, the
// result is nil. The caller holds mu.
func (m *Mesos) after(d time.Duration, f func()) *time.Timer {
	if m.closed {
		return nil
	}
	m.wg.Add(1)
	var t *time.Timer
	t = time.AfterFunc(d, func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.timers[t] {
			m.cancelTimer(t)
			f()
		}
	})
	m.timers[t] = true
	return t
}

// cancelTimer cancels t, which may be nil or no longer pending. The caller holds mu.
func (m *Mesos) cancelTimer(t *time.Timer) {
	if m.timers[t] {
		t.Stop()
		delete(m.timers, t)
		m.wg.Done()
	}
}
