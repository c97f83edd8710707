package registry

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/shuffle/blocks"
)

// Heartbeat records a driver's heartbeat. It returns false if the driver never
// registered.
func (r *Registry) Heartbeat(appID string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	a := r.apps[appID]
	if a == nil {
		return false
	}
	a.heartbeat(r.now())
	return a.driver
}

func (a *app) heartbeat(now time.Time) {
	a.heard, a.lastHeartbeat = true, now
	a.active.Store(now.UnixNano())
}

// Expired returns the sorted ids of the applications to remove now.
func (r *Registry) Expired() []string {
	now := r.now()
	r.mu.RLock()
	defer r.mu.RUnlock()
	var out []string
	for id, a := range r.apps {
		if r.expired(a, now) {
			out = append(out, id)
		}
	}
	slices.Sort(out)
	return out
}

func (r *Registry) expired(a *app, now time.Time) bool {
	if a.driver && a.heard {
		return now.Sub(a.lastHeartbeat) > a.timeout
	}
	if !r.canBeOrphaned(a) {
		return false
	}
	limit := max(r.cfg.OrphanTimeout, a.timeout)
	// The last heartbeats before a crash may not have been saved, so the driver gets time to reconnect.
	// That time adds up across restarts too.
	overdue, grace := a.silence(now)-limit, min(a.timeout, limit/10)
	return overdue > 0 && max(overdue, now.Sub(r.opened)) >= grace
}

func (r *Registry) canBeOrphaned(a *app) bool {
	return r.cfg.OrphanTimeout > 0 && (a.driver || r.cfg.OrphanUnregistered)
}

func (a *app) silence(now time.Time) time.Duration { return now.Sub(time.Unix(0, a.active.Load())) }

// Removal is a directory to be deleted.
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
	return r.remove(appID, true, func(a *app) bool { return r.expired(a, now) })
}

func (r *Registry) remove(appID string, cleanup bool, still func(*app) bool) ([]*Executor, error) {
	r.write.Lock()
	defer r.write.Unlock()
	removals, ok := r.removalsOf(appID, still)
	if !ok {
		return nil, nil
	}
	if !cleanup {
		clear(removals)
	}
	c := r.db.withoutApp(appID)
	for dir, m := range removals {
		c[key{bucketRemovals, dir}] = encode(m)
	}
	var executors []*Executor
	if cleanup && r.canDefer() { // without cleanup, a restart could bring it back to expire and lose its files
		if executors = r.forget(appID, still); executors == nil {
			return nil, nil
		}
		r.db.storeEventually(c)
	} else {
		if err := r.db.store(c); err != nil {
			return nil, err
		}
		executors = r.forget(appID, always)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.Copy(r.removals, removals)
	return executors, nil
}

func always(*app) bool { return true }

// removalsOf returns an application's directories, and whether it is still to be removed.
func (r *Registry) removalsOf(appID string, still func(*app) bool) (map[string]Removal, bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	a := r.apps[appID]
	if a == nil || !still(a) {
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

// forget checks and removes an application in one step, so that no heartbeat is accepted in between.
func (r *Registry) forget(appID string, still func(*app) bool) []*Executor {
	r.mu.Lock()
	defer r.mu.Unlock()
	a := r.apps[appID]
	if a == nil || !still(a) {
		return nil
	}
	out := make([]*Executor, 0, len(a.executors)) // not nil: the application was known
	for _, e := range a.executors {
		out = append(out, e)
		r.bytes -= e.size()
	}
	delete(r.apps, appID)
	r.bytes -= executorOverhead
	r.count -= len(out)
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
func (r *Registry) Claimed(m Removal) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	for _, a := range r.apps {
		for _, e := range a.executors {
			for _, d := range e.Location.Dirs {
				if blocks.Within(d, m.Dir) || blocks.Within(m.Dir, d) {
					return true
				}
			}
		}
	}
	return false
}

// Pending lists the directories to delete, including those from before a
// restart.
func (r *Registry) Pending() []Removal {
	r.mu.RLock()
	defer r.mu.RUnlock()
	out := make([]Removal, 0, len(r.removals))
	for _, m := range r.removals {
		out = append(out, m)
	}
	slices.SortFunc(out, func(a, b Removal) int { return strings.Compare(a.Dir, b.Dir) })
	return out
}

// Done removes a directory from the list.
func (r *Registry) Done(m Removal) error {
	r.write.Lock()
	defer r.write.Unlock()
	if err := r.storeOrDefer(changes{{bucketRemovals, m.Dir}: nil}); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.removals, m.Dir)
	return nil
}
