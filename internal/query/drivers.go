package query

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/specpb"
)

// This file lists drivers, page by page. The state has no index for most filters, so a page normally comes from a scan
// in order of acceptance, which scanBudget bounds. A query for unfinished drivers can use the state's indexes instead;
// see DriverQuery.page.

// DriverQuery selects the drivers to list. Zero values do not filter.
type DriverQuery struct {
	States        []fsm.DriverState
	Queue, Name   string
	User          string
	Labels        []string       // all must match; each is key:value, or just a key
	Redactor      Redactor       // as for Summary, so that filters match what is shown
	Caller        Caller         // in drivers that the caller may change, filters also match redacted text
	Cause         string         // a normalized cause; see FailureCause
	Agent         string         // the ID or the host of the agent of any attempt
	RunName       string         // the name of a named run
	Text          string         // substring of the ID, name, main class or user; case-insensitive
	fsm.Period                   // when it was submitted; if set, the history is searched too
	Before, After uint64         // positions in acceptance order (see Page); set at most one
	Limit         int            // maximum number of drivers on a page; at least 1
	Explain       bool           // also explain what queued drivers are waiting for
	Stuck         *StuckCriteria // if set, only drivers that are stuck by these criteria

	rawCause string // Cause before NormalizeCause, which would disguise a secret that has digits
}

// HasFilters reports whether q has any filter set.
func (q DriverQuery) HasFilters() bool {
	return len(q.States) > 0 || len(q.Labels) > 0 || q.Stuck != nil ||
		q.Queue != "" || q.Name != "" || q.User != "" || q.Cause != "" || q.Text != "" ||
		q.Agent != "" || q.RunName != "" || q.SinceMs != 0 || q.UntilMs != 0
}

// scanBudget is the maximum number of drivers that a scan examines for one page. If few drivers match the filters, the
// page ends early, and the next page continues from there. A page that falls back on the indexes can examine up to
// twice as many.
const scanBudget = 50_000

// Page is one page of drivers, newest first. Its cursors are positions in acceptance order, which stay valid as
// drivers are submitted or removed.
type Page struct {
	Drivers   []*fsm.Driver
	Older     uint64 // the Before value for the next older page, or 0 if there is none
	Newer     uint64 // the After value for the next newer page, or 0 if there is none
	Scanned   int    // number of drivers examined
	Truncated bool   // the page ended early because the scan budget ran out
}

// Page returns the page of matching drivers that q.Before or q.After selects, or the newest one if both are 0.
func (q DriverQuery) Page(v *fsm.View) Page { return q.page(v, scanBudget) }

// stuckStates are the states that a query for stuck drivers searches by default. A retry that is overdue also has a
// StuckCriteria.Cause, for webhooks, but lists show it as failing.
var stuckStates = []fsm.DriverState{fsm.DriverQueued, fsm.DriverLaunching, fsm.DriverRunning, fsm.DriverKilling}

// FindImpossible sets q.Stuck.Impossible for all drivers that can be on q's page. It passes their IDs to ask
// in portions, so that no question to the leader takes long.
func (q DriverQuery) FindImpossible(v *fsm.View, ask func(ids []string) (map[string]string, error)) error {
	criteria, missing := q.Stuck, q.Limit+1 // one more shows that there is another page
	criteria.Impossible = make(map[string]string)
	q.Stuck, q.Limit = nil, problemScanBudget
	if len(q.States) == 0 {
		q.States = stuckStates
	}
	for more := true; more && missing > 0; {
		portion := q.Page(v)
		if q.After > 0 {
			q.After, more = portion.Newer, portion.Newer > 0
		} else {
			q.Before, more = portion.Older, portion.Older > 0
		}
		if len(portion.Drivers) == 0 {
			continue
		}
		ids := make([]string, len(portion.Drivers))
		for i, d := range portion.Drivers {
			ids[i] = d.ID
		}
		reasons, err := ask(ids)
		if err != nil {
			return err
		}
		maps.Copy(criteria.Impossible, reasons)
		for _, d := range portion.Drivers {
			if criteria.isStuck(v, d) {
				missing--
			}
		}
	}
	return nil
}

// page implements Page with the given scan budget. It uses the indexes only if they cover all requested states, and
// have no more drivers than the budget.
func (q DriverQuery) page(v *fsm.View, budget int) Page {
	q.Text = strings.ToLower(q.Text)
	if q.Stuck != nil && len(q.States) == 0 {
		q.States = stuckStates
	}
	indexes, indexed := q.stateIndexes(v)
	if indexes == nil || indexed > budget {
		return q.scan(v, budget)
	}
	// The newest drivers are probably the active ones, in which case a short scan is fastest.
	if p := q.scan(v, indexed); !p.Truncated {
		return p
	}
	return q.pageFromIndexes(v, indexes)
}

// scan builds a page by examining drivers in order of acceptance, away from the cursor, until the page is full or
// budget drivers have been examined.
func (q DriverQuery) scan(v *fsm.View, budget int) Page {
	var p Page
	var last, next uint64 // the Seq of the last driver examined, and the cursor if the scan stops early
	visit := func(d *fsm.Driver) bool {
		if full := len(p.Drivers) == q.Limit; full || p.Scanned == budget {
			next, p.Truncated = last, !full
			return false
		}
		p.Scanned++
		last = d.Seq
		if q.Matches(v, d) {
			p.Drivers = append(p.Drivers, d)
		}
		return true
	}
	switch {
	case q.searchesHistory():
		texts := append([]string{q.Text, q.Name, q.User}, q.Labels...)
		v.History(fsm.Search{Period: q.Period, States: q.States, Before: q.Before, After: q.After, Texts: texts}, visit)
	case q.After > 0:
		v.After(q.After, visit)
	default:
		v.Before(q.Before, visit)
	}
	return q.withCursors(p, next)
}

// driverSeq iterates over some drivers in any order, until visit returns false.
type driverSeq func(visit func(*fsm.Driver) bool)

// stateIndexes returns the indexes of the state that together contain all drivers in q.States, and an upper bound on
// their total size. It returns nil if q.States is empty or has a terminal state.
func (q DriverQuery) stateIndexes(v *fsm.View) (indexes []driverSeq, n int) {
	if slices.ContainsFunc(q.States, fsm.DriverState.Terminal) {
		return nil, 0
	}
	c := v.Counts()
	switch {
	case !slices.Contains(q.States, fsm.DriverQueued):
	case q.Stuck != nil:
		indexes, n = q.Stuck.queuedCandidates(v), len(q.Stuck.Impossible)+countUnpaused(v)
	default:
		indexes, n = append(indexes, v.Waiting), n+c.Waiting
	}
	if slices.Contains(q.States, fsm.DriverRetrying) {
		indexes, n = append(indexes, v.Retrying), n+c.Retrying
	}
	if slices.ContainsFunc(q.States, fsm.DriverState.Active) {
		indexes, n = append(indexes, v.Active), n+c.Active
	}
	return indexes, n
}

// pageFromIndexes builds a page from indexes, which finds unfinished drivers even if they are very old and lie behind
// 100,000 finished ones. The indexes are not in order of acceptance, so it visits them completely, and keeps the
// matches that are nearest to the cursor.
func (q DriverQuery) pageFromIndexes(v *fsm.View, indexes []driverSeq) Page {
	var p Page
	keep := q.Limit + 1 // one more shows that there is another page
	sortAndTrim := func() {
		slices.SortFunc(p.Drivers, func(a, b *fsm.Driver) int {
			if q.After > 0 {
				return cmp.Compare(a.Seq, b.Seq)
			}
			return cmp.Compare(b.Seq, a.Seq)
		})
		p.Drivers = p.Drivers[:min(len(p.Drivers), keep)]
	}
	for _, index := range indexes {
		for d := range index {
			p.Scanned++
			if (q.Before == 0 || d.Seq < q.Before) && d.Seq > q.After && q.Matches(v, d) {
				p.Drivers = append(p.Drivers, d)
				if len(p.Drivers) >= 2*keep {
					sortAndTrim()
				}
			}
		}
	}
	sortAndTrim()
	if len(p.Drivers) < keep {
		return q.withCursors(p, 0)
	}
	p.Drivers = p.Drivers[:q.Limit]
	return q.withCursors(p, p.Drivers[q.Limit-1].Seq)
}

// withCursors orders the drivers of p newest first, and sets its cursors. next is the position at which the search
// continues in its direction, or 0 if it is complete.
func (q DriverQuery) withCursors(p Page, next uint64) Page {
	if q.After > 0 {
		slices.Reverse(p.Drivers)
		p.Newer, p.Older = next, q.After+1
		if n := len(p.Drivers); n > 0 {
			p.Older = p.Drivers[n-1].Seq
		}
		return p
	}
	p.Older = next
	if q.Before > 0 {
		p.Newer = q.Before - 1
		if len(p.Drivers) > 0 {
			p.Newer = p.Drivers[0].Seq
		}
	}
	return p
}

// Matches reports whether d passes q's filters. It ignores the cursors, and expects q.Text in lower case.
func (q DriverQuery) Matches(v *fsm.View, d *fsm.Driver) bool {
	switch {
	case len(q.States) > 0 && !slices.Contains(q.States, d.State),
		q.Queue != "" && q.Queue != Queue(d),
		q.Name != "" && q.Name != d.Name,
		q.User != "" && q.User != d.User,
		q.Agent != "" && !slices.ContainsFunc(d.Attempts, q.matchesAgent),
		!q.Contains(d.SubmittedMs):
		return false
	}
	if (q.Stuck != nil && !q.Stuck.isStuck(v, d)) || !q.matchesLabels(d) || !q.matchesCause(d) || !q.matchesRunName(d) {
		return false
	}
	return q.Text == "" || q.containsText(d.ID) || q.containsText(d.Name) || q.matchesMainClass(d) || q.containsText(d.User)
}

// matchesAgent reports whether an attempt was launched on q.Agent.
func (q DriverQuery) matchesAgent(a *fsm.Attempt) bool {
	return a.AgentID == q.Agent || strings.EqualFold(a.AgentHost, q.Agent)
}

// matchesCause reports whether the cause of d's last failure is q.Cause. Messages are redacted before they are stored,
// so a wanted cause that contains a secret can only match after it has been redacted in the same way. That is done only
// for a caller who may change d.
func (q DriverQuery) matchesCause(d *fsm.Driver) bool {
	if q.Cause == "" {
		return true
	}
	cause := FailureCause(d)
	if cause == q.Cause {
		return true
	}
	if !strings.Contains(cause, redact.Mask) || !q.Caller.MayChange(d) {
		return false
	}
	return cause == NormalizeCause(q.Redactor.Redact(d.Spec, cmp.Or(q.rawCause, q.Cause)))
}

// matchesMainClass reports whether d's main class contains q.Text. The record has the main class with the submission's
// secrets masked. For a caller who may change d, the original in the submission is searched too.
func (q DriverQuery) matchesMainClass(d *fsm.Driver) bool {
	if q.containsText(d.MainClass) {
		return true
	}
	return strings.Contains(d.MainClass, redact.Mask) && q.Caller.MayChange(d) && q.containsText(Redact(string(specpb.MainClass(d.Spec))))
}

// containsText reports whether s contains q.Text, which must be in lower case, ignoring the case of s.
func (q DriverQuery) containsText(s string) bool { return strings.Contains(strings.ToLower(s), q.Text) }
