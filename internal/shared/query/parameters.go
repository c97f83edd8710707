package query

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
)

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
