package sim

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// This file decides when the cluster is healthy, which it must be between two rounds of faults.

// healthyTimeout is how long a cluster without faults may take to become healthy.
const healthyTimeout = time.Minute

// AwaitHealthy waits until all members are healthy and agree on the membership. It then retires the hosts that are not
// members, and makes this state the baseline for the checks of the next round.
func (w *World) AwaitHealthy() {
	status := w.awaitAgreement()
	if len(w.possibleMembers()) > 1 && !w.Failed() {
		// A change whose outcome is unknown may still arrive, or wait at the leader, and rightly be carried out.
		w.Net.DropAbandoned()
		w.Sleep(changeTimeout)
		status = w.awaitAgreement()
	}
	if w.Failed() {
		return
	}
	current := membersIn(status)
	for _, h := range w.Hosts() {
		if _, member := current[h.ID]; !member {
			h.retire()
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	// The checks in elections.go depend on the wording of raft's log messages. Make sure that they still see elections.
	if w.elections.leaders[status.Term] == nil {
		w.Failf("the simulation has missed the election of term %d; have raft's messages changed?", status.Term)
	}
	w.lastHealthy = status
	w.allowedMembers = []members{current}
	for _, h := range w.hosts {
		h.intact = true
		h.leaving, h.damaged = false, false
	}
}

// awaitAgreement waits until checkAgreement succeeds, and returns the leader's status.
func (w *World) awaitAgreement() (status raftstore.Status) {
	w.WaitFor(healthyTimeout, "the cluster to settle", func() (err error) {
		status, err = w.checkAgreement()
		return err
	})
	return status
}

// checkAgreement returns the leader's status, and an error that says why the cluster is not healthy yet, if it is not.
func (w *World) checkAgreement() (st raftstore.Status, err error) {
	leader := w.Leader()
	if leader == nil {
		return st, errors.New("there is no leader")
	}
	st = leader.Store.Status()
	leaderMembers := membersIn(st)
	allowed := w.possibleMembers()
	if !slices.ContainsFunc(allowed, func(m members) bool { return maps.Equal(m, leaderMembers) }) {
		return st, fmt.Errorf("the leader %s has the members %v, want one of %v", st.NodeID, leaderMembers, allowed)
	}
	if w.Net.Stalled() {
		return st, errors.New("a connection is stalled")
	}
	if !st.Ready {
		return st, fmt.Errorf("the leader %s is not ready", st.NodeID)
	}
	for _, h := range w.Hosts() {
		if _, member := leaderMembers[h.ID]; member {
			err = errors.Join(err, h.checkAgreement(st))
		}
	}
	return st, err
}

// checkAgreement returns an error unless the node on h has the leader's members and term, and reports all members as
// healthy.
func (h *Host) checkAgreement(leader raftstore.Status) error {
	p := h.Process()
	if p == nil {
		return fmt.Errorf("%s is down", h)
	}
	st := p.Store.Status()
	if got, want := membersIn(st), membersIn(leader); !maps.Equal(got, want) {
		return fmt.Errorf("%s has the members %v, but the leader %s has %v", h, got, leader.NodeID, want)
	}
	if st.Waiting != "" || st.Term != leader.Term {
		return fmt.Errorf("%s is in term %d and waits: %q", h, st.Term, st.Waiting)
	}
	for _, m := range st.Members {
		if !m.Healthy || m.Differs {
			return fmt.Errorf("%s reports %s as unhealthy: %s", h, m.ID, m.Problem)
		}
	}
	return nil
}
