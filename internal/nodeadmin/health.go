package nodeadmin

import (
	"fmt"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// View is what one server reports about its cluster. Each front end converts its own wire format to a View.
type View struct {
	Node    string // the server's own ID, if it reports that
	Cluster string // the cluster's ID; empty if it has none yet
	Leader  string // the leader's ID; empty if none is known
	// Outside is the reason why the server takes no part in a cluster, or empty. If it is set, Members is outdated.
	Outside string
	// NotReady is the reason why the server cannot serve requests, or empty.
	NotReady string
	// CanPause means that a restore through the server either pauses the cluster or is refused.
	CanPause bool
	Members  []Member
}

// Member is a member in a View.
type Member struct {
	raftstore.Member
	// Incomplete means that the member has yet to copy data that is kept outside the log, such as uploaded files.
	Incomplete bool
}

// CanServe reports whether the server can execute a request.
func (v View) CanServe() bool { return v.Outside == "" && v.NotReady == "" }

// isServingMember reports whether the server can serve, and finds itself among the members if it says who it is.
func (v View) isServingMember() bool {
	_, listed := v.member(v.Node)
	return v.CanServe() && (listed || v.Node == "")
}

func (v View) member(id string) (_ Member, found bool) {
	if i := slices.IndexFunc(v.Members, func(m Member) bool { return m.ID == id }); i >= 0 {
		return v.Members[i], true
	}
	return Member{}, false
}

// Role returns a member's role, as tables show it.
func (v View) Role(m Member) string {
	switch {
	case m.ID == v.Leader:
		return "leader"
	case !m.Voter:
		return "non-voter"
	}
	return "follower"
}

// Trouble returns all known problems of a member as one text, or "" if it has none. It adds CannotLead to Problem,
// unless the server has already done so for the scripts that read only Problem.
func (m Member) Trouble() string {
	if strings.Contains(m.Problem, m.CannotLead) {
		return m.Problem
	}
	return strings.TrimPrefix(m.Problem+"; it could not take over: "+m.CannotLead, "; ")
}

// warningSeparator separates the warnings in the result of JoinWarnings. WarnsOfMember splits at it.
const warningSeparator = "; also, "

// JoinWarnings combines a member's warnings into one text, and skips the empty ones. It may modify the slice that it is given.
func JoinWarnings(warnings ...string) string {
	return strings.Join(slices.DeleteFunc(warnings, func(w string) bool { return w == "" }), warningSeparator)
}

// WarnsOfMember reports whether the result of JoinWarnings has a warning about the member itself, rather than only
// about the outage of another system, such as Mesos. It reads the text, because that is all that the statuses of
// 0.9.0 have.
func WarnsOfMember(warnings string) bool {
	return slices.ContainsFunc(strings.Split(warnings, warningSeparator), func(w string) bool {
		return w != "" && !strings.HasPrefix(w, raftstore.ErrOutage.Error())
	})
}

// Health is the verdict on a cluster.
type Health struct {
	// Voters counts the members with a vote, and HealthyVoters the healthy ones among them. CanLose is how many more
	// voters can fail while a majority still has all data. These counts ignore leader eligibility,
	// because runbooks wait for them even while no node could do the leader's work.
	Voters, HealthyVoters, CanLose int
	// Outage is the reason why the cluster accepts no changes, or empty.
	Outage string
	// NoMajority means that the outage lasts until nodes return, or until the cluster is recovered from one node.
	NoMajority bool
	// Troubled lists the members that are unhealthy or have a problem.
	Troubled []Member
	// Warnings don't make the cluster unhealthy. Each starts with the ID of a member.
	Warnings []string
}

// Health judges the cluster from the server's point of view.
func (v View) Health() (h Health) {
	if v.Outside != "" {
		return Health{Outage: v.Outside}
	}
	complete := 0 // healthy voters that have all data
	for _, m := range v.Members {
		if !m.Healthy || m.Trouble() != "" {
			h.Troubled = append(h.Troubled, m)
		}
		if m.Warning != "" {
			h.Warnings = append(h.Warnings, m.ID+": "+m.Warning)
		}
		if !m.Voter {
			continue
		}
		h.Voters++
		if m.Healthy {
			h.HealthyVoters++
		}
		if m.Healthy && !m.Incomplete {
			complete++
		}
	}
	majority := h.Voters/2 + 1
	h.CanLose = max(complete-majority, 0)
	h.NoMajority = h.HealthyVoters < majority
	switch leader, listed := v.member(v.Leader); {
	case h.NoMajority:
		h.Outage = fmt.Sprintf("%d of the %d voters must be up and have their data", majority, h.Voters)
	case v.Leader == "":
		h.Outage = "no leader is known"
	case v.NotReady != "", listed && !leader.Healthy:
		h.Outage = "the leader does not respond, or cannot write"
	}
	return h
}
