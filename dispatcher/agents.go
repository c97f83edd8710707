package dispatcher

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/board"
	"github.com/ha-dispatcher/ha-dispatcher/internal/state/claim"
)

const (
	// refreshEvery is the minimum time between two requests for offers on behalf of dry runs.
	refreshEvery = time.Second
	// refreshLimit is how long a dry run waits for those offers. A full cluster sends none.
	refreshLimit = askLimit / 2
)

// freshOffers lets dry runs wait for new offers. It is safe for concurrent use.
type freshOffers struct {
	wanted atomic.Bool

	mu      sync.Mutex
	askedAt time.Time     // when they were last wanted
	arrived chan struct{} // closed by the next offers; nil unless they were asked for
}

// refreshOffers asks Mesos for new offers and waits briefly for them, because an idle leader gets none.
func (l *Leader) refreshOffers(ctx context.Context) {
	if !l.engine.Status().Subscribed {
		return
	}
	arrived := l.fresh.ask(l.svc.cfg.Clock())
	if arrived == nil {
		return
	}
	l.engine.Wake()
	select {
	case <-arrived:
	case <-ctx.Done():
	case <-time.After(refreshLimit):
	}
}

// ask returns a channel that the next offers close, or nil if offers have been asked for and received
// just now.
func (a *freshOffers) ask(now time.Time) <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	if now.Sub(a.askedAt).Abs() >= refreshEvery {
		a.askedAt = now
		a.wanted.Store(true)
		if a.arrived == nil {
			a.arrived = make(chan struct{})
		}
	}
	return a.arrived
}

func (a *freshOffers) received() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.arrived != nil {
		close(a.arrived)
		a.arrived = nil
	}
}

// newBoard returns the board on which the leader plans.
func (l *Leader) newBoard() *board.Board {
	cfg, rules := &l.svc.cfg, board.DefaultRules()
	rules.Role = cmp.Or(cfg.Role, rules.Role)
	rules.HoldAfter, rules.HoldFor = cfg.HoldAfter, cfg.HoldFor
	return board.New(board.Config{
		Rules: rules, State: l.svc.state, Clock: cfg.Clock, LogTime: cfg.LogTime, Logger: l.logger,
		Driver: l.needs.forPlanner, UnreconciledSeq: l.unreconciled.Load, Master: cfg.Master,
		OnClaimsChanged: func() {
			l.claimsChanged.Store(true)
			l.engine.Wake()
		},
	})
}

// Turns returns the queued drivers whose turn it is under a limit, by id, with the room that each needs there.
// It is safe for concurrent use.
func (l *Leader) Turns() map[string]fsm.Usage {
	sizes := make(map[string]fsm.Usage)
	v := l.svc.state.View()
	limited := func(a fsm.Account) bool { return v.QuotaOf(a) != nil }
	for _, c := range l.board.Claims() {
		if d, found := v.Driver(c.Driver); found && c.Stage == planner.StageQueued && slices.ContainsFunc(d.Accounts(), limited) {
			sizes[c.Driver] = c.Usage
		}
	}
	return sizes
}

// Claims returns the claims that drivers and hosted applications share. Pass it to host.Config.Claims.
func (l *Leader) Claims() SharedClaims { return claim.HandleOf(l.board) }

// SharedClaims is an opaque reference to a leader's claims.
type SharedClaims = claim.Handle
