package nodeadmin

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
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

// Health is the verdict on a cluster.
type Health struct {
	// These counts are only about the data, because runbooks wait for them while no node could do the leader's work.
	Voters, HealthyVoters, CanLose int
	// Outage is why the cluster accepts no changes, or empty.
	Outage string
	// NoMajority means that the outage lasts until nodes return, or one is recovered.
	NoMajority bool
	// Troubled lists the members that fail the check.
	Troubled []Member
	// Warnings fail nothing. Each starts with the id of a member.
	Warnings []string
}

// Health judges the cluster.
func (v View) Health() (h Health) {
	if v.Outside != "" {
		return Health{Outage: v.Outside}
	}
	complete := 0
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
	h.CanLose, h.NoMajority = max(complete-majority, 0), h.HealthyVoters < majority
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

// firstPoll is how long a server of release 0.6.0 or earlier calls a restarted member healthy without having asked it.
const firstPoll = 1200 * time.Millisecond

// AwaitSecondOpinion reports whether the server has to be asked again before the cluster may be called healthy.
// If so, it first waits until the server can know better.
func (v View) AwaitSecondOpinion(ctx context.Context) bool {
	if v.Checked || !v.CanServe() || len(v.Members) < 2 || len(v.Health().Troubled) > 0 {
		return false
	}
	return retry.Sleep(ctx, firstPoll)
}

// PrintVerification prints a table with tabs between its columns.
func PrintVerification(w io.Writer, v raftstore.Verification) {
	fmt.Fprintln(w, "ID\tINDEX\tCHECKSUM\tRESULT")
	for _, m := range v.Members {
		isAnother := func(o raftstore.MemberChecksum) bool { return o.ID != m.ID && o.Checksum != "" }
		result := "ok"
		switch {
		case m.Differs:
			result = "differs"
		case m.Skipped != "":
			result = "skipped: " + m.Skipped
		case len(v.Members) > 1 && !slices.ContainsFunc(v.Members, isAnother):
			result = "nothing to compare with"
		}
		fmt.Fprintf(w, "%s\t%d\t%.16s\t%s\n", m.ID, v.Index, cmp.Or(m.Checksum, "-"), result)
	}
}

// CheckVerification returns an error unless all members were compared and agree. repair says what to do if they differ.
func CheckVerification(v raftstore.Verification, repair string) (differs bool, err error) {
	var different, skipped []string
	for _, m := range v.Members {
		if m.Differs {
			different = append(different, m.ID)
		} else if m.Skipped != "" {
			skipped = append(skipped, m.ID)
		}
	}
	switch {
	case len(different) > 0:
		return true, fmt.Errorf("the state differs on %s; %s", strings.Join(different, ", "), repair)
	case len(skipped) > 0:
		return false, fmt.Errorf("%s could not be compared; try again when all nodes are healthy and run the same release",
			strings.Join(skipped, ", "))
	}
	return false, nil
}
