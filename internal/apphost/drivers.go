package apphost

import (
	"context"
	"maps"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/spark"
)

// This file stops the applications whose drivers are gone: those that have sent no heartbeat for their failover
// timeout, and those whose driver ran in cluster mode and has ended.
//
// The state counts each application's heartbeats, and the leader measures on its own clock how long that count has
// stood still. The measurement is not replicated, so each new leader gives every driver its full timeout again.

const (
	// checksPerTimeout is how often drivers are checked within the shortest failover timeout of any application. An
	// application may be stopped late by that fraction of the timeout.
	checksPerTimeout = 8
	// maxCheckInterval is the longest time between two checks.
	maxCheckInterval = 30 * time.Second
)

// expiredReasonPrefix begins the StopReason of an application whose driver has timed out; see isExpired.
const expiredReasonPrefix = "its driver was not heard of for "

// silence is how long this leader has not heard from a driver.
type silence struct {
	heartbeats uint64 // fsm.App.Heard when the silence began
	elapsed    time.Duration
}

// watchDrivers stops the applications whose drivers have timed out or ended. It runs on its own goroutine until ctx
// ends.
func (l *leadership) watchDrivers(ctx context.Context) {
	silences := make(map[string]silence)
	lastCheck := l.host.cfg.Clock()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for interval := time.Duration(0); ; {
		select {
		case <-timer.C:
		case <-l.checkNow:
		case <-ctx.Done():
			return
		}
		now := l.host.cfg.Clock()
		// Count at most two intervals. If more has passed, the leader itself was stalled, and that must not count
		// against the drivers.
		elapsed := min(max(now.Sub(lastCheck), 0), 2*interval)
		lastCheck = now
		timedOut, minTimeout := l.checkHeartbeats(silences, elapsed)
		for _, a := range timedOut {
			l.expire(ctx, a)
		}
		for _, a := range l.orphans() {
			_ = l.host.Stop(ctx, a.ID, "its driver has ended", propose.Request{}) // retried with the next check
		}
		interval = min(minTimeout/checksPerTimeout, maxCheckInterval)
		timer.Reset(interval)
	}
}

// wakeDriverWatch makes watchDrivers check the drivers now. It does not block.
func (l *leadership) wakeDriverWatch() {
	select {
	case l.checkNow <- struct{}{}:
	default:
	}
}

// leavesOrphans reports whether the latest attempt of a driver has ended while one of its applications runs. Such an
// application should be stopped at once, because it still counts against limits.
func (l *leadership) leavesOrphans(d *fsm.Driver) bool {
	if len(d.Attempts) == 0 {
		return false
	}
	last := d.Attempts[len(d.Attempts)-1]
	l.mu.Lock()
	defer l.mu.Unlock()
	return last.EndedMs != 0 && l.appsByAttempt[last.TaskID] > 0
}

// checkHeartbeats updates silences, which is keyed by application ID: it restarts the silence of each driver that has
// been heard, and adds elapsed to the others. It returns the applications that have timed out, and the shortest
// failover timeout among all that are not stopped.
func (l *leadership) checkHeartbeats(silences map[string]silence, elapsed time.Duration) (timedOut []*fsm.App, minTimeout time.Duration) {
	minTimeout = checksPerTimeout * maxCheckInterval
	active := make(map[string]bool)
	for a := range l.host.cfg.State.View().Apps {
		if !a.Hosted() || a.Stopped {
			continue
		}
		active[a.ID] = true
		timeout := time.Duration(a.FailoverTimeoutMs) * time.Millisecond
		minTimeout = min(minTimeout, timeout)
		s, known := silences[a.ID]
		// If another cluster may own the framework, the driver may be sending its heartbeats there.
		mayBeElsewhere := a.Framework.Owner.Pending || a.Framework.Owner.Unconfirmed
		if !known || s.heartbeats != a.Heard || mayBeElsewhere {
			silences[a.ID] = silence{heartbeats: a.Heard}
			continue
		}
		s.elapsed += elapsed
		silences[a.ID] = s
		// A node commits at most one heartbeat per HeartbeatCommitInterval, so the driver may have been heard that much later
		// than the state shows.
		if s.elapsed >= timeout+spark.HeartbeatCommitInterval(timeout) {
			timedOut = append(timedOut, a)
		}
	}
	maps.DeleteFunc(silences, func(id string, _ silence) bool { return !active[id] })
	return timedOut, minTimeout
}

// orphans returns the applications that are not stopped although their driver, which ran in cluster mode, has ended.
func (l *leadership) orphans() (orphans []*fsm.App) {
	v := l.host.cfg.State.View()
	for a := range v.Apps {
		if a.Hosted() && !a.Stopped && driverEnded(v, a.Framework.ID) {
			orphans = append(orphans, a)
		}
	}
	return orphans
}

// driverEnded reports whether the framework id belongs to an attempt of a driver in
// cluster mode that has ended.
func driverEnded(v *fsm.View, frameworkID string) bool {
	d, attempt := v.DriverOfFramework(frameworkID)
	// The second condition is a safeguard: the state machine also sets EndedMs whenever it replaces an attempt.
	return d != nil && (attempt.EndedMs != 0 || attempt != d.Attempts[len(d.Attempts)-1])
}

// expire stops an application whose driver has timed out. The command carries the number of heartbeats that the leader
// has seen, so the state machine rejects it if another heartbeat is committed first.
func (l *leadership) expire(ctx context.Context, a *fsm.App) {
	timeout := time.Duration(a.FailoverTimeoutMs) * time.Millisecond
	reason := expiredReasonPrefix + timeout.String()
	body := &fsmpb.ExpireApp{AppId: a.ID, Heard: a.Heard, Reason: reason}
	data, err := fsm.Encode(fsmpb.NumberExpireApp, l.host.stamp("", propose.Request{}), body)
	if err != nil {
		l.host.cfg.Logger.Error("cannot stop an application whose driver has timed out", "app", a.ID, "error", err)
		return
	}
	ctx, cancel := context.WithTimeout(ctx, l.host.cfg.RequestWait)
	defer cancel()
	// Do not forward the command to another leader, which must give each driver its full timeout again.
	out, err := l.host.cfg.Log.ProposeLocal(ctx, data)
	if err != nil {
		return // the next check retries
	}
	if r, err := fsmpb.DecodeResult(out); err == nil && fsm.Code(r.Code) == fsm.CodeOK {
		l.host.metrics.expired.Inc()
		l.host.cfg.Logger.Warn("application ended: "+reason, "app", a.ID)
	}
}
