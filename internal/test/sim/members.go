package sim

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// members says for each member's id whether it has a vote.
type members map[string]bool

func voters(hosts []*Host) members {
	all := make(members)
	for _, h := range hosts {
		all[h.ID] = true
	}
	return all
}

func membersIn(st raftstore.Status) members {
	all := make(members)
	for _, m := range st.Members {
		all[m.ID] = m.Voter
	}
	return all
}

func (w *World) allow(outcomes ...members) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.allowed = outcomes
}

// outcomes returns the memberships that the operator's calls can have led to.
func (w *World) outcomes() []members {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.allowed
}

// members returns the members at the time when the cluster last settled.
func (w *World) members() members {
	w.mu.Lock()
	defer w.mu.Unlock()
	return membersIn(w.sound)
}

func (w *World) nonVoters() []*Host {
	known := w.members()
	return slices.DeleteFunc(w.Hosts(), func(h *Host) bool { return known[h.ID] })
}

// Role is what a host is to the cluster.
type Role int

// The roles.
const (
	Removed Role = iota
	NonVoter
	Voter
)

// with returns the members after a host has got a role.
func (m members) with(h *Host, role Role) members {
	after := maps.Clone(m)
	after[h.ID] = role == Voter
	if role == Removed {
		delete(after, h.ID)
	}
	return after
}

// changeMembers adds or removes a node, with a single attempt.
func changeMembers(s Injection) {
	h, role := s.pickChange()
	_ = s.AssignRole(s.Victim, h, role) // it may fail
}

// pickChange returns a member to remove or a new host to add, so that three to five voters remain.
func (s Injection) pickChange() (*Host, Role) {
	size := len(s.Hosts())
	removable := s.Hosts()
	if size-len(s.nonVoters()) <= 3 {
		removable = s.nonVoters()
	}
	if size >= 5 || (len(removable) > 0 && s.RNG.OneIn(2)) {
		return Pick(s.RNG, removable...), Removed
	}
	return s.AddHost(), Pick(s.RNG, Voter, NonVoter)
}

// AddHost starts a node that waits to be joined.
func (w *World) AddHost() *Host {
	defer w.Sleep(time.Second)
	return w.addHost(nil)
}

// changeLimit is the timeout of an operator's call that changes the members. The leader gives up after that long too.
const changeLimit = 5 * time.Second

// AssignRole makes one attempt to give a host a role. Only that change may happen until the cluster has settled again.
func (w *World) AssignRole(through, h *Host, role Role) (err error) {
	before := w.members()
	if role == Removed {
		h.locked(func() { h.leaving = true })
		err = w.OperatorCall(through, "remove "+h.ID, changeLimit, func(ctx context.Context, p *Process) error {
			return p.Store.Remove(ctx, h.ID)
		})
	} else {
		err = w.join(through, h, role == Voter)
		_, member := before[h.ID]
		h.locked(func() { h.leaving = err != nil && !member })
	}
	if err == nil {
		w.allow(before.with(h, role))
	} else {
		w.allow(before, before.with(h, role))
	}
	return err
}

func (w *World) join(through, h *Host, voter bool) error {
	what := fmt.Sprintf("join %s (voter: %v)", h, voter)
	return w.OperatorCall(through, what, changeLimit, func(ctx context.Context, p *Process) error {
		return p.Store.Join(ctx, h.Peer, voter)
	})
}

// Demote has a node of a sound cluster give up its vote.
func (w *World) Demote(h *Host) {
	if err := w.AssignRole(h, h, NonVoter); err != nil {
		w.Failf("%s cannot give up its vote: %v", h, err)
	}
}

// failedChange makes the leader's disk fail while it writes a change of members.
func failedChange(s Injection) {
	how := Pick(s.RNG, full, hung, flaky)
	ctx, cancel := s.WithTimeout(10 * time.Second)
	var breaking sync.WaitGroup
	breaking.Go(func() {
		if leader := s.AwaitEvent(ctx, "updating configuration", nil); leader != nil {
			s.Logf("the disk of %s fails", leader)
			s.SleepThenHeal(leader.breakDisk(how))
		}
	})
	changeMembers(s)
	cancel()
	breaking.Wait()
}

// missedChange adds two voters while a node is down. When that returns, it is left with those whom it does not know.
func missedChange(s Injection) {
	old := s.Others(s.Victim)
	if len(old) > 2 {
		changeMembers(s)
		return
	}
	restart := s.Stop(Kill, s.Victim)
	for range 2 {
		s.joinInTheEnd(old[0], s.addHost(nil))
	}
	s.allow(voters(s.Hosts()))
	s.CheckServing(settleLimit, s.Others(s.Victim)...)
	down := old
	if s.RNG.OneIn(2) { // one of the others is there, but knows no more than the victim
		down = old[1:]
		newDisk(Injection{World: s.World, Victim: old[0], Duration: maxVoteAge})
		s.AwaitEventOn(old[0], "admitted to the cluster", 5*time.Second)
	}
	defer s.Stop(Pick(s.RNG, Kill, PowerLoss), down...)()
	restart()
	s.CheckServing(2*settleLimit, s.Others(old...)...) // accidents may be under way
}

// joinInTheEnd adds a voter, however many attempts that takes.
func (w *World) joinInTheEnd(through, h *Host) {
	w.WaitFor(3*time.Minute, h.ID+" to join", func() error {
		w.Sleep(time.Second / 2)
		return w.join(through, h, true)
	})
}

// settleLimit is how long a cluster without faults may take to become entirely sound.
const settleLimit = time.Minute

// AwaitHealthy waits until all members are healthy and agree on who they are. It retires the hosts that are not among them.
func (w *World) AwaitHealthy() {
	sound := w.awaitAgreement()
	if len(w.outcomes()) > 1 && !w.Failed() {
		// A change whose outcome is unknown may still arrive, or wait at the leader, and rightly be carried out.
		w.Net.DropAbandoned()
		w.Sleep(changeLimit)
		sound = w.awaitAgreement()
	}
	if w.Failed() {
		return
	}
	now := membersIn(sound)
	for _, h := range w.Hosts() {
		if _, member := now[h.ID]; !member {
			h.retire()
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.elections.leaders[sound.Term] == nil {
		w.Failf("the simulation has missed the election of term %d; have raft's messages changed?", sound.Term)
	}
	w.sound, w.allowed = sound, []members{now}
	for _, h := range w.hosts {
		h.intact = true
		h.leaving, h.damaged = false, false
	}
}

// awaitAgreement returns the leader's status once the cluster has settled.
func (w *World) awaitAgreement() (sound raftstore.Status) {
	w.WaitFor(settleLimit, "the cluster to settle", func() (err error) {
		sound, err = w.agreement()
		return err
	})
	return sound
}

// agreement returns the leader's status, or why the cluster has not settled.
func (w *World) agreement() (st raftstore.Status, err error) {
	leader := w.Leader()
	if leader == nil {
		return st, errors.New("there is no leader")
	}
	st = leader.Store.Status()
	want := membersIn(st)
	allowed := w.outcomes()
	if !slices.ContainsFunc(allowed, func(m members) bool { return maps.Equal(m, want) }) {
		return st, fmt.Errorf("the leader %s has the members %v, want one of %v", st.NodeID, want, allowed)
	}
	if w.Net.Stalled() {
		return st, errors.New("a connection is stalled")
	}
	if !st.Ready {
		return st, fmt.Errorf("the leader %s is not ready", st.NodeID)
	}
	for _, h := range w.Hosts() {
		if _, member := want[h.ID]; member {
			err = errors.Join(err, h.agreesWith(st))
		}
	}
	return st, err
}

func (h *Host) agreesWith(leader raftstore.Status) error {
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

// haveMajorityWithout reports whether most of the voters are not among these hosts.
func (m members) haveMajorityWithout(hosts []*Host) bool {
	lead := 0
	for id, voter := range m {
		switch {
		case !voter:
		case slices.ContainsFunc(hosts, func(h *Host) bool { return h.ID == id }):
			lead--
		default:
			lead++
		}
	}
	return lead > 0
}
