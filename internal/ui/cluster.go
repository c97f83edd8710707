package ui

import (
	"slices"
	"strconv"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
)

// clusterBody is the body of the cluster page, which shows the nodes, the log, the framework and the limits as this
// node sees them.
type clusterBody struct {
	Nodes     []nodeRow
	Order     sorting
	Raft      []field
	Framework []field
	FwState   fsm.FrameworkState
	Policy    []field
	Events    []journalRow // latest first
	Quiet     bool         // nothing has happened within the last hour, and Events are older
	Voters    int
	Needed    int // number of voters that make a majority
}

// journalRow is one event of the cluster's journal.
type journalRow struct {
	At   timestamp
	Text string
}

// nodeRow is a node in the table of the cluster page.
type nodeRow struct {
	ID, Role    string
	This        bool   // it is the node that serves the page
	Health      string // healthy, warning, unhealthy or unreachable
	Problem     string
	Warnings    []string  // from the node itself, and about its leader eligibility and its certificates
	LastContact timestamp // not set for this node
	WebUI       string    // empty unless it is safe to link to
	REST        string
	Raft        string
	Version     string
}

// nodeOrders has the sortable columns of the table of nodes.
var nodeOrders = comparisons[nodeRow]{
	"id":      byText(func(m nodeRow) string { return m.ID }),
	"role":    byText(func(m nodeRow) string { return m.Role }),
	"health":  byText(func(m nodeRow) string { return m.Health }),
	"contact": byNumber(func(m nodeRow) int64 { return m.LastContact.ms }),
	"version": byText(func(m nodeRow) string { return m.Version }),
}

// clusterPage builds the cluster page.
func (pr *pageRequest) clusterPage() (any, error) {
	pr.title = "Cluster"
	c := pr.cluster
	body := &clusterBody{FwState: pr.view.Framework().State}
	now := pr.cfg.Clock()
	for _, n := range c.Nodes {
		row := nodeRow{
			ID: n.ID, Role: "follower", This: n.ID == pr.cfg.NodeID, Health: "healthy", Problem: n.Problem,
			REST: n.REST, Raft: n.Raft, Version: n.Version,
		}
		if n.CannotLead != "" {
			row.Warnings = append(row.Warnings, "cannot lead: "+n.CannotLead)
		}
		if n.Warning != "" {
			row.Warnings = append(row.Warnings, n.Warning)
		}
		for _, cert := range c.Certificates {
			if cert.Node == n.ID && cert.Warning != "" {
				row.Warnings = append(row.Warnings, cert.Warning)
			}
		}
		switch {
		case pr.isUnreachable(&n):
			row.Health = "unreachable"
		case !n.Healthy || n.Differs:
			row.Health = "unhealthy"
		case n.Problem != "" || len(row.Warnings) > 0:
			row.Health = "warning"
		}
		switch {
		case n.ID == c.Leader:
			row.Role = "leader"
		case !n.Voter:
			row.Role = "non-voter"
		}
		if n.Voter {
			body.Voters++
		}
		if !row.This && !n.LastContact.IsZero() {
			row.LastContact = pr.timeAt(n.LastContact.UnixMilli())
		}
		if isWebURL(n.WebUI) {
			row.WebUI = n.WebUI
		}
		body.Nodes = append(body.Nodes, row)
	}
	body.Order = sortRows(pr, "nodes", body.Nodes, nodeOrders, false)
	body.Needed = body.Voters/2 + 1
	body.Raft = []field{
		{Name: "Leader", Value: orDash(c.Leader)},
		{Name: "Term", Value: strconv.FormatUint(c.Term, 10)},
		{Name: "Commit index", Value: withCommas(c.CommitIndex)},
		{Name: "Applied index of this node", Value: withCommas(pr.view.Index())},
	}
	if c.Problem != "" {
		body.Raft = append(body.Raft, field{Name: "This node", Value: c.Problem})
	}
	body.Framework = pr.frameworkFields(now)
	body.Policy = pr.policyFields()
	body.Events, body.Quiet = pr.recentEvents(now)
	return body, nil
}

// maxQuietEvents is how many events are shown after an hour in which nothing happened.
const maxQuietEvents = 10

// recentEvents returns the events of the last hour, latest first. If there are only older ones, it returns up to
// maxQuietEvents of those, and sets quiet.
func (pr *pageRequest) recentEvents(now time.Time) (events []journalRow, quiet bool) {
	all := query.Journal(pr.view, false)
	firstOld := slices.IndexFunc(all, func(e api.ClusterEvent) bool { return now.Sub(e.At) >= time.Hour })
	switch {
	case firstOld == 0:
		all, quiet = all[:min(len(all), maxQuietEvents)], true
	case firstOld > 0:
		all = all[:firstOld]
	}
	for i := range all {
		events = append(events, journalRow{pr.timeAt(all[i].At.UnixMilli()), restyle(all[i].Detailed())})
	}
	return events, quiet
}

// frameworkFields describes the dispatcher's Mesos framework. Only the leader knows the details of the subscription.
func (pr *pageRequest) frameworkFields(now time.Time) []field {
	fw := pr.view.Framework()
	out := []field{
		{Name: "Mesos Framework ID", Value: orDash(fw.ID)},
		{Name: "Mesos master", Value: query.Redact(orDash(fw.Master))},
		{Name: "State since", At: pr.timeAt(fw.SinceMs)},
	}
	if fw.Message != "" {
		out = append(out, field{Name: "Message", Value: query.Redact(fw.Message)})
	}
	st := pr.source.Status()
	switch {
	case !st.Leading:
		out = append(out, field{Name: "Subscription", Value: "held by the leader"})
	case st.Subscribed:
		out = append(out, field{Name: "Subscription", Value: "held by this node for " + formatSpan(st.Since.UnixMilli(), now.UnixMilli())})
	default:
		out = append(out, field{Name: "Subscription", Value: "this node is the leader and is trying to subscribe"})
		if st.Err != nil {
			out = append(out, field{Name: "Last error", Value: query.Redact(st.Err.Error())})
		}
	}
	return out
}

// policyFields shows the numbers of drivers against the limits of the replicated policy.
func (pr *pageRequest) policyFields() []field {
	p := pr.view.Policy()
	c := pr.view.Counts()
	queued, launched := withCommas(c.Waiting), withCommas(c.Active)
	// Depending on the policy, MaxDrivers limits either the launched drivers or the queued ones.
	if limitSuffix := " of at most " + withCommas(int(p.MaxDrivers)); p.MaxDriversCountsLaunched {
		launched += limitSuffix
	} else {
		countedQueued := pr.view.Backlog().Shared
		queued = withCommas(countedQueued) + limitSuffix
		if p.FairShares { // the total can exceed the limit
			queued = withCommas(countedQueued) + " in all (at most " + withCommas(int(p.MaxDrivers)) + " in each queue)"
		}
		if c.Waiting > countedQueued {
			queued += ", and " + withCommas(c.Waiting-countedQueued) + " held back"
		}
	}
	finished := withCommas(pr.view.Retained()) + " of at most " + withCommas(int(p.RetainedDrivers))
	if others := c.Finished - pr.view.Retained(); others > 0 {
		finished += ", and " + withCommas(others) + " kept by schedules or for a set time"
	}
	limit := "none"
	if p.MaxRetries > 0 {
		limit = strconv.Itoa(int(p.MaxRetries))
	}
	return []field{
		{Name: "Queued drivers", Value: queued},
		{Name: "Launched drivers", Value: launched},
		{Name: "Waiting for retry", Value: withCommas(c.Retrying)},
		{Name: "Finished drivers kept", Value: finished},
		{Name: "Longest pause before a retry", Value: formatSpan(0, 1000*int64(p.RetryWaitMaxS))},
		{Name: "Retry limit", Value: limit},
	}
}
