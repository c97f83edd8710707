package ui

import (
	"fmt"
	"hash/fnv"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
)

// maxSearch is the maximum length of a search text, in bytes.
const maxSearch = 200

type listBody struct {
	Query        string
	Tags         []field // to search for
	Cause        string  // filter by failure cause
	Stuck        bool
	AnyCause     string // link to the list without that filter
	Filtered     bool
	Choices      []choice
	Groups       []group
	Regroup      string // link that toggles grouping by cause
	Lines        lines
	Total        int
	Looked       int
	Cut          bool
	First        string
	Newer, Older string
	Welcome      *welcome
}

// field is an input of the form that filters the list.
type field struct{ Name, Label, Value string }

type choice struct {
	State  fsm.DriverState
	Chosen bool
	Link   string // to the list with this state toggled
}

func (v *pageRequest) drivers() (any, error) {
	v.title = "All drivers"
	q, err := parseListQuery(v.r.URL.Query(), v.redactor())
	if err != nil {
		return nil, err
	}
	q.Caller = v.caller()
	v.search = q.Text
	if q.Stuck != nil {
		*q.Stuck = v.now()
	}
	params := v.r.URL.Query()
	failures := onlyFailures(&q)
	inGroups := failures && params.Get("group") != "none"
	if inGroups {
		q.Limit = groupedLimit
	}
	p := v.find(q)
	body := listBody{
		Query: q.Text, Cause: q.Cause, Stuck: q.Stuck != nil, AnyCause: listWith(params, "cause", ""), Total: v.view.Len(), Looked: p.Scanned,
		Tags:    []field{{"queue", "Queue", q.Queue}, {"user", "User", q.User}, {"label", "Label", query.JoinLabels(q.Labels)}},
		Choices: v.choices(q.States), Filtered: q.HasFilters(),
	}
	single := p.Drivers
	switch {
	case inGroups:
		causes := causesOn(&p)
		body.Groups, single = v.groups(causes, p.Older > 0)
		if len(body.Groups) > 0 {
			body.Regroup = listWith(params, "group", "none")
		}
	case failures:
		body.Regroup = listWith(params, "group", "")
	}
	body.Lines, body.Cut = v.driverLines(single), p.Truncated
	switch {
	case p.Truncated:
		body.Lines.Partial = moreMayMatch
	case p.Older > 0 || p.Newer > 0:
		body.Lines.Partial = moreMatch
	}
	v.finishLines(&body.Lines, "drivers", body.Lines.Partial != "")
	if q.Before > 0 || q.After > 0 {
		body.First = v.from("", 0)
	}
	if p.Newer > 0 {
		body.Newer = v.from("after", p.Newer)
	}
	if p.Older > 0 {
		body.Older = v.from("before", p.Older)
	}
	if body.Total == 0 {
		body.Welcome = v.welcome()
	}
	return body, nil
}

// parseListQuery parses the parameters of the list. Links to other pages
// contain a driver's position in the order of acceptance.
func parseListQuery(v url.Values, r query.Redactor) (query.DriverQuery, error) {
	q, err := query.ParseDriverQuery(v)
	if err != nil {
		return q, &problem{Status: http.StatusBadRequest, Text: "Invalid filter: " + err.Error() + ".",
			Link: "drivers", LinkTo: "All drivers"}
	}
	q.Redactor = r
	if len(q.Text) > maxSearch {
		return q, tooLong("drivers", "All drivers")
	}
	for name, to := range map[string]*uint64{"before": &q.Before, "after": &q.After} {
		if text := v.Get(name); text != "" {
			if *to, err = strconv.ParseUint(text, 10, 64); err != nil {
				return q, &problem{Status: http.StatusBadRequest, Text: name + " must be a number from a link in the list.",
					Link: "drivers", LinkTo: "The first page"}
			}
		}
	}
	return q, nil
}

func tooLong(link, to string) *problem {
	return &problem{Status: http.StatusBadRequest, Text: "The search text is too long.",
		Hint: "Use at most " + strconv.Itoa(maxSearch) + " characters.", Link: link, LinkTo: to}
}

// choices returns, for each state, a link that toggles it in the filter.
func (v *pageRequest) choices(chosen []fsm.DriverState) (choices []choice) {
	for _, s := range fsm.DriverStates {
		to := v.r.URL.Query()
		to.Del("state")
		for _, other := range fsm.DriverStates {
			if slices.Contains(chosen, other) != (other == s) {
				to.Add("state", string(other))
			}
		}
		choices = append(choices, choice{s, slices.Contains(chosen, s), listAt(to, "", 0)})
	}
	return choices
}

// find returns one page. If the text is the id of a driver or one of its tasks,
// it returns only that driver, wherever it is.
func (v *pageRequest) find(q query.DriverQuery) query.Page {
	if d, found := v.view.Driver(fsm.DriverOfTask(q.Text)); found {
		others := q
		if others.Text = ""; others.Matches(v.view, d) {
			return query.Page{Drivers: []*fsm.Driver{d}, Scanned: 1}
		}
	}
	return q.Page(v.view)
}

// from returns the link to the list with the same filters, starting at another
// position.
func (v *pageRequest) from(side string, place uint64) string {
	return listAt(v.r.URL.Query(), side, place)
}

// listWith returns the link to the first page of a list with one parameter changed.
func listWith(params url.Values, name, value string) string {
	to := maps.Clone(params)
	to.Del(name)
	if value != "" {
		to.Set(name, value)
	}
	return listAt(to, "", 0)
}

func listAt(to url.Values, side string, place uint64) string {
	to.Del("before")
	to.Del("after")
	if side != "" {
		to.Set(side, strconv.FormatUint(place, 10))
	}
	if len(to) == 0 {
		return "drivers"
	}
	return "drivers?" + to.Encode()
}

// listOf returns the link to all drivers in the matching states.
func listOf(belongs func(fsm.DriverState) bool) string {
	q := url.Values{}
	for _, s := range fsm.DriverStates {
		if belongs(s) {
			q.Add("state", string(s))
		}
	}
	return "drivers?" + q.Encode()
}

const (
	// groupRows limits the drivers shown per group of failures, and groupsShown the groups per page.
	groupRows   = 10
	groupsShown = 50
	// groupedLimit is how many failures are grouped for one page.
	groupedLimit = 2000
)

// group is several drivers that failed for the same reason.
type group struct {
	ID, Cause string
	Count     string
	Repeated  int // how many of them have been resubmitted
	Latest    stamp
	Lines     lines
	More      string // link to all of them, if there are more
}

// groups separates failures that share a cause from isolated ones. cut means that the list is truncated.
func (v *pageRequest) groups(causes []query.Group[*fsm.Driver], cut bool) (groups []group, single []*fsm.Driver) {
	for _, g := range causes {
		if len(g.Drivers) == 1 || g.Cause == "" {
			single = append(single, g.Drivers...)
			continue
		}
		sum := fnv.New64a()
		_, _ = sum.Write([]byte(g.Cause)) // never fails
		out := group{
			ID: fmt.Sprintf("cause-%x", sum.Sum64()), Cause: g.Cause, Count: counted(len(g.Drivers), cut), Latest: v.at(g.Drivers[0].ChangedMs),
			Lines: v.driverLines(g.Drivers[:min(len(g.Drivers), groupRows)]),
		}
		out.Lines.Of, out.Lines.Unlisted = out.ID, v.unlisted(g.Drivers[len(out.Lines.Rows):])
		if cut {
			out.Lines.Partial = moreMayMatch
		}
		v.finishLines(&out.Lines, out.ID, cut || len(g.Drivers) > groupRows)
		out.Repeated = resubmitted(g.Drivers)
		if cut || len(g.Drivers) > groupRows {
			out.More = v.root() + listWith(v.r.URL.Query(), "cause", g.Cause) // with the filters of this page
		}
		groups = append(groups, out)
	}
	return groups, single
}

// causesOn groups the failures on a page. If they have too many causes, the page ends earlier.
func causesOn(p *query.Page) []query.Group[*fsm.Driver] {
	causes := query.GroupByCause(p.Drivers, query.FailureCause)
	if len(causes) <= groupsShown {
		return causes
	}
	end := causes[groupsShown].Drivers[0].Seq
	p.Older, p.Truncated = end+1, false
	causes = causes[:groupsShown]
	for i := range causes {
		causes[i].Drivers = slices.DeleteFunc(causes[i].Drivers, func(d *fsm.Driver) bool { return d.Seq <= end })
	}
	return causes
}

// onlyFailures reports whether a list contains only drivers that have failed, for any reason.
func onlyFailures(q *query.DriverQuery) bool {
	return len(q.States) > 0 && q.Cause == "" && !slices.ContainsFunc(q.States, func(s fsm.DriverState) bool { return !failed(s) })
}

// failed reports whether drivers in this state have failed.
func failed(s fsm.DriverState) bool {
	return s == fsm.DriverRetrying || s.Terminal() && s != fsm.DriverFinished && s != fsm.DriverKilled
}

// resubmitted counts the drivers whose job another driver has taken over.
func resubmitted(drivers []*fsm.Driver) (n int) {
	for _, d := range drivers {
		if d.ResubmittedAs != "" {
			n++
		}
	}
	return n
}
