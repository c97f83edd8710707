package host

import (
	"context"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/heartbeat"
)

const (
	// checksPerTimeout is how often drivers are checked within the shortest failover timeout. An
	// application may be stopped late by that fraction of it.
	checksPerTimeout = 8
	longestCheck     = 30 * time.Second
)

// silentFor begins the reason for stopping an application whose driver stayed away.
const silentFor = "its driver was not heard of for "

// silence is how long this leader has not heard from a driver.
type silence struct {
	heard   uint64 // heartbeats by then
	elapsed time.Duration
}

// watchDrivers stops applications whose drivers stay away.
func (l *leading) watchDrivers(ctx context.Context) {
	silences := make(map[string]silence)
	last := l.host.cfg.Clock()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for planned := time.Duration(0); ; {
		select {
		case <-timer.C:
		case <-l.check:
		case <-ctx.Done():
			return
		}
		now := l.host.cfg.Clock()
		// If the leader itself was stalled, that time does not count against the drivers.
		passed := min(max(now.Sub(last), 0), 2*planned)
		last = now
		due, shortest := l.checkHeartbeats(silences, passed)
		for _, a := range due {
			l.expire(ctx, a)
		}
		for _, a := range l.orphans() {
			_ = l.host.Stop(ctx, a.ID, "its driver has ended", api.Request{}) // retried with the next check
		}
		planned = min(shortest/checksPerTimeout, longestCheck)
		timer.Reset(planned)
	}
}

// checkDrivers makes watchDrivers check now.
func (l *leading) checkDrivers() {
	select {
	case l.check <- struct{}{}:
	default:
	}
}

// leavesOrphans reports whether the latest attempt of a driver has ended while one of its applications runs.
// These should not count against a limit for longer than necessary.
func (l *leading) leavesOrphans(d *fsm.Driver) bool {
	if len(d.Attempts) == 0 {
		return false
	}
	last := d.Attempts[len(d.Attempts)-1]
	l.mu.Lock()
	defer l.mu.Unlock()
	return last.EndedMs != 0 && l.ofAttempt[last.TaskID] > 0
}

// checkHeartbeats adds the time that passed to each silence, and returns the applications
// whose drivers have been silent for too long, and the shortest timeout.
func (l *leading) checkHeartbeats(silences map[string]silence, passed time.Duration) (due []*fsm.App, shortest time.Duration) {
	shortest = checksPerTimeout * longestCheck
	there := make(map[string]bool)
	l.host.cfg.State.View().Apps(func(a *fsm.App) bool {
		if !a.Hosted() || a.Stopped {
			return true
		}
		there[a.ID] = true
		timeout := time.Duration(a.FailoverTimeoutMs) * time.Millisecond
		shortest = min(shortest, timeout)
		s, known := silences[a.ID]
		if !known || s.heard != a.Heard {
			silences[a.ID] = silence{heard: a.Heard}
			return true
		}
		s.elapsed += passed
		silences[a.ID] = s
		if s.elapsed >= timeout+heartbeat.CommitInterval(timeout) {
			due = append(due, a)
		}
		return true
	})
	for id := range silences {
		if !there[id] {
			delete(silences, id)
		}
	}
	return due, shortest
}

// orphans returns the applications whose drivers the cluster has launched, and which
// have ended.
func (l *leading) orphans() (orphans []*fsm.App) {
	v := l.host.cfg.State.View()
	v.Apps(func(a *fsm.App) bool {
		if a.Hosted() && !a.Stopped && driverEnded(v, a.Framework.ID) {
			orphans = append(orphans, a)
		}
		return true
	})
	return orphans
}

// driverEnded reports whether the framework id belongs to an attempt of a driver in
// cluster mode that has ended.
func driverEnded(v *fsm.View, frameworkID string) bool {
	d, attempt := v.DriverOfFramework(frameworkID)
	// Apply also sets EndedMs whenever it replaces an attempt.
	return d != nil && (attempt.EndedMs != 0 || attempt != d.Attempts[len(d.Attempts)-1])
}

// expire stops an application, unless a heartbeat from its driver is committed first.
func (l *leading) expire(ctx context.Context, a *fsm.App) {
	timeout := time.Duration(a.FailoverTimeoutMs) * time.Millisecond
	reason := silentFor + timeout.String()
	data, err := fsm.Encode(fsm.NumberExpireApp, l.host.stamp("", api.Request{}), &fsmpb.ExpireApp{AppId: a.ID, Heard: a.Heard, Reason: reason})
	if err != nil {
		l.host.cfg.Logger.Error("cannot stop an application whose driver has timed out", "app", a.ID, "error", err)
		return
	}
	ctx, cancel := context.WithTimeout(ctx, l.host.cfg.RequestWait)
	defer cancel()
	// Do not forward this: the next leader gives each driver its full timeout again.
	out, err := l.host.cfg.Log.ProposeLocal(ctx, data)
	if err != nil {
		return // tried again with the next check
	}
	if r, err := fsm.DecodeResult(out); err == nil && fsm.Code(r.Code) == fsm.CodeOK {
		l.host.m.expired.Inc()
		l.host.cfg.Logger.Warn("application ended: "+reason, "app", a.ID)
	}
}
