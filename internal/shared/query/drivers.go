package query

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/specwire"
)

// DriverQuery selects the drivers to list. Zero values do not filter.
type DriverQuery struct {
	States        []fsm.DriverState
	Queue, Name   string
	User          string
	Labels        []string       // all must match; each is key:value, or just a key
	Redactor      Redactor       // as for Summary, so that filters match what is shown
	Caller        Caller         // in drivers that they may change, filters also match what is redacted
	Cause         string         // see Cause
	Text          string         // substring of the ID, name, main class or user; case-insensitive
	SinceMs       int64          // submitted at this time or later
	UntilMs       int64          // submitted before this time
	Before, After uint64         // positions in acceptance order (see Page); set at most one
	Limit         int            // maximum number of drivers on a page; at least 1
	Why           bool           // also explain what queued drivers are waiting for
	Stuck         *StuckCriteria // if set, only drivers that are stuck at that time

	givenCause string // before Alike, which would disguise a secret that has digits
}

// ParseDriverQuery parses the URL parameters state, queue, user, label, cause, name, q, since, until, limit, why and
// stuck. If the result's Stuck is not nil, the caller must fill it in.
func ParseDriverQuery(v url.Values) (DriverQuery, error) {
	q := DriverQuery{
		Queue: v.Get("queue"), Name: v.Get("name"), User: v.Get("user"), Cause: NormalizeCause(v.Get("cause")), Text: strings.TrimSpace(v.Get("q")), Limit: 100,
	}
	q.givenCause = v.Get("cause")
	for _, list := range v["label"] {
		q.Labels = append(q.Labels, splitLabels(list)...)
	}
	for _, list := range v["state"] {
		for s := range strings.SplitSeq(list, ",") {
			state := fsm.DriverState(strings.ToUpper(strings.TrimSpace(s)))
			if !slices.Contains(fsm.DriverStates, state) {
				return q, fmt.Errorf("unknown state '%.200s': use %s", state, strings.Trim(fmt.Sprint(fsm.DriverStates), "[]"))
			}
			q.States = append(q.States, state)
		}
	}
	for name, ms := range map[string]*int64{"since": &q.SinceMs, "until": &q.UntilMs} {
		var err error
		if *ms, err = parseTime(v.Get(name)); err != nil {
			return q, fmt.Errorf("%s must be a time such as 2026-01-31T12:00:00Z, or milliseconds since 1970", name)
		}
	}
	if text := v.Get("limit"); text != "" {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 || n > 1000 {
			return q, errors.New("limit must be a number from 1 to 1000")
		}
		q.Limit = n
	}
	stuck := false
	for name, to := range map[string]*bool{"why": &q.Why, "stuck": &stuck} {
		var err error
		if text := v.Get(name); text != "" {
			if *to, err = strconv.ParseBool(text); err != nil {
				return q, errors.New(name + " must be true or false")
			}
		}
	}
	if stuck {
		q.Stuck = new(StuckCriteria)
	}
	return q, nil
}

// HasFilters reports whether q has any filter set.
func (q DriverQuery) HasFilters() bool {
	return len(q.States)+len(q.Labels) > 0 || q.Stuck != nil || q.Queue+q.Name+q.User+q.Cause+q.Text != "" || q.SinceMs != 0 || q.UntilMs != 0
}

// parseTime parses RFC 3339 or Unix milliseconds. It returns 0 for an empty string.
func parseTime(text string) (int64, error) {
	if text == "" {
		return 0, nil
	}
	if ms, err := strconv.ParseInt(text, 10, 64); err == nil {
		return ms, nil
	}
	t, err := time.Parse(time.RFC3339Nano, text)
	return t.UnixMilli(), err
}

// scanBudget is how many drivers are examined for one page, or twice as many if
// only active drivers are requested. If few drivers match the filter, the page
// ends early, and the next page continues there.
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

// Page returns one page.
func (q DriverQuery) Page(v *fsm.View) Page { return q.page(v, scanBudget) }

func (q DriverQuery) page(v *fsm.View, budget int) Page {
	q.Text = strings.ToLower(q.Text)
	if q.Stuck != nil && len(q.States) == 0 {
		q.States = []fsm.DriverState{fsm.DriverQueued, fsm.DriverLaunching, fsm.DriverKilling}
	}
	parts, alive := q.alive(v)
	if parts == nil || alive > budget {
		return q.scan(v, budget)
	}
	// The newest drivers are probably the active ones, in which case a short scan is fastest.
	if p := q.scan(v, alive); !p.Truncated {
		return p
	}
	return q.gather(v, parts)
}

// scan examines drivers in order.
func (q DriverQuery) scan(v *fsm.View, budget int) Page {
	var p Page
	var last, next uint64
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
	if q.After > 0 {
		v.After(q.After, visit)
	} else {
		v.Before(q.Before, visit)
	}
	return q.link(p, next)
}

// drivers visits drivers in any order until visit returns false.
type drivers func(visit func(*fsm.Driver) bool)

// alive returns the indexes that contain all drivers in the requested states, and
// their size; nil if a requested state has no index.
func (q DriverQuery) alive(v *fsm.View) (parts []drivers, n int) {
	if slices.ContainsFunc(q.States, fsm.DriverState.Terminal) {
		return nil, 0
	}
	c := v.Counts()
	switch {
	case !slices.Contains(q.States, fsm.DriverQueued):
	case q.Stuck != nil:
		parts, n = q.Stuck.queued(v), len(q.Stuck.Impossible)+countUnpaused(v)
	default:
		parts, n = append(parts, v.Waiting), n+c.Waiting
	}
	if slices.Contains(q.States, fsm.DriverRetrying) {
		parts, n = append(parts, v.Retrying), n+c.Retrying
	}
	if slices.ContainsFunc(q.States, fsm.DriverState.Active) {
		parts, n = append(parts, v.Active), n+c.Active
	}
	return parts, n
}

// gather builds the page from the indexes, because active drivers may be very old, behind 100,000 finished ones.
func (q DriverQuery) gather(v *fsm.View, parts []drivers) Page {
	var p Page
	most := q.Limit + 1 // one more shows that there is another page
	cut := func() {
		slices.SortFunc(p.Drivers, func(a, b *fsm.Driver) int {
			if q.After > 0 {
				return cmp.Compare(a.Seq, b.Seq)
			}
			return cmp.Compare(b.Seq, a.Seq)
		})
		p.Drivers = p.Drivers[:min(len(p.Drivers), most)]
	}
	for _, part := range parts {
		part(func(d *fsm.Driver) bool {
			p.Scanned++
			if (q.Before == 0 || d.Seq < q.Before) && d.Seq > q.After && q.Matches(v, d) {
				if p.Drivers = append(p.Drivers, d); len(p.Drivers) >= 2*most {
					cut()
				}
			}
			return true
		})
	}
	cut()
	if len(p.Drivers) < most {
		return q.link(p, 0)
	}
	p.Drivers = p.Drivers[:q.Limit]
	return q.link(p, p.Drivers[q.Limit-1].Seq)
}

// link orders a page newest first and sets its cursors. next is where the search continues, or 0 if it is
// complete.
func (q DriverQuery) link(p Page, next uint64) Page {
	if q.After > 0 {
		slices.Reverse(p.Drivers)
		p.Newer, p.Older = next, q.After+1
		if n := len(p.Drivers); n > 0 {
			p.Older = p.Drivers[n-1].Seq
		}
		return p
	}
	if p.Older = next; q.Before > 0 {
		p.Newer = q.Before - 1
		if len(p.Drivers) > 0 {
			p.Newer = p.Drivers[0].Seq
		}
	}
	return p
}

// Matches reports whether a driver passes q's filters.
func (q DriverQuery) Matches(v *fsm.View, d *fsm.Driver) bool {
	switch {
	case len(q.States) > 0 && !slices.Contains(q.States, d.State),
		q.Queue != "" && q.Queue != Queue(d),
		q.Name != "" && q.Name != d.Name,
		q.User != "" && q.User != d.User,
		d.SubmittedMs < q.SinceMs,
		q.UntilMs != 0 && d.SubmittedMs >= q.UntilMs:
		return false
	}
	if q.Stuck != nil && !q.Stuck.stuck(v, d) || !q.matchesLabels(d) || !q.matchesCause(d) {
		return false
	}
	return q.Text == "" || q.in(d.ID) || q.in(d.Name) || q.inMainClass(d) || q.in(d.User)
}

// matchesCause reports whether a driver has failed for the wanted reason. Messages are redacted before they are stored,
// so a real cause is compared by redacting it in the same way.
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
	return cause == NormalizeCause(q.Redactor.Redact(d.Spec, cmp.Or(q.givenCause, q.Cause)))
}

// inMainClass reports whether a driver's main class has the wanted text. Only its submission has the real one.
func (q DriverQuery) inMainClass(d *fsm.Driver) bool {
	if q.in(d.MainClass) {
		return true
	}
	return strings.Contains(d.MainClass, redact.Mask) && q.Caller.MayChange(d) && q.in(Redact(string(specwire.MainClass(d.Spec))))
}

func (q DriverQuery) in(s string) bool { return strings.Contains(strings.ToLower(s), q.Text) }

// CacheBuster is the parameter that HTTP libraries add to get past caches. It has no meaning.
const CacheBuster = "_"

// ParseParameters parses the query of a URL. It returns an error where url.URL.Query and url.Values.Get would drop
// a value, because a list without its filter shows more than was meant.
func ParseParameters(raw string) (url.Values, error) {
	all, err := url.ParseQuery(raw)
	if err != nil {
		return nil, errors.New("cannot parse the query: separate parameters with &, and write % as %25 and ; as %3B")
	}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		values, list := all[name], name == "state" || name == "label" || name == CacheBuster
		if !list && slices.ContainsFunc(values, func(v string) bool { return v != values[0] }) {
			return nil, fmt.Errorf("the parameter '%.200s' has several values: send only one", name)
		}
	}
	return all, nil
}
