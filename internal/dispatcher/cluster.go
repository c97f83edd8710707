package dispatcher

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/frameworkid"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// This file has the requests that concern the cluster as a whole rather than a driver: its members and their health,
// and the operator's actions on its framework.

// Cluster returns the members as this node sees them, combined with what each has announced about itself through the
// log, and the state of the framework. It needs no leader, so it also describes a cluster that has lost its majority.
func (s *Service) Cluster(ctx context.Context) (api.Cluster, error) {
	s.catchUp(ctx)
	st := s.log.Status()
	out := api.Cluster{
		ID: st.Cluster, Leader: st.LeaderID, Term: st.Term, CommitIndex: st.Commit, AppliedIndex: st.Applied, Problem: st.Waiting,
		Nodes: make([]api.ClusterNode, 0, len(st.Members)),
	}
	if st.Waiting != "" { // this node cannot serve; without a leader, clients ask another one
		out.Leader = ""
	}
	out.QueueFull = query.ExplainQueueFull(s.state.View())
	out.Paused = query.ExplainPause(s.state.View())
	out.FailingAgents = query.FailingAgents(s.state.View(), s.cfg.Clock())
	out.PausedAgents = query.PausedAgents(s.state.View())
	fw := s.state.Framework()
	out.Framework = api.Framework{
		ID: fw.ID, State: string(fw.State), Master: fw.Master,
		RefusesDrivers: s.isUnregistered() || fw.State == fsm.FrameworkRemoved || fw.State == fsm.FrameworkTornDown || fw.Retired,
		Retired:        fw.Retired,
	}
	if frameworkid.IsCheckingOwner(fw.Message) {
		out.Framework.Problem = fw.Message
	}
	if fw.Retired {
		out.Framework.Problem = s.state.View().WhyRetired()
	}
	if st.LeaderID == "" && fw.State == fsm.FrameworkSubscribed { // only a leader can be subscribed
		out.Framework.State = string(fsm.FrameworkDisconnected)
	}
	for _, m := range st.Members {
		n := api.ClusterNode{
			ID: m.ID, Raft: m.Addr, Voter: m.Voter, Healthy: m.Healthy, LastContact: m.LastContact.UTC(),
			Problem: m.Problem, Differs: m.Differs, CannotLead: m.CannotLead, MemoryFull: m.MemoryFull,
		}
		if m.Differs { // the member's state differs from the other members' state
			n.Problem += "; " + wording.StateDiffersAdvice
		}
		warnings := []string{clockSkewWarning(m.ClockAhead, st.NodeID), m.Warning}
		if m.ID == st.LeaderID { // only the leader's settings apply to launches
			warnings = append(warnings, query.MissingUser(s.state.View(), s.cfg.Clock()), query.SilentAgents(s.state.View()))
			warnings = append(warnings, query.FailingWebhooks(s.state.View())...)
		}
		n.Warning = strings.Join(slices.DeleteFunc(warnings, func(w string) bool { return w == "" }), "; also, ")
		if meta, found := s.state.Node(m.ID); found {
			n.REST, n.WebUI, n.Version = meta.RestUrl, meta.WebuiUrl, meta.Version
			if m.Version != 0 && m.Version < st.MinVersion { // it has returned with a release that is too old to announce itself
				n.Version = ""
			}
			n.Warning = query.NodeWarning(meta, n.Warning)
			out.Certificates = append(out.Certificates, query.Certificates(meta, m.Addr, s.cfg.Clock())...)
		}
		out.Nodes = append(out.Nodes, n)
	}
	return out, nil
}

// catchUp waits for a newly started node to catch up with the log, but no longer than until Config.SubmitWait after its
// start. Before it has caught up, its state may wrongly suggest that the cluster refuses submissions.
func (s *Service) catchUp(ctx context.Context) {
	if s.caughtUp.Load() {
		return
	}
	ctx, cancel := context.WithDeadline(ctx, s.started.Add(s.cfg.SubmitWait))
	defer cancel()
	if s.ensureConsistency(ctx, Linearizable) == nil {
		s.caughtUp.Store(true)
	}
}

// NodeURLs returns the REST URLs of all members, the leader's first. It omits removed nodes, which the
// state still remembers.
func (s *Service) NodeURLs() (urls []string) {
	st := s.log.Status()
	for _, m := range st.Members {
		n, found := s.state.Node(m.ID)
		if !found || n.RestUrl == "" {
			continue
		}
		position := len(urls)
		if m.ID == st.LeaderID {
			position = 0
		}
		urls = slices.Insert(urls, position, n.RestUrl)
	}
	return urls
}

// Announce publishes this node's addresses to the cluster. It returns once they are committed, or with
// ctx.Err().
func (s *Service) Announce(ctx context.Context, n *fsm.Node) error {
	return s.writeUnkeyed(ctx, fsmpb.NumberUpsertNode, &fsmpb.UpsertNode{Node: n})
}

// ResetFramework allows a new framework id after Mesos has removed the old one.
// Drivers that were running under it are lost; supervised ones start again.
func (s *Service) ResetFramework(ctx context.Context) error {
	r, err := s.write(ctx, fsmpb.NumberFrameworkEvent, s.stamp("", ""),
		&fsmpb.FrameworkEvent{Event: fsm.FrameworkReset, Message: "reset by an operator"}, nil)
	switch {
	case err != nil:
		return err
	case fsm.Code(r.Code) == fsm.CodeIllegal:
		r.Message = fmt.Sprintf("mesos has not removed the framework (it is %s), so there is nothing to reset", s.state.Framework().State)
	}
	return fsm.ResultError(r)
}

// Retirement retires the cluster after its framework was handed back to another dispatcher; see fsm.Framework.
type Retirement struct {
	// Undo reinstates the cluster instead.
	Undo bool
	// Force retires the cluster even if it is connected to Mesos.
	Force bool
}

// Retire retires the cluster or, with r.Undo, reinstates it.
func (s *Service) Retire(ctx context.Context, r Retirement) error {
	return s.writeUnkeyed(ctx, fsmpb.NumberSetRetired, &fsmpb.SetRetired{Retired: !r.Undo, EvenIfSubscribed: r.Force})
}

// Leader returns the id of the leader as far as this node knows, or "".
func (s *Service) Leader() string {
	if store, ok := s.log.(*raftstore.Store); ok { // the same leader as in Store.Status, which Cluster reports
		return store.LeaderID()
	}
	m, _, known := s.log.Leader()
	if !known {
		return ""
	}
	return m.ID
}

// maxClockSkew is how far a node's clock may differ from another node's without a warning.
const maxClockSkew = 10 * time.Second

// clockSkewWarning returns a warning about a member whose clock is ahead of that of the node other by more than
// maxClockSkew, or behind it by as much. Otherwise it returns "".
func clockSkewWarning(ahead time.Duration, other string) string {
	if ahead.Abs() <= maxClockSkew {
		return ""
	}
	direction := "ahead of"
	if ahead < 0 {
		direction = "behind"
	}
	skew := ahead.Abs().Round(time.Second)
	return fmt.Sprintf("its clock is %s %s that of %s; check NTP on both, or schedules may be late", skew, direction, other)
}
