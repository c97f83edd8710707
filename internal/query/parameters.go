package query

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// CacheBuster is the parameter that HTTP libraries add to get past caches. It has no meaning.
const CacheBuster = "_"

// ParseParameters parses the query string of a URL strictly. It returns an error where url.URL.Query and url.Values.Get
// would silently drop a value, because a list without its filter shows more than was meant. Only state, label and
// CacheBuster may have several different values.
func ParseParameters(raw string) (url.Values, error) {
	parameters, err := url.ParseQuery(raw)
	if err != nil {
		return nil, errors.New("cannot parse the query: separate parameters with &, and write % as %25 and ; as %3B")
	}
	for _, name := range slices.Sorted(maps.Keys(parameters)) {
		values, repeatable := parameters[name], name == "state" || name == "label" || name == CacheBuster
		if !repeatable && slices.ContainsFunc(values, func(v string) bool { return v != values[0] }) {
			return nil, fmt.Errorf("the parameter '%.200s' has several values: send only one", name)
		}
	}
	return parameters, nil
}

// ParseDriverQuery parses the URL parameters state, queue, user, agent, label, cause, name, runName, q, since, until, limit,
// why and stuck. If the result's Stuck is not nil, the caller must fill it in.
func ParseDriverQuery(v url.Values) (DriverQuery, error) {
	q := DriverQuery{
		Queue: v.Get("queue"), Name: v.Get("name"), User: v.Get("user"), Cause: NormalizeCause(v.Get("cause")),
		Text: strings.TrimSpace(v.Get("q")), RunName: v.Get("runName"), Agent: v.Get("agent"), Limit: 100,
	}
	q.rawCause = v.Get("cause")
	if err := (api.NamedRun{Name: q.RunName}).Validate(); q.RunName != "" && err != nil { // it is hashed for each driver
		return q, err
	}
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
	var err error
	if q.Period, err = ParsePeriod(v, time.UTC); err != nil {
		return q, err
	}
	if text := v.Get("limit"); text != "" {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 || n > 1000 {
			return q, errors.New("limit must be a number from 1 to 1000")
		}
		q.Limit = n
	}
	stuck := false
	for name, target := range map[string]*bool{"why": &q.Explain, "stuck": &stuck} {
		if text := v.Get(name); text != "" {
			if *target, err = strconv.ParseBool(text); err != nil {
				return q, errors.New(name + " must be true or false")
			}
		}
	}
	if stuck {
		q.Stuck = new(StuckCriteria)
	}
	return q, nil
}
