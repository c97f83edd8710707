package ui

import (
	"slices"
	"strconv"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
)

type clusterBody struct {
	Nodes     []member
	Order     sorting
	Raft      []pair
	Framework []pair
	FwState   fsm.FrameworkState
	Policy    []pair
	Events    []journalRow
	Quiet     bool // nothing has happened within the last hour, and Events are older
	Voters    int
	Needed    int // for a majority
}

// journalRow is a journal entry.
type journalRow struct {
	At   stamp
	Text string
}

// member is a node in the table of the cluster page.
type member struct {
	ID, Role    string
	This        bool
	Health      string // healthy, warning, unhealthy or unreachable
	Problem     string
	Warnings    []string // about its certificates and its clock
	LastContact stamp
	WebUI       string
	REST        string
	Raft        string
	Version     string
}

var memberOrders = comparisons[member]{
	"id":      byText(func(m member) string { return m.ID }),
	"role":    byText(func(m member) string { return m.Role }),
	"health":  byText(func(m member) string { return m.Health }),
	"contact": byNumber(func(m member) int64 { return m.LastContact.ms }),
	"version": byText(func(m member) string { return m.Version }),
}

func (v *pageRequest) cluster() (any, error) {
	v.title = "Cluster"
	c := v.members
	body := &clusterBody{FwState: v.view.Framework().State}
	now := v.cfg.Clock()
	for _, n := range c.Nodes {
		m := member{
			ID: n.ID, Role: "follower", This: n.ID == v.cfg.NodeID, Health: "healthy", Problem: n.Problem,
			REST: n.REST, Raft: n.Raft, Version: n.Version,
		}
		if n.CannotLead != "" {
			m.Warnings = append(m.Warnings, "cannot lead: "+n.CannotLead)
		}
		if n.Warning != "" {
			m.Warnings = append(m.Warnings, n.Warning)
		}
		for _, c := range c.Certificates {
			if c.Node == n.ID && c.Warning != "" {
				m.Warnings = append(m.Warnings, c.Warning)
			}
		}
		switch {
		case v.unreachable(&n):
			m.Health = "unreachable"
		case !n.Healthy || n.Differs:
			m.Health = "unhealthy"
		case n.Problem != "" || len(m.Warnings) > 0:
			m.Health = "warning"
		}
		switch {
		case n.ID == c.Leader:
			m.Role = "leader"
		case !n.Voter:
			m.Role = "non-voter"
		}
		if n.Voter {
			body.Voters++
		}
		if !m.This && !n.LastContact.IsZero() {
			m.LastContact = v.at(n.LastContact.UnixMilli())
		}
		if isWebURL(n.WebUI) {
			m.WebUI = n.WebUI
		}
		body.Nodes = append(body.Nodes, m)
	}
	body.Order = sortRows(v, "nodes", body.Nodes, memberOrders, false)
	body.Needed = body.Voters/2 + 1
	body.Raft = []pair{
		{Name: "Leader", Value: orDash(c.Leader)},
		{Name: "Term", Value: strconv.FormatUint(c.Term, 10)},
		{Name: "Commit index", Value: withCommas(c.CommitIndex)},
		{Name: "Applied index of this node", Value: withCommas(v.view.Index())},
	}
	if c.Problem != "" {
		body.Raft = append(body.Raft, pair{Name: "This node", Value: c.Problem})
	}
	body.Framework = v.framework(now)
	body.Policy = v.policy()
	body.Events, body.Quiet = v.recentEvents(now)
	return body, nil
}

// quietEvents is how many events are shown after an hour in which nothing happened.
const quietEvents = 10

// recentEvents returns the events of the last hour, latest first, or else the latest few.
func (v *pageRequest) recentEvents(now time.Time) (events []journalRow, quiet bool) {
	all := query.Journal(v.view, false)
	within := slices.IndexFunc(all, func(e api.ClusterEvent) bool { return now.Sub(e.At) >= time.Hour })
	switch {
	case within == 0:
		all, quiet = all[:min(len(all), quietEvents)], true
	case within > 0:
		all = all[:within]
	}
	for i := range all {
		events = append(events, journalRow{v.at(all[i].At.UnixMilli()), restyled(all[i].Detailed())})
	}
	return events, quiet
}

func (v *pageRequest) framework(now time.Time) []pair {
	fw := v.view.Framework()
	out := []pair{
		{Name: "Mesos Framework ID", Value: orDash(fw.ID)},
		{Name: "Mesos master", Value: query.Redact(orDash(fw.Master))},
		{Name: "State since", At: v.at(fw.SinceMs)},
	}
	if fw.Message != "" {
		out = append(out, pair{Name: "Message", Value: query.Redact(fw.Message)})
	}
	st := v.d.Status()
	switch {
	case !st.Leading:
		out = append(out, pair{Name: "Subscription", Value: "held by the leader"})
	case st.Subscribed:
		out = append(out, pair{Name: "Subscription", Value: "held by this node for " + span(st.Since.UnixMilli(), now.UnixMilli())})
	default:
		out = append(out, pair{Name: "Subscription", Value: "this node is the leader and is trying to subscribe"})
		if st.Err != nil {
			out = append(out, pair{Name: "Last error", Value: query.Redact(st.Err.Error())})
		}
	}
	return out
}

func (v *pageRequest) policy() []pair {
	p := v.view.Policy()
	c := v.view.Counts()
	queued, launched := withCommas(c.Waiting), withCommas(c.Active)
	if most := " of at most " + withCommas(int(p.MaxDrivers)); p.MaxDriversCountsLaunched {
		launched += most
	} else {
		shared := query.CountTowardMaxDrivers(v.view)
		queued = withCommas(shared) + most
		if c.Waiting > shared {
			queued += ", and " + withCommas(c.Waiting-shared) + " held back"
		}
	}
	finished := withCommas(v.view.Retained()) + " of at most " + withCommas(int(p.RetainedDrivers))
	if others := c.Finished - v.view.Retained(); others > 0 {
		finished += ", and " + withCommas(others) + " kept by schedules or for a set time"
	}
	limit := "none"
	if p.MaxRetries > 0 {
		limit = strconv.Itoa(int(p.MaxRetries))
	}
	return []pair{
		{Name: "Queued drivers", Value: queued},
		{Name: "Launched drivers", Value: launched},
		{Name: "Waiting for retry", Value: withCommas(c.Retrying)},
		{Name: "Finished drivers kept", Value: finished},
		{Name: "Longest pause before a retry", Value: span(0, 1000*int64(p.RetryWaitMaxS))},
		{Name: "Retry limit", Value: limit},
	}
}
