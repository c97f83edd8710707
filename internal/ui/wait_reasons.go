package ui

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
)

// Only the leader's planner knows why a queued driver is waiting, so the pages have to ask the leader. Open pages
// refresh as often as once a second. The two caches in this file keep them from asking each time.

// reasonTTL is how long the leader's responses are cached.
const reasonTTL = 5 * time.Second

// queuedReasons returns why each queued driver among drivers is waiting, by ID. A reason is empty if it is not known,
// which includes the time while another request is fetching it.
func (pr *pageRequest) queuedReasons(drivers []*fsm.Driver) map[string]string {
	out, unknown := pr.waitReasons.lookupOrReserve(pr.cfg.Clock(), drivers)
	if len(unknown) > 0 && pr.cluster.Leader != "" {
		fetched := pr.source.Reasons(pr.req.Context(), unknown)
		if pr.req.Context().Err() != nil {
			// The visitor has left, so the call may have been cut short. Don't leave the placeholders in the cache.
			pr.waitReasons.evict(unknown)
			return out
		}
		maps.Copy(out, fetched)
		pr.waitReasons.store(fetched)
	}
	return out
}

// reasonCache caches the leader's reasons why queued drivers are waiting. All entries expire together, reasonTTL after
// the last reset.
type reasonCache struct {
	mu      sync.Mutex        // guards the fields below; not held while the leader is asked
	texts   map[string]string // by driver ID; "" if there is no reason, or a request is fetching it
	resetAt time.Time
}

// lookupOrReserve returns the cached reasons of the queued drivers, and the IDs that have no entry. It leaves an
// empty placeholder for each of those, and the caller should follow up with store or evict.
func (c *reasonCache) lookupOrReserve(now time.Time, drivers []*fsm.Driver) (reasons map[string]string, unknown []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.texts == nil || now.Sub(c.resetAt) >= reasonTTL {
		c.texts, c.resetAt = make(map[string]string), now
	}
	reasons = make(map[string]string)
	for _, d := range drivers {
		if d.State != fsm.DriverQueued {
			continue
		}
		text, known := c.texts[d.ID]
		if reasons[d.ID] = text; !known {
			c.texts[d.ID] = "" // keeps concurrent requests from asking too
			unknown = append(unknown, d.ID)
		}
	}
	return reasons, unknown
}

// store adds reasons that the leader has returned. It must follow a call of lookupOrReserve, which creates the map.
func (c *reasonCache) store(fetched map[string]string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.Copy(c.texts, fetched)
}

// evict removes the entries of these drivers, so that the next request asks about them.
func (c *reasonCache) evict(ids []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, id := range ids {
		delete(c.texts, id)
	}
}

// fillStuck sets q.Stuck for the page of q, and reports whether the leader has been asked about all drivers that can be on it.
func (pr *pageRequest) fillStuck(q query.DriverQuery) (complete bool) {
	*q.Stuck = query.StuckCriteria{NowMs: pr.cfg.Clock().UnixMilli(), KillGrace: pr.cfg.KillGracePeriod}
	if pr.cluster.Leader == "" {
		return false
	}
	err := q.FindImpossible(pr.view, func(ids []string) (map[string]string, error) { return pr.source.Impossible(pr.req.Context(), ids) })
	pr.impossibleWhy = q.Stuck.Impossible
	return err == nil
}

// stuckCriteria returns the inputs that decide which drivers are stuck, including a sample of the drivers that the leader says
// could never be launched.
func (pr *pageRequest) stuckCriteria() query.StuckCriteria {
	criteria := query.StuckCriteria{NowMs: pr.cfg.Clock().UnixMilli(), KillGrace: pr.cfg.KillGracePeriod}
	if pr.cluster.Leader != "" && pr.view.Counts().Waiting+pr.view.Counts().Active > 0 {
		criteria.Impossible = pr.impossibleDrivers(pr.req.Context())
		pr.impossibleWhy = criteria.Impossible
	}
	return criteria
}

// longQueueThreshold is the number of queued and launched drivers above which pages share the leader's list of impossible drivers.
const longQueueThreshold = 1000

// impossibleCache caches the leader's list of the drivers that could never be launched.
type impossibleCache struct {
	// lock has capacity 1 and guards the fields below. It is held while the leader is asked, so that concurrent
	// requests share one call. Unlike with a mutex, a request can stop waiting for it when its visitor leaves.
	lock      chan struct{}
	reasons   map[string]string // by driver ID; replaced, never modified
	fetchedAt time.Time
}

// impossibleDrivers returns the drivers that could never be launched, with the reason for each. It uses the cache only
// for a stale read of a long queue. The caller must not modify the map.
func (pr *pageRequest) impossibleDrivers(ctx context.Context) map[string]string {
	if pr.view.Counts().Waiting+pr.view.Counts().Active <= longQueueThreshold || pr.consistency == dispatcher.Linearizable {
		reasons, _ := pr.source.Impossible(ctx, nil) // the overview must work without a leader
		return reasons
	}
	cache := &pr.impossible
	select {
	case cache.lock <- struct{}{}:
		defer func() { <-cache.lock }()
	case <-ctx.Done():
		return nil
	}
	if pr.cfg.Clock().Sub(cache.fetchedAt).Abs() >= reasonTTL {
		if fetched, _ := pr.source.Impossible(ctx, nil); ctx.Err() == nil {
			cache.reasons, cache.fetchedAt = fetched, pr.cfg.Clock()
		}
	}
	return cache.reasons
}
