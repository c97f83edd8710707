package registry

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/shuffle/internal/blocks"
)

// This file has the end of an application's life: heartbeats postpone it, Expired detects it, and Remove turns the
// application's directories into pending removals. The registry deletes no files itself. Its user takes the directories
// from Pending, and calls Done for each.

// Heartbeat records a driver's heartbeat. It returns false if the driver never
// registered.
func (r *Registry) Heartbeat(appID string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	a := r.apps[appID]
	if a == nil {
		return false
	}
	a.recordHeartbeat(r.now())
	return a.hasDriver
}

// recordHeartbeat restarts the heartbeat timeout and the orphan timeout. The caller must hold Registry.mu for writing.
func (a *app) recordHeartbeat(now time.Time) {
	a.heardFromDriver, a.lastHeartbeat = true, now
	a.lastActive.Store(now.UnixNano())
}

// Expired returns the sorted ids of the applications to remove now.
func (r *Registry) Expired() []string {
	now := r.now()
	r.mu.RLock()
	defer r.mu.RUnlock()
	var out []string
	for id, a := range r.apps {
		if r.isExpired(a, now) {
			out = append(out, id)
		}
	}
	slices.Sort(out)
	return out
}

// isExpired reports whether a is to be removed. Once its driver has been heard from since Open, the heartbeat timeout
// decides. Until then, only the orphan timeout can apply, which is raised to the heartbeat timeout if that is longer.
// The caller must hold r.mu.
func (r *Registry) isExpired(a *app, now time.Time) bool {
	if a.hasDriver && a.heardFromDriver {
		return now.Sub(a.lastHeartbeat) > a.timeout
	}
	if !r.canBeOrphaned(a) {
		return false
	}
	timeout := max(r.cfg.OrphanTimeout, a.timeout)
	// The last heartbeats before a crash may not have been saved, so the driver gets a grace period after Open to
	// reconnect. The period also ends once the application is overdue by that much, so that repeated restarts cannot
	// keep it forever.
	overdue := a.silence(now) - timeout
	grace := min(a.timeout, timeout/10)
	graceIsOver := now.Sub(r.openedAt) >= grace || overdue >= grace
	return overdue > 0 && graceIsOver
}

// canBeOrphaned reports whether Config.OrphanTimeout applies to a.
func (r *Registry) canBeOrphaned(a *app) bool {
	return r.cfg.OrphanTimeout > 0 && (a.hasDriver || r.cfg.OrphanUnregistered)
}

// silence returns the time since the application's last activity.
func (a *app) silence(now time.Time) time.Duration { return now.Sub(time.Unix(0, a.lastActive.Load())) }

// Removal is a directory that is waiting to be deleted. ID is the identity that the directory had when the application
// App registered it.
type Removal struct {
	Dir string       `json:"dir"`
	ID  blocks.DirID `json:"id"`
	App string       `json:"app"`
}

// Remove forgets an application and returns its executors; nil if the application is
// unknown. With cleanup, their directories are scheduled for deletion.
func (r *Registry) Remove(appID string, cleanup bool) ([]*Executor, error) {
	return r.remove(appID, cleanup, always)
}

// RemoveExpired is Remove with cleanup. It returns nil if the application has
// become active again since Expired listed it.
func (r *Registry) RemoveExpired(appID string) ([]*Executor, error) {
	now := r.now()
	return r.remove(appID, true, func(a *app) bool { return r.isExpired(a, now) })
}

// remove implements Remove and RemoveExpired. It removes the application only if shouldRemove, which is called with
// r.mu held, returns true.
func (r *Registry) remove(appID string, cleanup bool, shouldRemove func(*app) bool) ([]*Executor, error) {
	r.writeMu.Lock()
	defer r.writeMu.Unlock()
	removals, ok := r.removalsOf(appID, shouldRemove)
	if !ok {
		return nil, nil
	}
	if !cleanup {
		clear(removals)
	}
	c := r.db.deletionOfApp(appID)
	for dir, m := range removals {
		c[key{bucketRemovals, dir}] = encode(m)
	}
	var executors []*Executor
	// If the write may be deferred, memory changes first, so that a heartbeat can prevent the removal up to the last moment.
	// A removal without cleanup is never deferred: a restart could bring the application back, and it would then expire
	// and lose its files.
	if cleanup && r.canDefer() {
		if executors = r.forget(appID, shouldRemove); executors == nil {
			return nil, nil
		}
		r.db.storeEventually(c)
	} else {
		if err := r.db.store(c); err != nil {
			return nil, err
		}
		executors = r.forget(appID, always) // the removal is durable, so memory must follow
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.Copy(r.removals, removals)
	return executors, nil
}

// always is the shouldRemove function of an unconditional removal.
func always(*app) bool { return true }

// removalsOf returns a Removal for each directory of an application, by path. It returns false if the application is
// unknown, or if shouldRemove rejects it.
func (r *Registry) removalsOf(appID string, shouldRemove func(*app) bool) (map[string]Removal, bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	a := r.apps[appID]
	if a == nil || !shouldRemove(a) {
		return nil, false
	}
	removals := map[string]Removal{}
	for _, e := range a.executors {
		for i, dir := range e.Location.Dirs {
			removals[dir] = Removal{Dir: dir, ID: e.Location.IDs[i], App: appID}
		}
	}
	return removals, true
}

// forget removes an application from memory, and returns its executors. It returns nil if the application is unknown,
// or if shouldRemove rejects it. The check and the removal happen under one lock, so that no heartbeat is accepted in
// between.
func (r *Registry) forget(appID string, shouldRemove func(*app) bool) []*Executor {
	r.mu.Lock()
	defer r.mu.Unlock()
	a := r.apps[appID]
	if a == nil || !shouldRemove(a) {
		return nil
	}
	out := make([]*Executor, 0, len(a.executors)) // not nil: the application was known
	for _, e := range a.executors {
		out = append(out, e)
		r.bytes -= e.size()
	}
	delete(r.apps, appID)
	r.bytes -= executorOverhead
	r.executorCount -= len(out)
	return out
}

// Known reports whether an application is registered.
func (r *Registry) Known(appID string) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.apps[appID] != nil
}

// Claimed reports whether a directory that is scheduled for deletion has been registered again, or an ancestor or
// descendant of it has. If so, it must not be deleted.
func (r *Registry) Claimed(removal Removal) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	for _, a := range r.apps {
		for _, e := range a.executors {
			for _, d := range e.Location.Dirs {
				if blocks.Within(d, removal.Dir) || blocks.Within(removal.Dir, d) {
					return true
				}
			}
		}
	}
	return false
}

// Pending returns the directories that are waiting to be deleted, sorted by path. They include those from before a
// restart.
func (r *Registry) Pending() []Removal {
	r.mu.RLock()
	defer r.mu.RUnlock()
	out := slices.AppendSeq(make([]Removal, 0, len(r.removals)), maps.Values(r.removals))
	slices.SortFunc(out, func(a, b Removal) int { return strings.Compare(a.Dir, b.Dir) })
	return out
}

// Done drops a pending removal, after the caller has deleted its directory or decided to keep it. It does nothing if
// another removal of the same path has replaced this one since Pending returned it.
func (r *Registry) Done(removal Removal) error {
	r.writeMu.Lock()
	defer r.writeMu.Unlock()
	if r.removals[removal.Dir] != removal { // writeMu suffices for reading, because every change holds it
		return nil
	}
	if err := r.storeOrDefer(changes{{bucketRemovals, removal.Dir}: nil}); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.removals, removal.Dir)
	return nil
}
