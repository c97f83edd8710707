package dispatcher

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// minRefreshInterval is the minimum time between two requests for offers on behalf of dry runs.
	minRefreshInterval = time.Second
	// refreshTimeout is how long a dry run waits for those offers. A full cluster sends none.
	refreshTimeout = askTimeout / 2
)

// offerRefresher lets dry runs wait for new offers. A dry run sets requested and wakes the engine.
// driverPolicy.planIfNeeded then revives offers, and calls notifyOffers when some arrive. It is safe for concurrent
// use.
type offerRefresher struct {
	requested atomic.Bool // cleared by driverPolicy.planIfNeeded

	mu          sync.Mutex    // protects the fields below
	requestedAt time.Time     // when requested was last set
	arrived     chan struct{} // closed by the next offers; nil unless a request is waiting for them
}

// refreshOffers asks Mesos for new offers and waits briefly for them, because an idle leader gets none.
func (l *Leader) refreshOffers(ctx context.Context) {
	if !l.engine.Status().Subscribed {
		return
	}
	arrived := l.refresher.requestOffers(l.svc.cfg.Clock())
	if arrived == nil {
		return
	}
	l.engine.Wake()
	select {
	case <-arrived:
	case <-ctx.Done():
	case <-time.After(refreshTimeout):
	}
}

// requestOffers asks for new offers, at most once per minRefreshInterval, and returns a channel that is closed when they
// arrive. It returns nil if the offers for the latest request are still that recent.
func (r *offerRefresher) requestOffers(now time.Time) <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now.Sub(r.requestedAt).Abs() >= minRefreshInterval {
		r.requestedAt = now
		r.requested.Store(true)
		if r.arrived == nil {
			r.arrived = make(chan struct{})
		}
	}
	return r.arrived
}

// notifyOffers releases the dry runs that wait for offers.
func (r *offerRefresher) notifyOffers() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.arrived != nil {
		close(r.arrived)
		r.arrived = nil
	}
}
