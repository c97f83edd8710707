package sim

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// This file changes the cluster's members. A change whose call has failed may still take effect, so the world tracks
// every membership that the operator's calls can have led to. A cluster that ends up with any other one fails the
// simulation; see health.go.

// members maps the ID of each member to whether it has a vote.
type members map[string]bool

// allVoters returns the membership in which each of the hosts is a voter.
func allVoters(hosts []*Host) members {
	all := make(members)
	for _, h := range hosts {
		all[h.ID] = true
	}
	return all
}

// membersIn returns the membership that a node reports.
func membersIn(st raftstore.Status) members {
	all := make(members)
	for _, m := range st.Members {
		all[m.ID] = m.Voter
	}
	return all
}

// allowMembers replaces the memberships that AwaitHealthy accepts.
func (w *World) allowMembers(possible ...members) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.allowedMembers = possible
}

// possibleMembers returns the memberships that the operator's calls can have led to.
func (w *World) possibleMembers() []members {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.allowedMembers
}

// members returns the membership at the time when the cluster was last healthy.
func (w *World) members() members {
	w.mu.Lock()
	defer w.mu.Unlock()
	return membersIn(w.lastHealthy)
}

// nonVoters returns the hosts that had no vote when the cluster was last healthy.
func (w *World) nonVoters() []*Host {
	isVoter := w.members()
	return slices.DeleteFunc(w.Hosts(), func(h *Host) bool { return isVoter[h.ID] })
}

// Role is a host's part in the cluster.
type Role int

// The roles.
const (
	Removed Role = iota
	NonVoter
	Voter
)

// with returns a copy of m in which h has the given role.
func (m members) with(h *Host, role Role) members {
	after := maps.Clone(m)
	after[h.ID] = role == Voter
	if role == Removed {
		delete(after, h.ID)
	}
	return after
}

// changeMembers adds or removes a node, with a single attempt.
func changeMembers(inj Injection) {
	h, role := inj.pickChange()
	_ = inj.AssignRole(inj.Victim, h, role) // it may fail
}

// pickChange returns a member to remove, or starts a new host to add, so that three to five voters remain.
func (inj Injection) pickChange() (*Host, Role) {
	size := len(inj.Hosts())
	removable := inj.Hosts()
	if size-len(inj.nonVoters()) <= 3 {
		removable = inj.nonVoters()
	}
	if size >= 5 || (len(removable) > 0 && inj.RNG.OneIn(2)) {
		return Pick(inj.RNG, removable...), Removed
	}
	return inj.AddHost(), Pick(inj.RNG, Voter, NonVoter)
}

// AddHost starts a node that waits to be joined, and gives it a second to open.
func (w *World) AddHost() *Host {
	defer w.Sleep(time.Second)
	return w.addHost(nil)
}

// changeTimeout is the timeout of an operator's call that changes the members. The leader gives up after that long too.
const changeTimeout = 5 * time.Second

// AssignRole makes one attempt to give h a role, by a call to the node on via. Until the next AwaitHealthy, no other
// change of members may happen.
func (w *World) AssignRole(via, h *Host, role Role) (err error) {
	before := w.members()
	if role == Removed {
		h.withLock(func() { h.leaving = true })
		err = w.OperatorCall(via, "remove "+h.ID, changeTimeout, func(ctx context.Context, p *Process) error {
			return p.Store.Remove(ctx, h.ID)
		})
	} else {
		err = w.join(via, h, role)
		_, member := before[h.ID]
		h.withLock(func() { h.leaving = err != nil && !member }) // a new host that has failed to join may be retired
	}
	if err == nil {
		w.allowMembers(before.with(h, role))
	} else {
		w.allowMembers(before, before.with(h, role))
	}
	return err
}

// join makes one attempt to add h as a Voter or a NonVoter, by a call to the node on via.
func (w *World) join(via, h *Host, role Role) error {
	voter := role == Voter
	what := fmt.Sprintf("join %s (voter: %v)", h, voter)
	return w.OperatorCall(via, what, changeTimeout, func(ctx context.Context, p *Process) error {
		return p.Store.Join(ctx, h.Peer, voter)
	})
}

// failDiskDuringChange makes the leader's disk fail while it writes a change of members.
func failDiskDuringChange(inj Injection) {
	setFault := Pick(inj.RNG, setFull, setHung, setFlaky)
	ctx, cancel := inj.WithTimeout(10 * time.Second)
	var breaking sync.WaitGroup
	breaking.Go(func() {
		if leader := inj.AwaitEvent(ctx, "updating configuration", nil); leader != nil {
			inj.Logf("the disk of %s fails", leader)
			inj.SleepThenHeal(leader.breakDisk(setFault))
		}
	})
	changeMembers(inj)
	cancel()
	breaking.Wait()
}

// changeWhileDown adds two voters to a cluster of three while the victim is down. It then stops the other old members
// and restarts the victim, which has to find a majority with nodes that it has never heard of. In a larger cluster, it
// makes an ordinary change instead.
func changeWhileDown(inj Injection) {
	old := inj.Others(inj.Victim)
	if len(old) > 2 {
		changeMembers(inj)
		return
	}
	restart := inj.Stop(Kill, inj.Victim)
	for range 2 {
		inj.joinWithRetries(old[0], inj.addHost(nil))
	}
	inj.allowMembers(allVoters(inj.Hosts()))
	inj.CheckServing(healthyTimeout, inj.Others(inj.Victim)...)
	down := old
	if inj.RNG.OneIn(2) { // one of the others is there, but knows no more than the victim
		down = old[1:]
		replaceVictimDisk(Injection{World: inj.World, Victim: old[0], Duration: maxVoteAge})
		inj.AwaitEventOn(old[0], "admitted to the cluster", 5*time.Second)
	}
	defer inj.Stop(Pick(inj.RNG, Kill, PowerLoss), down...)()
	restart()
	inj.CheckServing(2*healthyTimeout, inj.Others(old...)...) // concurrent faults may be under way
}

// joinWithRetries adds h as a voter, and retries until that succeeds.
func (w *World) joinWithRetries(via, h *Host) {
	w.WaitFor(3*time.Minute, h.ID+" to join", func() error {
		w.Sleep(time.Second / 2)
		return w.join(via, h, Voter)
	})
}

// hasMajorityWithout reports whether the voters that are not among the hosts are a majority.
func (m members) hasMajorityWithout(hosts []*Host) bool {
	margin := 0 // the remaining voters minus those among the hosts
	for id, voter := range m {
		switch {
		case !voter:
		case slices.ContainsFunc(hosts, func(h *Host) bool { return h.ID == id }):
			margin--
		default:
			margin++
		}
	}
	return margin > 0
}
