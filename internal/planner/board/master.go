package board

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
)

// This file polls the Mesos master for what offers don't show: the quotas of roles, and the agents that are full or
// whose offers a quota cuts down. The roles are read with every request, and the agents only if a quota applies or the
// latest plan wants them. Requests are made only while plans are, one at a time, on a goroutine of their own. All times
// are in log time.

// How long a response of the master is used before the next request.
const (
	quotasTTL = 2 * time.Second  // if Mesos limits any role
	agentsTTL = 5 * time.Second  // otherwise, if the plan wants the agents
	rolesTTL  = 10 * time.Second // otherwise
)

// A large or slow master is asked less often. The time between two requests is at least pausePerAgent for each listed
// agent, and pauseFactor times the duration of the last request, up to maxPause. For example, 2,000 agents make it 6 s,
// and so does a response that takes 300 ms.
const (
	pausePerAgent = 3 * time.Millisecond
	pauseFactor   = 20
	maxPause      = 30 * time.Second
)

// How long launches wait for a request that is in flight. Normally they don't, and use the previous response.
const (
	// masterWaitTimeout applies if the previous request is more than twice rolesTTL old.
	masterWaitTimeout = 500 * time.Millisecond
	// firstMasterTimeout applies to the first request of a leadership.
	firstMasterTimeout = 2 * time.Second
	// inheritedMasterTimeout replaces firstMasterTimeout if the leader has inherited launched drivers that lack their
	// first executor. Only the master knows the quotas under which those executors need room.
	inheritedMasterTimeout = planner.OfferTTL
)

// masterPoll is the state of a leader's requests to the Mesos master. Board.mu guards it.
type masterPoll struct {
	latest      *planner.MasterState // nil until the first request has ended
	requestedAt time.Time            // when the latest request was sent
	minPause    time.Duration        // the minimum time from requestedAt to the next request
	listedAt    time.Time            // when the request for the latest list of agents was sent
	listedUntil time.Time            // when that list expires
	waitUntil   time.Time            // how long launches wait for the request that is in flight
	inFlight    chan struct{}        // closed when that request has ended; nil if there is none
	wanted      bool                 // WantAgents was called after the latest request
	listFailed  bool                 // the plan wanted the agents, and the latest request has brought no list
	warned      bool                 // a failure has been logged in this leadership
}

// isListed reports whether the master's list of agents is current: it has not expired, and was requested after the
// leader connected. It must be called with mu held.
func (b *Board) isListed() bool {
	return b.LogTime().Before(b.master.listedUntil) && !b.master.listedAt.Before(b.connectedSince)
}

// awaitMaster starts a request to the master if one is due, and waits for its response until masterPoll.waitUntil.
func (b *Board) awaitMaster(ctx context.Context) {
	b.pollMaster()
	b.mu.Lock()
	inFlight, wait := b.master.inFlight, b.master.waitUntil.Sub(b.LogTime())
	b.mu.Unlock()
	if inFlight != nil && wait > 0 {
		select {
		case <-inFlight:
		case <-ctx.Done():
		case <-time.After(wait):
		}
	}
}

// LaunchDelay is awaitMaster for an application, whose session must not block. It returns for how long at most the
// member should put off its launches, or 0. The master's response wakes the member earlier.
func (m *Member) LaunchDelay() time.Duration {
	if m == nil || !m.board.isPlanDue() {
		return 0
	}
	b := m.board
	b.pollMaster()
	b.mu.Lock()
	defer b.mu.Unlock()
	wait := b.master.waitUntil.Sub(b.LogTime())
	m.awaitsMaster = b.master.inFlight != nil && wait > 0
	if !m.awaitsMaster {
		return 0
	}
	return wait
}

// WantAgents makes the next request to the master ask for its list of agents.
func (b *Board) WantAgents() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.master.wanted = true
	b.signal()
}

// pollMaster starts a request to the master in the background, if one is due and none is in flight.
func (b *Board) pollMaster() {
	b.mu.Lock()
	defer b.mu.Unlock()
	poll := &b.master
	withAgents := poll.wanted || (b.plan != nil && b.plan.WantsAgents)
	ttl := rolesTTL
	switch {
	case withAgents && !b.isListed() && !poll.listFailed:
		ttl = 0
	case poll.latest.HasQuotas():
		ttl = quotasTTL
	case withAgents:
		ttl = agentsTTL
	}
	now := b.LogTime()
	age := now.Sub(poll.requestedAt)
	if b.Master == nil || poll.inFlight != nil || age < max(ttl, poll.minPause) {
		return
	}
	if b.connectedSince.IsZero() && !isConnected(b.State.View()) {
		return
	}
	switch {
	case poll.latest == nil && b.plan != nil && b.plan.HasPendingFirstExecutors():
		poll.waitUntil = now.Add(inheritedMasterTimeout)
	case poll.latest == nil:
		poll.waitUntil = now.Add(firstMasterTimeout)
	case age > 2*rolesTTL:
		poll.waitUntil = now.Add(masterWaitTimeout)
	}
	done := make(chan struct{})
	before := b.withMembers(b.baseSnapshot(b.State.View()))
	poll.requestedAt, poll.inFlight = now, done
	poll.wanted = false
	b.setConnected(true, now) // isListed counts only a list that was requested no earlier than connectedSince
	b.masterRequests.Go(func() {
		defer close(done)
		b.recordMaster(b.runCtx, done, withAgents, b.fetchMaster(b.runCtx, &before, withAgents))
	})
}

// masterResult is the result of one request to the master.
type masterResult struct {
	planner.MasterResponse
	state               *planner.MasterState
	rolesErr, agentsErr error
}

// fetchMaster makes one request to the master. before is a snapshot from before the request. It must be called without mu.
func (b *Board) fetchMaster(ctx context.Context, before *planner.Snapshot, withAgents bool) masterResult {
	client := b.Master()
	resp := planner.MasterResponse{Before: before}
	var rolesErr, agentsErr error
	if resp.Roles, rolesErr = client.Roles(ctx); errors.Is(rolesErr, mesosapi.ErrNotFound) {
		rolesErr = nil
	}
	cutsOffers := func(r mesosapi.Role) bool { return (r.Name == b.Role && len(r.Limit) > 0) || len(r.Guarantee) > 0 }
	if withAgents || slices.ContainsFunc(resp.Roles, cutsOffers) {
		resp.Agents, agentsErr = client.Agents(ctx) // an error may come with a partial list, which is enough
		resp.Partial, resp.Listed = agentsErr != nil, agentsErr == nil || len(resp.Agents) > 0
	}
	// The response shows some moment between the two snapshots. Both are needed to tell our work from other
	// frameworks'.
	after := *before
	after.View = b.State.View()
	resp.After = &after
	resp.Changes, _, _ = b.State.Feed().Since(before.View.NextChange(), 0)
	return masterResult{resp, planner.NewMasterState(b.Role, resp), rolesErr, agentsErr}
}

// recordMaster ends a request, which is identified by its value of masterPoll.inFlight, and records its result. It takes mu.
func (b *Board) recordMaster(ctx context.Context, request chan struct{}, withAgents bool, r masterResult) {
	b.mu.Lock()
	defer b.mu.Unlock()
	poll, now := &b.master, b.LogTime()
	if poll.inFlight != request { // another term has begun
		return
	}
	for _, member := range b.members {
		if member.awaitsMaster {
			member.awaitsMaster = false
			member.wake()
		}
	}
	poll.inFlight = nil
	poll.listFailed = withAgents && !r.Listed
	forSize, forLatency := pausePerAgent*time.Duration(len(r.Agents)), pauseFactor*now.Sub(poll.requestedAt)
	poll.minPause = min(max(forSize, forLatency), maxPause)
	err := r.rolesErr
	if err == nil || poll.latest == nil {
		poll.latest = r.state
	}
	if r.Listed {
		// The list counts for three polling intervals, so that it does not expire while the next one is on its way.
		poll.listedAt, poll.listedUntil = poll.requestedAt, now.Add(3*max(agentsTTL, poll.minPause))
		b.agents.ObserveMaster(r.state, new(b.baseSnapshot(b.syncedView())), poll.listedUntil)
		b.stale = b.stale || withAgents
		b.signal()
	} else {
		err = errors.Join(err, r.agentsErr)
	}
	if err != nil && ctx.Err() == nil && !poll.warned {
		poll.warned = true
		b.Logger.Warn("cannot read the roles or the agents from mesos; planning from offers alone, which don't show quotas", "error", err)
	}
}

// FetchIdleCluster asks the master what the cluster would have if all work ended, and reports whether the master has
// listed any agents. It needs Config.Master, blocks until the master has responded, and has no effect on plans.
func (b *Board) FetchIdleCluster(ctx context.Context) (idle *planner.IdleCluster, listed bool) {
	client := b.Master()
	roles, _ := client.Roles(ctx) // recordMaster warns if they cannot be read
	agents, err := client.Agents(ctx)
	b.mu.Lock()
	s := b.snapshot()
	b.mu.Unlock()
	return planner.NewIdleCluster(s, planner.MasterResponse{Roles: roles, Agents: agents, Partial: err != nil}), len(agents) > 0
}
