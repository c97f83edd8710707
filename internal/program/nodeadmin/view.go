package nodeadmin

import (
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// View is what one server says about its cluster.
type View struct {
	Node    string // the server's own id, if it says that
	Cluster string // empty if it has no id yet
	Leader  string
	// Outside is why the server takes no part in a cluster. What it says about the others is then outdated.
	Outside string
	// NotReady is why it cannot serve requests.
	NotReady string
	Members  []Member
	// Checked means that it has asked the members whether they could lead. Release 0.6.0 does not.
	Checked bool
}

// Member is a member in a View.
type Member struct {
	raftstore.Member
	// Incomplete means that it has yet to copy data that is kept beside the log.
	Incomplete bool
}

// CanServe reports whether the server is fit for a request.
func (v View) CanServe() bool { return v.Outside == "" && v.NotReady == "" }

func (v View) member(id string) (_ Member, found bool) {
	if i := slices.IndexFunc(v.Members, func(m Member) bool { return m.ID == id }); i >= 0 {
		return v.Members[i], true
	}
	return Member{}, false
}

// Role returns a member's role, for a table.
func (v View) Role(m Member) string {
	switch {
	case m.ID == v.Leader:
		return "leader"
	case !m.Voter:
		return "non-voter"
	}
	return "follower"
}

// Trouble returns all that a member is known to have wrong, or "".
func (m Member) Trouble() string {
	if strings.Contains(m.Problem, m.CannotLead) {
		return m.Problem
	}
	return strings.TrimPrefix(m.Problem+"; it could not take over: "+m.CannotLead, "; ")
}

const warningSeparator = "; also, "

// JoinWarnings combines those of a member's warnings that are not empty.
func JoinWarnings(all ...string) string {
	return strings.Join(slices.DeleteFunc(all, func(w string) bool { return w == "" }), warningSeparator)
}

// WarnsOfMember reports whether joined warnings say more than that another system has an outage.
func WarnsOfMember(warnings string) bool {
	return slices.ContainsFunc(strings.Split(warnings, warningSeparator), func(w string) bool {
		return w != "" && !strings.HasPrefix(w, raftstore.ErrOutage.Error())
	})
}
