package raftstore

import (
	"cmp"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// reporter collects the problems and warnings for Status.
type reporter struct {
	*Store
	leaderLost atomic.Pointer[time.Time] // nil while a leader is known
	setAside   atomic.Pointer[string]    // the warning about data that a repair has kept, or nil
	raftLacks  []string                  // see checkRaft
}

// Member is a member of the cluster as this node sees it.
type Member struct {
	ID    string
	Addr  string
	Voter bool
	// Healthy means that it answered within the last seconds, is admitted, keeps up
	// and can write its log and its snapshots. This node is not healthy either once it has
	// been without a leader for five seconds.
	Healthy bool
	// LastContact is when it last answered this node; zero if never.
	LastContact time.Time
	// ClockAhead is how far its wall clock is ahead of this node's, to within the time of a
	// call; 0 if unknown.
	ClockAhead time.Duration
	// Version is its last reported Config.Version, or 0.
	Version uint32
	// Problem describes what is wrong, if anything.
	Problem string
	// Differs means that its state was found to differ; see Store.Verify. It may be Healthy all the same, because
	// it still stores the log and votes.
	Differs bool
	// IneligibleReason is why it could not take over as the leader, although it is Healthy: its process has yet to apply what
	// is committed, or Config.Fit or a duty objects. For a non-voter, only the log counts. A health check should call
	// Store.CheckMembers, and then fail on this.
	CannotLead string
	// Warning describes what needs attention, but should fail no health check.
	Warning string
}

func (m *Member) warn(text string) {
	m.Warning = strings.TrimPrefix(m.Warning+"; also, "+text, "; also, ")
}

// Role is a node's role in the current term.
type Role string

// The roles. A non-voter is always a follower.
const (
	Follower  Role = "follower"
	Candidate Role = "candidate"
	Leader    Role = "leader"
	Stopped   Role = "stopped"
)

// Status is one node's view of itself and the cluster. Nothing in it was
// confirmed by other nodes.
type Status struct {
	NodeID      string
	Role        Role
	Ready       bool   // leading, and everything acknowledged earlier is applied here
	Term        uint64 // current term
	Commit      uint64 // highest index known to be committed
	Applied     uint64 // highest index applied to the machine
	LastIndex   uint64 // highest index in the local log
	SnapshotAt  uint64 // index of the newest snapshot
	Restores    uint64 // snapshots installed since start
	LeaderID    string // "" if unknown
	LeaderAddr  string
	LastContact time.Time // with the leader; zero if this node leads or has never heard from one
	Members     []Member
	// Cluster is the cluster's id. It is empty if the node belongs to no cluster, or
	// to one that an earlier release founded and that has no id yet.
	Cluster string
	// Predecessors are the ids of the clusters that this one was recovered from, except those that have kept serving.
	Predecessors []string
	// Originals are the ids of those that have kept serving. This cluster is only a copy of them.
	Originals []string
	// Waiting is why the node is not admitted to a cluster, or has yet to receive its log. Otherwise, it is empty.
	Waiting string
	// MinVersion is the command version that all members support: commands up to
	// this version may be written. It starts at 1 and never decreases, unless a member runs
	// a release from before clusters had ids: a node that has not heard from it yet reports 1.
	MinVersion uint32
	// DataFormat is the cluster's data format, 1 or 2; see Config.DataFormat. Only a Replicated can have 2.
	DataFormat uint32
	// DataFormatWaiting is what a switch to format 2 is waiting for: first for all members to ask for it, and then for each to
	// take a snapshot. It is empty if no member asks for a switch, or if the switch is complete.
	DataFormatWaiting string
}

// Status describes this node and what it knows about the others.
func (s *Store) Status() Status {
	leader := s.node.ReportedLeader()
	ep, _, _ := s.node.Leadership.Watch()
	st := Status{
		NodeID: s.cfg.NodeID, Role: s.reporter.role(), Ready: ep != nil,
		Term: s.node.Raft.CurrentTerm(), Commit: s.node.Raft.CommitIndex(), Applied: s.applier.applied.get(),
		LastIndex: s.node.Position().Index, SnapshotAt: s.storage.Snapshots.LatestIndex(), Restores: s.applier.restored.Load(),
		LeaderID: leader.ID, LeaderAddr: leader.Addr,
	}
	s.applier.metadata.Load().ToExternalIndexes(&st.Commit, &st.Applied, &st.LastIndex, &st.SnapshotAt)
	if st.Role != Leader {
		st.LastContact = s.node.Raft.LastContact()
	}
	st.MinVersion = s.membership.MinVersion()
	st.DataFormat = s.versions.dataFormat()
	st.DataFormatWaiting = s.converter.formatWaiting(st.DataFormat)
	st.Cluster = s.storage.Dir.Info().Cluster
	for _, r := range s.membership.Recoveries() {
		switch {
		case r.OldCluster == st.Cluster:
		case r.Void:
			st.Originals = append(st.Originals, r.OldCluster)
		default:
			st.Predecessors = append(st.Predecessors, r.OldCluster)
		}
	}
	if err := s.membership.CheckAdmitted(); err != nil {
		st.Waiting = err.Error()
	} else if s.membership.Replaying() { // its list of members is from the past
		st.Waiting = "it was admitted to the cluster, and is catching up"
	}
	for _, srv := range s.node.Servers() {
		m := s.reporter.member(srv)
		if finding := s.verifier.findings.of(m.ID); finding != "" {
			m.Differs, m.Problem = true, strings.TrimPrefix(m.Problem+"; "+finding, "; ")
		}
		st.Members = append(st.Members, m)
	}
	s.checker.excuseOutage(st.Members)
	s.reporter.warnOfSettings(st.Members)
	return st
}

func (rp *reporter) member(srv raft.Server) Member {
	m := Member{ID: string(srv.ID), Addr: string(srv.Address), Voter: srv.Suffrage == raft.Voter}
	if m.ID == rp.cfg.NodeID {
		m.LastContact, m.Version = time.Now(), rp.cfg.Version
		m.Problem = cmp.Or(rp.problem(), rp.leaderless())
		if err := rp.membership.CheckAdmitted(); err != nil {
			m.Problem = err.Error()
		}
		m.Healthy, m.Warning = m.Problem == "", rp.warning()
		if m.Healthy {
			m.CannotLead = rp.checker.cannotLead()
		}
		if why := rp.election.Problem(); why != "" { // the node stays healthy, because the cause may be on another
			m.Problem = strings.TrimPrefix(m.Problem+"; "+why, "; ")
		}
		if !m.Voter && rp.membership.ShouldVote(m.ID) {
			m.Problem = cmp.Or(m.Problem, liveness.ProblemJoining)
		}
		return m
	}
	st, ok := rp.liveness.Member(m.ID)
	if !ok {
		return m
	}
	m.LastContact, m.Version = st.LastContact, st.Hello.Version
	m.ClockAhead = st.ClockAhead(rp.cfg.Clock())
	m.Warning = st.Warning
	m.Healthy, m.Problem = st.Health(raftnode.Peer{ID: rp.node.ID, Addr: rp.node.AddrOf(rp.node.ID)}, !m.Voter &&
		rp.membership.ShouldVote(m.ID))
	if err := rp.membership.CheckFormatOf(m.ID); err != nil {
		m.Healthy, m.Problem = false, err.Error()
	}
	if m.Healthy {
		m.CannotLead = st.IneligibleReason()
	}
	return m
}

// MinVersion returns Status().MinVersion at a fraction of the cost.
func (s *Store) MinVersion() uint32 { return s.membership.MinVersion() }

// LeaderID returns Status().LeaderID at a fraction of the cost.
func (s *Store) LeaderID() string { return s.node.ReportedLeader().ID }

// problem returns why this node can't write its log, commit or apply what it has written, or
// take a snapshot, or "".
func (rp *reporter) problem() string {
	if st := rp.leader.stall.Load(); st != nil {
		return fmt.Sprintf("it is the leader, but has committed nothing since %s: %s", timeOfDay(st.since), st.why)
	}
	if why := cmp.Or(rp.storage.Problem(), rp.applyProblem()); why != "" {
		return why
	}
	if err := rp.applier.snapshotErr.Load(); err != nil {
		return "it cannot take a snapshot, so its log keeps growing: " + (*err).Error()
	}
	return ""
}

// leaderlessLimit is how long a node may be without a leader and still call itself healthy. It outlasts an election.
const leaderlessLimit = 5 * time.Second

// noteLeader keeps track of when this node lost its leader.
func (rp *reporter) noteLeader() {
	if rp.LeaderID() != "" {
		rp.leaderLost.Store(nil)
	} else if rp.leaderLost.Load() == nil {
		rp.leaderLost.Store(new(time.Now()))
	}
}

// leaderless returns a problem if this node has been without a leader for long, or else "".
func (rp *reporter) leaderless() string {
	lost := rp.leaderLost.Load()
	if lost == nil || time.Since(*lost) < leaderlessLimit || rp.LeaderID() != "" {
		return ""
	}
	return "it has had no leader since " + timeOfDay(*lost)
}

func (rp *reporter) role() Role {
	switch state := rp.node.Raft.State(); {
	case rp.IsLeader():
		return Leader
	case state == raft.Candidate:
		return Candidate
	case state == raft.Shutdown:
		return Stopped
	}
	return Follower
}
