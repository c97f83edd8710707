package ui

import (
	"fmt"
	"hash/fnv"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
)

// This file builds the list of all drivers, with its filters and its pager. The cursors "before" and "after" are
// positions in the order of acceptance, so links stay valid while drivers come and go. A list that has only failures is
// grouped by cause; the overview uses the same groups.

// maxSearchBytes is the maximum length of a search text, in bytes.
const maxSearchBytes = 200

// listBody is the body of the list of drivers.
type listBody struct {
	Query        string        // the search text
	Tags         []filterInput // inputs that filter by queue, user and label
	Period       periodForm
	Cause        string // filter by failure cause
	Stuck        bool   // only stuck drivers are listed
	LacksLeader  bool   // the leader has not said which drivers could never run
	AnyCause     string // link to the list without the filter by cause
	Filtered     bool   // some filter is set
	Choices      []stateFilter
	Groups       []causeGroup
	Regroup      string   // link that toggles grouping by cause
	Lines        rowTable // the drivers that are in no group
	Total        int      // number of drivers that the visitor may see, regardless of filters
	Looked       int      // number of drivers that the search examined
	Cut          bool     // the search stopped early, and continues at Older
	First        string   // link to the first page; empty on that page
	Newer, Older string   // links to the adjacent pages, if there are any
	Welcome      *welcome // set if the cluster has no drivers yet
}

// filterInput is an input of the form that filters the list.
type filterInput struct{ Name, Label, Value string }

// periodForm has the inputs for the period of a list, which make it search the history.
type periodForm struct {
	Since, Until  string    // as in the URL
	CompleteSince timestamp // set if the period reaches further back than the history
}

// periodForm returns the form for the request's period. completeSince may be nil.
func (pr *pageRequest) periodForm(completeSince *time.Time) periodForm {
	form := periodForm{Since: pr.req.URL.Query().Get("since"), Until: pr.req.URL.Query().Get("until")}
	if completeSince != nil {
		form.CompleteSince = pr.timeAt(completeSince.UnixMilli())
	}
	return form
}

// stateFilter is a link that adds a state to the list's filter, or removes it.
type stateFilter struct {
	State  fsm.DriverState
	Chosen bool
	Link   string // to the list with this state toggled
}

// driversPage builds one page of the list of drivers.
func (pr *pageRequest) driversPage() (any, error) {
	pr.title = "All drivers"
	q, err := parseListQuery(pr.req.URL.Query(), pr.redactor())
	if err != nil {
		return nil, err
	}
	q.Period, _ = query.ParsePeriod(pr.req.URL.Query(), pr.cfg.Location) // parseListQuery has checked it, but read dates in UTC
	q.Caller = pr.callerOf(pr.req)
	pr.search = q.Text
	lacksLeader := q.Stuck != nil && !pr.fillStuck(q)
	params := pr.req.URL.Query()
	onlyFailures := selectsOnlyFailures(&q)
	grouped := onlyFailures && params.Get("group") != "none"
	if grouped {
		q.Limit = maxGroupedDrivers
	}
	page := pr.findDrivers(q)
	counts := pr.shownCounts()
	body := listBody{
		Query: q.Text, Cause: q.Cause, Stuck: q.Stuck != nil, LacksLeader: lacksLeader, AnyCause: listLinkWith(params, "cause", ""),
		Total: counts.Waiting + counts.Retrying + counts.Active + counts.Finished, Looked: page.Scanned,
		Tags:    []filterInput{{"queue", "Queue", q.Queue}, {"user", "User", q.User}, {"label", "Label", query.JoinLabels(q.Labels)}},
		Choices: pr.stateFilters(q.States), Filtered: q.HasFilters(), Period: pr.periodForm(q.CompleteSince(pr.view)),
	}
	if q.RunName != "" { // from the link on a driver's page
		body.Tags = append(body.Tags, filterInput{"runName", "Run name", q.RunName})
	}
	if q.Agent != "" { // from the link on the page of the agents
		body.Tags = append(body.Tags, filterInput{"agent", "Agent", q.Agent})
	}
	ungrouped := page.Drivers
	switch {
	case grouped:
		var causes []query.Group[*fsm.Driver]
		causes, page = groupPageByCause(page)
		body.Groups, ungrouped = pr.causeGroups(causes, page.Older > 0)
		if len(body.Groups) > 0 {
			body.Regroup = listLinkWith(params, "group", "none")
		}
	case onlyFailures:
		body.Regroup = listLinkWith(params, "group", "")
	}
	body.Lines = pr.driverTable(ungrouped)
	body.Cut = page.Truncated
	switch {
	case page.Truncated, lacksLeader:
		body.Lines.Partial = moreMayMatch
	case page.Older > 0 || page.Newer > 0:
		body.Lines.Partial = moreMatch
	}
	pr.finishTable(&body.Lines, "drivers", body.Lines.Partial != "")
	if q.Before > 0 || q.After > 0 {
		body.First = listLinkAt(pr.req.URL.Query(), "", 0)
	}
	if page.Newer > 0 {
		body.Newer = listLinkAt(pr.req.URL.Query(), "after", page.Newer)
	}
	if page.Older > 0 {
		body.Older = listLinkAt(pr.req.URL.Query(), "before", page.Older)
	}
	if pr.view.Len() == 0 {
		body.Welcome = pr.welcome()
	}
	return body, nil
}

// parseListQuery parses the filters and the cursors of the list. Its errors are of type *pageError.
func parseListQuery(params url.Values, redactor query.Redactor) (query.DriverQuery, error) {
	q, err := query.ParseDriverQuery(params)
	if err != nil {
		return q, &pageError{Status: http.StatusBadRequest, Text: "Invalid filter: " + err.Error() + ".",
			Link: "drivers", LinkTo: "All drivers"}
	}
	q.Redactor = redactor
	if len(q.Text) > maxSearchBytes {
		return q, searchTooLong("drivers", "All drivers")
	}
	for name, cursor := range map[string]*uint64{"before": &q.Before, "after": &q.After} {
		if text := params.Get(name); text != "" {
			if *cursor, err = strconv.ParseUint(text, 10, 64); err != nil {
				return q, &pageError{Status: http.StatusBadRequest, Text: name + " must be a number from a link in the list.",
					Link: "drivers", LinkTo: "The first page"}
			}
		}
	}
	return q, nil
}

// searchTooLong returns the error for a search text that exceeds maxSearchBytes, with a link back to the unfiltered
// page.
func searchTooLong(link, linkText string) *pageError {
	return &pageError{Status: http.StatusBadRequest, Text: "The search text is too long.",
		Hint: "Use at most " + strconv.Itoa(maxSearchBytes) + " characters.", Link: link, LinkTo: linkText}
}

// stateFilters returns, for each state, a link that toggles it in the filter.
func (pr *pageRequest) stateFilters(chosen []fsm.DriverState) (choices []stateFilter) {
	for _, s := range fsm.DriverStates {
		params := pr.req.URL.Query()
		params.Del("state")
		for _, other := range fsm.DriverStates {
			// Keep every chosen state, but invert the choice of s.
			if slices.Contains(chosen, other) != (other == s) {
				params.Add("state", string(other))
			}
		}
		choices = append(choices, stateFilter{s, slices.Contains(chosen, s), listLinkAt(params, "", 0)})
	}
	return choices
}

// findDrivers returns one page of drivers. If the search text is the ID of a driver or of one of its tasks, it returns
// only that driver, provided that the other filters match. A scan might stop before it got there.
func (pr *pageRequest) findDrivers(q query.DriverQuery) query.Page {
	if d, found := pr.view.Driver(fsm.DriverOfTask(q.Text)); found {
		withoutText := q
		withoutText.Text = ""
		if withoutText.Matches(pr.view, d) {
			return query.Page{Drivers: []*fsm.Driver{d}, Scanned: 1}
		}
	}
	return q.Page(pr.view)
}

// listLinkWith returns the link to the first page of a list with one parameter changed.
func listLinkWith(params url.Values, name, value string) string {
	changed := maps.Clone(params)
	changed.Del(name)
	if value != "" {
		changed.Set(name, value)
	}
	return listLinkAt(changed, "", 0)
}

// listLinkAt returns the link to the list with these parameters, which it modifies. direction is "before" or "after"
// for the page on that side of cursor, or "" for the first page.
func listLinkAt(params url.Values, direction string, cursor uint64) string {
	params.Del("before")
	params.Del("after")
	if direction != "" {
		params.Set(direction, strconv.FormatUint(cursor, 10))
	}
	if len(params) == 0 {
		return "drivers"
	}
	return "drivers?" + params.Encode()
}

// listLinkForStates returns the link to all drivers in the matching states.
func listLinkForStates(belongs func(fsm.DriverState) bool) string {
	q := url.Values{}
	for _, s := range fsm.DriverStates {
		if belongs(s) {
			q.Add("state", string(s))
		}
	}
	return "drivers?" + q.Encode()
}

const (
	// maxGroupRows limits the drivers shown per group of failures, and maxGroups the groups per page.
	maxGroupRows = 10
	maxGroups    = 50
	// maxGroupedDrivers is the size of a page that is grouped by cause.
	maxGroupedDrivers = 2000
)

// causeGroup is a collapsible group of drivers that failed for the same reason.
type causeGroup struct {
	ID, Cause string // HTML ID; a hash of Cause, so that it is stable across refreshes
	Count     string // number of drivers, formatted by formatCount
	Repeated  int    // number of its drivers that have been resubmitted
	Latest    timestamp
	Lines     rowTable
	More      string // link to all drivers with this cause, if Lines does not show all
}

// causeGroups returns a group for each cause that several drivers share, and the remaining drivers. truncated means
// that causes does not cover all matching drivers, so the groups may be incomplete.
func (pr *pageRequest) causeGroups(causes []query.Group[*fsm.Driver], truncated bool) (groups []causeGroup, ungrouped []*fsm.Driver) {
	for _, g := range causes {
		if len(g.Drivers) == 1 || g.Cause == "" {
			ungrouped = append(ungrouped, g.Drivers...)
			continue
		}
		sum := fnv.New64a()
		_, _ = sum.Write([]byte(g.Cause)) // never fails
		out := causeGroup{
			ID: fmt.Sprintf("cause-%x", sum.Sum64()), Cause: g.Cause, Count: formatCount(len(g.Drivers), truncated),
			Latest: pr.timeAt(g.Drivers[0].ChangedMs),
			Lines:  pr.driverTable(g.Drivers[:min(len(g.Drivers), maxGroupRows)]),
		}
		out.Lines.Of, out.Lines.Unlisted = out.ID, pr.unlistedActions(g.Drivers[len(out.Lines.Rows):])
		if truncated {
			out.Lines.Partial = moreMayMatch
		}
		pr.finishTable(&out.Lines, out.ID, truncated || len(g.Drivers) > maxGroupRows)
		out.Repeated = countResubmitted(g.Drivers)
		if truncated || len(g.Drivers) > maxGroupRows {
			out.More = pr.root() + listLinkWith(pr.req.URL.Query(), "cause", g.Cause) // with the filters of this page
		}
		groups = append(groups, out)
	}
	return groups, ungrouped
}

// groupPageByCause groups the failures on a page. If they have more than maxGroups causes, it ends the page just before
// the first driver with a further cause, and returns a page whose Older makes the next one begin with that driver.
func groupPageByCause(page query.Page) ([]query.Group[*fsm.Driver], query.Page) {
	causes := query.GroupByCause(page.Drivers, query.FailureCause)
	if len(causes) <= maxGroups {
		return causes, page
	}
	end := causes[maxGroups].Drivers[0].Seq
	page.Older, page.Truncated = end+1, false
	causes = causes[:maxGroups]
	for i := range causes {
		causes[i].Drivers = slices.DeleteFunc(causes[i].Drivers, func(d *fsm.Driver) bool { return d.Seq <= end })
	}
	return causes, page
}

// selectsOnlyFailures reports whether a query selects only drivers that have failed, and does not already filter by
// cause.
func selectsOnlyFailures(q *query.DriverQuery) bool {
	return len(q.States) > 0 && q.Cause == "" && !slices.ContainsFunc(q.States, func(s fsm.DriverState) bool { return !isFailure(s) })
}

// isFailure reports whether drivers in this state have failed.
func isFailure(s fsm.DriverState) bool {
	return s == fsm.DriverRetrying || (s.Terminal() && s != fsm.DriverFinished && s != fsm.DriverKilled)
}

// countResubmitted counts the drivers whose job another driver has taken over.
func countResubmitted(drivers []*fsm.Driver) (n int) {
	for _, d := range drivers {
		if d.ResubmittedAs != "" {
			n++
		}
	}
	return n
}
