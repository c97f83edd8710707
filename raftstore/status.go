package raftstore

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/election"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/membership"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/telemetry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/workaround"
)

// A node reports three levels of trouble for each member. A problem usually makes it unhealthy: it cannot do its part in
// the cluster. Member.CannotLead only keeps it from taking over (see eligibility.go), and a warning merely needs attention.
// Each node describes itself, and learns the others' descriptions by polling them; see service.Position.
//
// Status comes first in this file. The checks behind this node's own problems and warnings follow it.

// reporter collects the problems and warnings for Status.
type reporter struct {
	cfg        *Config
	node       *raftnode.Node
	storage    *storage.Storage
	liveness   *liveness.Monitor
	election   *election.Coordinator
	membership *membership.Manager
	applier    *applier
	stalls     *stalls
	duties     *duties
	sidecar    *sidecarHooks
	builds     *buildGuard
	logic      *logicGuard
	switcher   *switcher
	checker    *eligibilityChecker
	memory     *memoryGuard

	leaderLostAt    atomic.Pointer[time.Time]        // when this node lost its leader; nil while one is known
	setAside        atomic.Pointer[string]           // the warning about data that a repair has kept, or nil
	neglectedWork   atomic.Pointer[string]           // the warning about a leader's work that the program does not do, or nil
	snapshotPause   atomic.Pointer[string]           // the warning about a snapshot that has held up commands, or nil
	awaitedState    atomic.Pointer[string]           // the problem of takeover.reportWait, or nil
	compared        atomic.Pointer[comparedSettings] // caches the comparison of the members' settings
	raftLimitations []string                         // set once by checkRaft
}

// Member is a member of the cluster as this node sees it.
type Member struct {
	ID    string // its Config.NodeID
	Addr  string // the address that the other nodes dial
	Voter bool   // it counts toward a majority, and may lead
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
	// Build is its last reported Config.Build, with its default, or empty.
	Build string `json:",omitempty"`
	// Problem describes what is wrong, if anything.
	Problem string
	// Differs means that its state was found to differ; see Store.Verify. It may be Healthy all the same, because
	// it still stores the log and votes.
	Differs bool
	// MemoryFull means that it has no memory for a larger state. If it votes, commands get ErrMemoryFull; see Store.LiftRefusal.
	MemoryFull bool `json:",omitempty"`
	// CannotLead is why it could not take over as the leader, although it is Healthy: its process has yet to apply what
	// is committed, or Config.Fit or a duty objects. For a non-voter, only the log counts. A health check should call
	// Store.CheckMembers, and then fail on this.
	CannotLead string
	// Warning describes what needs attention, but should fail no health check.
	Warning string
}

// warningSeparator joins the parts of a Member.Warning. Package nodeadmin splits the warnings of all releases at it.
const warningSeparator = "; also, "

// warn appends text to m.Warning.
func (m *Member) warn(text string) { m.Warning = joinNonEmpty(warningSeparator, m.Warning, text) }

// joinNonEmpty joins the texts that are not empty.
func joinNonEmpty(separator string, texts ...string) string {
	return strings.Join(slices.DeleteFunc(texts, func(text string) bool { return text == "" }), separator)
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
	NodeID      string    // this node's Config.NodeID
	Role        Role      // its role in Term
	Ready       bool      // leading, and everything acknowledged earlier is applied here
	Term        uint64    // current term
	Commit      uint64    // highest index known to be committed
	Applied     uint64    // highest index applied to the machine
	LastIndex   uint64    // highest index in the local log
	SnapshotAt  uint64    // index of the newest snapshot
	Restores    uint64    // snapshots and archives loaded since start
	LeaderID    string    // "" if unknown
	LeaderAddr  string    // "" if unknown
	LastContact time.Time // with the leader; zero if this node leads or has never heard from one
	Members     []Member  // the voters and non-voters that this node knows of
	// Cluster is the cluster's id. It is empty if the node belongs to no cluster.
	Cluster string
	// Predecessors are the ids of the clusters that this one was recovered from, except those that have kept serving.
	Predecessors []string
	// Originals are the ids of those that have kept serving. This cluster is only a copy of them.
	Originals []string
	// Waiting is why the node is not admitted to a cluster, has yet to receive its log, or has data that no leader has upgraded.
	// Otherwise, it is empty.
	Waiting string
	// VotePending means that the node is meant to vote, but does not know that its vote is committed. It is also set for
	// the moment that any other change of members takes. Call Store.Linearize first, because the node's log may be behind.
	VotePending bool `json:",omitempty"`
	// MinVersion is the command version that all members support: commands up to
	// this version may be written. It starts at 1 and never decreases.
	MinVersion uint32
	// ReplaysFrom is the highest value of Config.ReplaysFrom that all members of a Replicated are known to allow, or 0.
	ReplaysFrom uint32
	// OldLogic says whether the functions that Kind.Since has replaced can be deleted, or who needs them. It is empty if this
	// release has none. Call Store.CheckMembers first for the latest news.
	OldLogic string
	// NoRollback says why a Replicated can no longer go back to the build before the one in force. It is empty if no reason is known.
	NoRollback string `json:",omitempty"`
	// Pause identifies the pause that keeps the outboxes of a Replicated from delivering, or is empty; see Store.PlanResume.
	// A health check should fail on it, but a readiness probe should not.
	Pause string `json:",omitempty"`
	// DisabledKinds has the sorted names of the kinds that are switched off; see Store.DisableKind.
	DisabledKinds []string `json:",omitempty"`
}

// Status describes this node and what it knows about the others.
func (s *Store) Status() Status {
	leader := s.node.ReportedLeader()
	ep, _, _ := s.node.Leadership.Watch()
	st := Status{
		NodeID: s.cfg.NodeID, Role: s.reporter.role(), Ready: ep != nil,
		Term: s.node.Raft.CurrentTerm(), Commit: s.node.Raft.CommitIndex(), Applied: s.applier.applied.get(),
		LastIndex: s.node.Position().Index, SnapshotAt: s.storage.Snapshots.LatestIndex(), Restores: s.applier.restores.Load(),
		LeaderID: leader.ID, LeaderAddr: leader.Addr,
	}
	s.applier.metadata.Load().ToExternalIndexes(&st.Commit, &st.Applied, &st.LastIndex, &st.SnapshotAt)
	if st.Role != Leader {
		st.LastContact = s.node.Raft.LastContact()
	}
	st.VotePending = s.membership.VotePending()
	st.MinVersion = s.membership.MinVersion()
	st.ReplaysFrom, st.OldLogic = s.replay.status()
	st.NoRollback = s.builds.rollbackNote()
	s.applier.machine.completeStatus(&st)
	st.Cluster = s.storage.Dir.Info().Cluster
	for _, r := range s.membership.Recoveries() {
		switch {
		case r.OldCluster == st.Cluster: // another cluster was recovered from this one
		case r.Void:
			st.Originals = append(st.Originals, r.OldCluster)
		default:
			st.Predecessors = append(st.Predecessors, r.OldCluster)
		}
	}
	if err := s.membership.CheckAdmitted(); err != nil {
		st.Waiting = err.Error()
	} else if s.membership.Replaying() { // this node's list of members is from the past
		st.Waiting = "it was admitted to the cluster, and is catching up"
	} else if !s.membership.IsAboveFloor() {
		st.Waiting = membership.BelowFloor
	}
	for _, srv := range s.node.Servers() {
		m := s.reporter.member(srv)
		if finding := s.findings.problemOf(m.ID); finding != "" {
			m.Differs = true
			m.Problem = joinNonEmpty("; ", m.Problem, finding)
		}
		st.Members = append(st.Members, m)
	}
	s.checker.downgradeOutages(st.Members)
	s.reporter.warnAboutSettings(st.Members)
	return st
}

// MinVersion returns Status().MinVersion at a fraction of the cost.
func (s *Store) MinVersion() uint32 { return s.membership.MinVersion() }

// LeaderID returns Status().LeaderID at a fraction of the cost.
func (s *Store) LeaderID() string { return s.node.ReportedLeader().ID }

// role returns this node's Role. A node that has stepped down is a follower, even if raft has not noticed yet.
func (rp *reporter) role() Role {
	switch state := rp.node.Raft.State(); {
	case rp.node.IsLeader():
		return Leader
	case state == raft.Candidate:
		return Candidate
	case state == raft.Shutdown:
		return Stopped
	}
	return Follower
}

// member describes a member: this node from its own state, and any other from what the liveness monitor has heard. Status
// adds the findings that involve several members.
func (rp *reporter) member(srv raft.Server) Member {
	m := Member{ID: string(srv.ID), Addr: string(srv.Address), Voter: srv.Suffrage == raft.Voter}
	joining := !m.Voter && rp.membership.ShouldVote(m.ID)
	if m.ID == rp.node.ID {
		m.LastContact = time.Now()
		m.Version, m.Build = rp.cfg.Version, rp.builds.own().Name
		m.Healthy, m.Problem = rp.ownHealth(joining)
		m.Problem = joinNonEmpty("; ", m.Problem, rp.trouble())
		m.Warning, m.MemoryFull = rp.warning(), rp.memory.reading().full
		if m.Healthy {
			m.CannotLead = rp.checker.ineligibleReason()
		}
		return m
	}
	peer, ok := rp.liveness.Member(m.ID)
	if !ok {
		return m
	}
	m.LastContact = peer.LastContact
	m.Version, m.Build = peer.Hello.ConfiguredVersion(), peer.Hello.Build
	m.ClockAhead = peer.ClockAhead(rp.cfg.Clock())
	m.Warning, m.MemoryFull = peer.Warning, peer.Up && peer.LastPoll.MemoryFull
	self := raftnode.Peer{ID: rp.node.ID, Addr: rp.node.AddrOf(rp.node.ID)}
	m.Healthy, m.Problem = peer.Health(self, joining)
	if peer.Up && peer.Hello.LostData && m.Version < rp.membership.MinVersion() { // it refuses its admission
		m.Problem = "it runs an earlier release than this cluster; upgrade it"
	}
	if m.Healthy {
		m.Problem = joinNonEmpty("; ", m.Problem, peer.LastPoll.Trouble)
		m.CannotLead = peer.IneligibleReason()
	}
	return m
}

// ownHealth returns this node's Member.Healthy and Member.Problem. joining means that it has yet to get its vote.
func (rp *reporter) ownHealth(joining bool) (healthy bool, problem string) {
	fault := cmp.Or(rp.problem(), rp.leaderlessProblem())
	if err := rp.membership.CheckAdmitted(); err != nil {
		fault = err.Error()
	}
	// A problem with elections leaves the node healthy, because another node may be the cause.
	problem = joinNonEmpty("; ", fault, rp.election.Problem())
	if problem == "" && joining {
		return true, liveness.ProblemJoining
	}
	return fault == "", problem
}

// problem describes why this node cannot write its log, finish its work, take a snapshot, or be replaced as the leader. It
// returns "" if it can do all that.
func (rp *reporter) problem() string {
	if problem := rp.obstacle(); problem != "" {
		return problem
	}
	if problem := rp.awaitedState.Load(); problem != nil {
		return *problem
	}
	if err := rp.applier.snapshotErr.Load(); err != nil {
		return "it cannot take a snapshot, so its log keeps growing: " + (*err).Error()
	}
	_, problem := rp.switcher.troubles()
	return problem
}

// obstacle is like problem, but only for what keeps this node from serving.
func (rp *reporter) obstacle() string {
	return cmp.Or(describeStall(rp.stalls.commits.Load()), rp.storage.Problem(), rp.stalls.problem())
}

// removalErr returns an ErrRemoved if the node knows that it was removed from its cluster, or else nil.
func (rp *reporter) removalErr() error {
	if err := rp.membership.CheckAdmitted(); errors.Is(err, ErrRemoved) {
		return err
	}
	return nil
}

// leaderlessTimeout is how long a node may be without a leader and still call itself healthy. It outlasts an election.
const leaderlessTimeout = 5 * time.Second

// observeLeader updates leaderLostAt. watchLeadership calls it after each change.
func (rp *reporter) observeLeader() {
	if rp.node.ReportedLeader().ID != "" {
		rp.leaderLostAt.Store(nil)
	} else if rp.leaderLostAt.Load() == nil {
		rp.leaderLostAt.Store(new(time.Now()))
	}
}

// leaderlessProblem returns a problem if this node has been without a leader for leaderlessTimeout, or else "".
func (rp *reporter) leaderlessProblem() string {
	lost := rp.leaderLostAt.Load()
	if lost == nil || time.Since(*lost) < leaderlessTimeout || rp.node.ReportedLeader().ID != "" {
		return ""
	}
	return "it has had no leader since " + timeOfDay(*lost)
}

// trouble returns the part of this node's Member.Problem that concerns the program's work. It must not block.
func (rp *reporter) trouble() string {
	return joinNonEmpty("; ", rp.memory.trouble(), joinNonEmpty("; ", rp.applier.machine.Troubles()...))
}

// warning returns this node's Member.Warning. Every other member asks for it once a second, so it must not block.
func (rp *reporter) warning() string {
	var warnings []string
	if warn := rp.sidecar.warning.Load(); warn != nil {
		warnings = append(warnings, (*warn)())
	}
	for _, text := range []*string{rp.setAside.Load(), rp.neglectedWork.Load(), rp.snapshotPause.Load()} {
		if text != nil {
			warnings = append(warnings, *text)
		}
	}
	aboutBuilds, _ := rp.switcher.troubles()
	warnings = append(warnings, rp.membership.Warning(), rp.logic.warning(), aboutBuilds, rp.memory.warning())
	if rp.stalls.applier.Load() == nil { // the duties may read a state that the applier has locked
		if _, reasons := rp.duties.unconfirmed(); len(reasons) > 0 {
			warnings = append(warnings, reasons[0].Error())
		}
	}
	if syncutil.LoggerIsBlocked(rp.node.Logger) {
		warnings = append(warnings, "its logger is blocked, and may lose lines; check whatever reads its log")
	}
	warnings = append(warnings, rp.applier.machine.Warnings()...)
	warnings = append(warnings, rp.raftWarnings()...)
	return joinNonEmpty(warningSeparator, warnings...)
}

// raftWarnings describes what does not work because the program was built with another version of hashicorp/raft, or
// because raft's metrics don't reach this package.
func (rp *reporter) raftWarnings() (warnings []string) {
	for _, limitation := range rp.raftLimitations {
		warnings = append(warnings, "with this version of hashicorp/raft, "+limitation+"; build the program with v1.7.3")
	}
	if lost := telemetry.LostRaftMetrics(); lost != "" && rp.cfg.Registerer != nil {
		warnings = append(warnings, lost)
	}
	return warnings
}

// checkRaft finds out which workarounds don't fit this version of raft, and logs the warnings. It must be called once raft
// has started, and before the node serves.
func (rp *reporter) checkRaft() {
	rp.raftLimitations = workaround.CheckRaftInternals(rp.node.Raft)
	for _, warning := range rp.raftWarnings() {
		rp.node.Logger.Warn("raftstore: " + warning)
	}
}

// watchSetAside keeps the warning about the data that Repair has set aside current. It returns once no copy is left,
// because no repair can add one while the node runs.
func (rp *reporter) watchSetAside() {
	for {
		copies, err := storage.SetAsideCopies(rp.cfg.DataDir)
		if len(copies) > 0 {
			rp.setAside.Store(new("a repair has set its old data aside in " + strings.Join(copies, ", ") +
				", which may be unencrypted; delete that once you are sure that the cluster has all its data"))
		} else if err == nil {
			rp.setAside.Store(nil)
			return
		}
		if !retry.Sleep(rp.node.Gate.Ctx, time.Second) {
			return
		}
	}
}

// timeOfDay formats t for a problem's description.
func timeOfDay(t time.Time) string { return t.UTC().Format("15:04:05 UTC") }
