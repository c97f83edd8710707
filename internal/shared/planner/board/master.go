package board

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/operator"
)

// How long an answer of the master is used before it is asked again, while plans are being made.
const (
	quotasKeptFor = 2 * time.Second
	agentsKeptFor = 5 * time.Second
	rolesKeptFor  = 10 * time.Second // if no role has a quota
	// A large or slow master is asked less often: for each agent, and as a multiple of the time that it took.
	keptPerAgent = 3 * time.Millisecond
	keptFactor   = 20
	mostKeptFor  = 30 * time.Second
)

// How long decisions wait for the master if it has not been asked lately, and for its first answer. That is worth a longer wait if
// the leader has inherited claims, because only the master knows the quotas under which they need room.
const (
	masterWait          = 500 * time.Millisecond
	firstMasterWait     = 2 * time.Second
	inheritedMasterWait = planner.OfferTTL
)

// master is what a leader has asked the Mesos master, for what offers don't show.
type master struct {
	latest       *planner.MasterState
	askedAt      time.Time
	pause        time.Duration // at least
	listedAt     time.Time     // when it was asked for the agents that are in use
	listedUntil  time.Time
	awaitedUntil time.Time
	answered     chan struct{} // nil unless a request is in flight
	failed       bool
	warned       bool
}

// isListed reports whether the agents are as the master has lately listed them. It must be called with mu held.
func (b *Board) isListed() bool {
	return b.LogTime().Before(b.master.listedUntil) && !b.master.listedAt.Before(b.connected)
}

// awaitMaster is askMaster, and waits briefly for the answer if the last one is old.
func (b *Board) awaitMaster(ctx context.Context) {
	b.askMaster()
	b.mu.Lock()
	answered, wait := b.master.answered, b.master.awaitedUntil.Sub(b.LogTime())
	b.mu.Unlock()
	if answered != nil && wait > 0 {
		select {
		case <-answered:
		case <-ctx.Done():
		case <-time.After(wait):
		}
	}
}

// LaunchDelay is awaitMaster for an application, whose session must not block. It returns for how long at most the member should
// put off its launches. The answer wakes it.
func (m *Member) LaunchDelay() time.Duration {
	if m == nil || !m.board.isDue() {
		return 0
	}
	b := m.board
	b.askMaster()
	b.mu.Lock()
	defer b.mu.Unlock()
	wait := b.master.awaitedUntil.Sub(b.LogTime())
	m.awaitsMaster = b.master.answered != nil && wait > 0
	if !m.awaitsMaster {
		return 0
	}
	return wait
}

// askMaster asks in the background if that is due.
func (b *Board) askMaster() {
	b.mu.Lock()
	defer b.mu.Unlock()
	m, withAgents := &b.master, b.plan != nil && b.plan.WantsAgents
	keptFor := rolesKeptFor
	switch {
	case withAgents && !b.isListed() && !m.failed:
		keptFor = 0
	case m.latest.HasQuotas():
		keptFor = quotasKeptFor
	case withAgents:
		keptFor = agentsKeptFor
	}
	now := b.LogTime()
	age := now.Sub(m.askedAt)
	if b.Master == nil || b.connected.IsZero() && !isConnected(b.State.View()) || m.answered != nil || age < max(keptFor, m.pause) {
		return
	}
	switch {
	case m.latest == nil && b.plan != nil && b.plan.HasPendingFirstExecutors():
		m.awaitedUntil = now.Add(inheritedMasterWait)
	case m.latest == nil:
		m.awaitedUntil = now.Add(firstMasterWait)
	case age > 2*rolesKeptFor:
		m.awaitedUntil = now.Add(masterWait)
	}
	answered, before := make(chan struct{}), b.holdings(b.State.View())
	m.askedAt, m.answered = now, answered
	if b.connected.IsZero() {
		b.connected = now
	}
	b.asking.Go(func() {
		defer close(answered)
		b.hear(b.running, &before, withAgents, answered)
	})
}

// hear asks the master, and records its answer.
func (b *Board) hear(ctx context.Context, before *planner.Snapshot, withAgents bool, request chan struct{}) {
	client, a := b.Master(), planner.MasterResponse{Before: before}
	var err, unlisted error
	if a.Roles, err = client.Roles(ctx); errors.Is(err, operator.ErrNotFound) {
		err = nil
	}
	cutsOffers := func(r operator.Role) bool { return r.Name == b.Role && len(r.Limit) > 0 || len(r.Guarantee) > 0 }
	if withAgents || slices.ContainsFunc(a.Roles, cutsOffers) {
		a.Agents, unlisted = client.Agents(ctx) // a list without the lost agents is enough
		a.Partial = unlisted != nil
	}
	after := *before
	after.View = b.State.View()
	a.After = &after
	a.Between, _, _ = b.State.Feed().Since(before.View.NextChange(), 0)
	heard := planner.NewMasterState(b.Role, a)

	b.mu.Lock()
	defer b.mu.Unlock()
	m, now := &b.master, b.LogTime()
	if m.answered != request { // another term has begun
		return
	}
	for _, member := range b.members {
		if member.awaitsMaster {
			member.awaitsMaster = false
			member.wake()
		}
	}
	m.answered, m.failed = nil, withAgents && len(a.Agents) == 0
	m.pause = min(max(keptPerAgent*time.Duration(len(a.Agents)), keptFactor*now.Sub(m.askedAt)), mostKeptFor)
	if err == nil || m.latest == nil {
		m.latest = heard
	}
	if len(a.Agents) > 0 {
		s := b.holdings(b.view())
		s.App = nil // roles don't matter here
		m.listedAt, m.listedUntil = m.askedAt, now.Add(3*max(agentsKeptFor, m.pause))
		b.agents.ObserveMaster(heard, &s, m.listedUntil)
		b.stale = b.stale || withAgents
		b.signal()
	} else {
		err = errors.Join(err, unlisted)
	}
	if err != nil && ctx.Err() == nil && !m.warned {
		m.warned = true
		b.Logger.Warn("cannot read the roles or the agents from mesos; planning from offers alone, which don't show quotas", "error", err)
	}
}

// FetchIdleCluster asks the master what the cluster would have if all work ended, and reports whether it has listed any agents.
// It needs Config.Master, and has no effect on plans.
func (b *Board) FetchIdleCluster(ctx context.Context) (idle *planner.IdleCluster, listed bool) {
	client := b.Master()
	roles, _ := client.Roles(ctx) // hear warns if they cannot be read
	agents, err := client.Agents(ctx)
	b.mu.Lock()
	s := b.snapshot()
	b.mu.Unlock()
	return planner.NewIdleCluster(s, planner.MasterResponse{Roles: roles, Agents: agents, Partial: err != nil}), len(agents) > 0
}
