package ui

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
)

// reasonTTL is how long the reasons are cached, so that not every request asks the leader.
const reasonTTL = 5 * time.Second

// reasons returns why each queued driver among drivers is waiting, by id.
func (v *pageRequest) reasons(drivers []*fsm.Driver) map[string]string {
	out := make(map[string]string)
	unknown := v.why.lookup(v.cfg.Clock(), drivers, out)
	if len(unknown) > 0 && v.members.Leader != "" {
		fetched := v.d.Reasons(v.r.Context(), unknown)
		if v.r.Context().Err() != nil {
			v.why.evict(unknown)
			return out
		}
		maps.Copy(out, fetched)
		v.why.store(fetched)
	}
	return out
}

// reasonCache caches the leader's reasons why queued drivers are waiting.
type reasonCache struct {
	mu    sync.Mutex
	texts map[string]string
	at    time.Time
}

// lookup adds the cached reasons to out, and returns the ids that the caller must ask about.
func (r *reasonCache) lookup(now time.Time, drivers []*fsm.Driver, out map[string]string) (unknown []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.texts == nil || now.Sub(r.at) >= reasonTTL {
		r.texts, r.at = make(map[string]string), now
	}
	for _, d := range drivers {
		if d.State != fsm.DriverQueued {
			continue
		}
		text, known := r.texts[d.ID]
		if out[d.ID] = text; !known {
			r.texts[d.ID] = "" // keeps concurrent requests from asking too
			unknown = append(unknown, d.ID)
		}
	}
	return unknown
}

func (r *reasonCache) store(fetched map[string]string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.Copy(r.texts, fetched)
}

// evict lets the next request ask about these drivers.
func (r *reasonCache) evict(ids []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, id := range ids {
		delete(r.texts, id)
	}
}

// now returns the current time, and the drivers that the leader says could never be launched.
func (v *pageRequest) now() query.StuckCriteria {
	now := query.StuckCriteria{Ms: v.cfg.Clock().UnixMilli(), KillGrace: v.cfg.KillGracePeriod}
	if v.members.Leader != "" && v.view.Counts().Waiting > 0 {
		now.Impossible = v.impossibleDrivers(v.r.Context())
	}
	return now
}

// longQueue is the number of queued drivers above which pages share the leader's list of impossible drivers.
const longQueue = 1000

// impossibleList caches that list for reasonTTL.
type impossibleList struct {
	lock    chan struct{} // a lock that a caller can stop waiting for
	reasons map[string]string
	at      time.Time
}

// impossibleDrivers returns a map that must not be modified.
func (v *pageRequest) impossibleDrivers(ctx context.Context) map[string]string {
	if v.view.Counts().Waiting <= longQueue || v.consistency == dispatcher.Linearizable {
		return v.d.Reasons(ctx, nil)
	}
	l := &v.impossible
	select {
	case l.lock <- struct{}{}:
		defer func() { <-l.lock }()
	case <-ctx.Done():
		return nil
	}
	if v.cfg.Clock().Sub(l.at).Abs() >= reasonTTL {
		if fetched := v.d.Reasons(ctx, nil); ctx.Err() == nil {
			l.reasons, l.at = fetched, v.cfg.Clock()
		}
	}
	return l.reasons
}
