package operator

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// status is one node's view of the cluster, as GET /cluster/status returns it. The CLI and the nodes may run
// different releases, so the JSON must stay compatible.
type status struct {
	Node    string         `json:"node"`    // the ID of the node whose view this is
	Cluster string         `json:"cluster"` // the cluster's ID, or empty
	Role    raftstore.Role `json:"role"`    // this node's role
	Leader  string         `json:"leader"`  // the leader's ID, or empty if none is known
	// NotReady is why this node cannot serve, or empty.
	NotReady   string   `json:"notReady,omitempty"`
	Term       uint64   `json:"term"`       // the current term
	Applied    uint64   `json:"applied"`    // the highest log index that this node has applied
	MinVersion uint32   `json:"minVersion"` // the command version that all members support
	Members    []member `json:"members"`    // the members as this node sees them
	// Outside is why this node takes no part in a cluster, or empty.
	Outside string `json:"outside,omitempty"`
	// Checked is always set. The command line of 0.9.0 reads it as: the members were asked whether they could lead.
	Checked bool `json:"checked,omitempty"`
	// Pause is as in raftstore.Status.
	Pause string `json:"pause,omitempty"`
	// DisabledKinds is as in raftstore.Status.
	DisabledKinds []string `json:"disabledKinds,omitempty"`
	// CanPause is always set. The nodes of release 0.9.0 lack it.
	CanPause bool `json:"canPause,omitempty"`
	// DataFormat is always 2. Only the command line of 0.9.0 reads it.
	DataFormat uint32 `json:"dataFormat"`
	// ReplaysFrom, OldLogic and NoRollback are as in raftstore.Status.
	ReplaysFrom uint32 `json:"replaysFrom,omitempty"`
	OldLogic    string `json:"oldLogic,omitempty"`
	NoRollback  string `json:"noRollback,omitempty"`
}

// member is a raftstore.Member as it appears in a status. See that type for the meaning of the fields.
type member struct {
	ID          string    `json:"id"`
	Address     string    `json:"address"`
	Voter       bool      `json:"voter"`
	Healthy     bool      `json:"healthy"`
	Version     uint32    `json:"version"`
	LastContact time.Time `json:"lastContact,omitzero"`
	Problem     string    `json:"problem,omitempty"` // includes CannotLead, for scripts that read only this
	CannotLead  string    `json:"cannotLead,omitempty"`
	Warning     string    `json:"warning,omitempty"`
	Build       string    `json:"build,omitempty"`
}

// statusOf returns the status of node, after checking that it can serve and asking the other members for their
// condition.
func statusOf(ctx context.Context, node *raftstore.Store) status {
	notReady := nodeadmin.CheckReady(ctx, node)
	node.CheckMembers(ctx)
	st := node.Status()
	out := status{
		Node: st.NodeID, Cluster: st.Cluster, Role: st.Role, Leader: st.LeaderID,
		Term: st.Term, Applied: st.Applied, MinVersion: st.MinVersion, Members: membersOf(st), Checked: true,
		ReplaysFrom: st.ReplaysFrom, OldLogic: st.OldLogic, NoRollback: st.NoRollback, DataFormat: format.DataFormat2, CanPause: true,
		DisabledKinds: st.DisabledKinds,
	}
	if notReady != nil {
		out.NotReady = cmp.Or(st.Waiting, notReady.Error())
		out.Outside = st.Waiting
	}
	if out.Pause = st.Pause; st.Pause != "" { // as a problem, so that the command line of 0.9.0 fails too
		out.addOwnProblem("the cluster is paused (" + st.Pause + "), and delivers nothing; 'cluster resume' shows what waits")
	}
	out.addOwnWarning(replicaOf(node).KeyWarning(st.NodeID, st.Members))
	out.warnOfMissingVoters()
	return out
}

// warnOfMissingVoters adds a warning to each unhealthy voter, if the cluster works but cannot lose another.
// After scaling down without removing members, nothing else would show that the next rolling restart stops the cluster.
func (s *status) warnOfMissingVoters() {
	if h := s.View().Health(); h.Outage != "" || h.CanLose > 0 {
		return
	}
	for i, m := range s.Members {
		if m.Voter && !m.Healthy {
			s.Members[i].Warning = nodeadmin.JoinWarnings(m.Warning, fmt.Sprintf("it still counts as a voter, so the cluster stops if "+
				"one more node does, as in a rolling restart; bring it back, or run 'cluster remove %s' if it is gone for good", m.ID))
		}
	}
}

// membersOf converts the members in st, and gives each unhealthy one a Problem.
func membersOf(st raftstore.Status) []member {
	members := make([]member, 0, len(st.Members))
	for _, m := range st.Members {
		if !m.Healthy && m.Problem == "" {
			m.Problem = "it does not respond"
		}
		if m.Healthy {
			m.Problem = nodeadmin.Member{Member: m}.Trouble()
		}
		members = append(members, member{
			m.ID, m.Addr, m.Voter, m.Healthy, m.Version, m.LastContact, m.Problem, m.CannotLead, m.Warning, m.Build,
		})
	}
	return members
}

// buildsNote names each member's build, or returns "" if all that are known are the same.
func (s *status) buildsNote() string {
	var parts []string
	builds := map[string]bool{}
	for _, m := range s.Members {
		if m.Build != "" {
			parts, builds[m.Build] = append(parts, m.ID+" runs build "+m.Build), true
		}
	}
	if len(builds) < 2 {
		return ""
	}
	return strings.Join(parts, ", ")
}

// addOwnProblem appends a problem to the entry of the node whose view this is.
func (s *status) addOwnProblem(problem string) {
	if self := s.self(); self != nil {
		self.Problem = strings.TrimPrefix(self.Problem+"; "+problem, "; ")
	}
}

// addOwnWarning appends a warning to the entry of the node whose view this is.
func (s *status) addOwnWarning(warning string) {
	if self := s.self(); self != nil {
		self.Warning = nodeadmin.JoinWarnings(self.Warning, warning)
	}
}

// addExpiry reports the node's certificate and its CA: with a warning once one is due for renewal, and as a problem
// once it has expired.
func (s *status) addExpiry(node *raftstore.Store) {
	pair := node.Sidecar().Certificate()
	if pair == nil {
		return
	}
	_, ca := node.Certificates()
	for _, c := range []*x509.Certificate{nodeadmin.FirstToExpire(pair), ca} {
		if c == nil || time.Now().Before(nodeadmin.Renewal(c)) {
			continue
		}
		text := fmt.Sprintf("the certificate %q is valid only until %s; renew it", c.Subject.CommonName, c.NotAfter.Format(time.RFC3339))
		if time.Now().After(c.NotAfter) {
			s.addOwnProblem(text)
		} else {
			s.addOwnWarning(text)
		}
	}
}

// addProblemOf merges in what another node's status says about that node itself, such as that it cannot read its token
// file.
func (s *status) addProblemOf(other *status) {
	reported := other.self()
	i := slices.IndexFunc(s.Members, func(m member) bool { return m.ID == other.Node })
	if reported != nil && i >= 0 {
		m := &s.Members[i]
		m.Problem = cmp.Or(m.Problem, reported.Problem)
		m.Warning = mergeWarnings(m.Warning, reported.Warning)
	}
}

// mergeWarnings joins two nodes' warnings about one member, or returns the longer if it contains the other. It compares the
// texts, because that is all that a status has.
func mergeWarnings(a, b string) string {
	switch {
	case strings.Contains(b, a):
		return b
	case strings.Contains(a, b):
		return a
	}
	return nodeadmin.JoinWarnings(a, b)
}

// self returns the entry of the node whose view this is, or nil if that node is not a member.
func (s *status) self() *member {
	if i := slices.IndexFunc(s.Members, func(m member) bool { return m.ID == s.Node }); i >= 0 {
		return &s.Members[i]
	}
	return nil
}

// View translates the status for package nodeadmin. The members keep their order.
func (s *status) View() nodeadmin.View {
	v := nodeadmin.View{
		Node: s.Node, Cluster: s.Cluster, Leader: s.Leader, Outside: s.Outside, NotReady: s.NotReady, CanPause: s.CanPause,
	}
	if s.Role == raftstore.Stopped || s.Cluster == "" {
		v.Outside = s.NotReady
	}
	for _, m := range s.Members {
		v.Members = append(v.Members, nodeadmin.Member{Member: raftstore.Member{
			ID: m.ID, Voter: m.Voter, Healthy: m.Healthy, Problem: m.Problem, CannotLead: m.CannotLead, Warning: m.Warning,
		}})
	}
	return v
}

// checkHealth returns nil if the cluster is healthy. It first adds to the best status what the other servers report about
// themselves.
func checkHealth(responses []nodeadmin.Response) error {
	best := responses[0].Status.(*status)
	for _, other := range responses[1:] {
		best.addProblemOf(other.Status.(*status))
	}
	if err := responses[0].CheckServes(); err != nil {
		return err
	}
	switch h := best.View().Health(); {
	case len(h.Troubled) > 0:
		return fmt.Errorf("%s has a problem: %s", h.Troubled[0].ID, console.Plain(h.Troubled[0].Trouble()))
	case h.Outage != "":
		return errors.New(h.Outage)
	}
	return nil
}

// Print implements nodeadmin.Status.
func (s *status) Print(out, _ io.Writer) error {
	w := console.NewTable(out)
	fmt.Fprintln(w, "ID\tROLE\tHEALTHY\tADDRESS\tVERSION\tPROBLEM")
	v := s.View()
	for i, m := range s.Members {
		fmt.Fprintf(w, "%s\t%s\t%t\t%s\t%d\t%s\n", m.ID, v.Role(v.Members[i]), m.Healthy, m.Address, m.Version, console.Plain(m.Problem))
	}
	return w.Flush()
}
