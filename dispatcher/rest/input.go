package rest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
)

// writes reports whether the request's method is one that changes things.
func (x *exchange) writes() bool {
	return x.r.Method != http.MethodGet && x.r.Method != http.MethodHead && x.r.Method != http.MethodOptions
}

// hasEmptySegment reports whether a write to one of our own paths lacks a segment, probably because of an unset
// variable. Without that segment, the path might match another route.
func (x *exchange) hasEmptySegment() bool {
	if x.route.spark || !x.writes() && !x.changes() || !strings.Contains(x.r.URL.EscapedPath(), "//") {
		return false
	}
	return x.route.name != errorRoute || x.s.pathFailure(x.arg).status == http.StatusNotFound
}

// checkQuery refuses a malformed query, and a write with a parameter that its route doesn't have: the client
// may believe that it asked for a dry run. Spark's routes ignore both, as Spark's server does.
func (x *exchange) checkQuery() *failure {
	if x.r.URL.RawQuery == "" || x.route.spark || x.route.role == rolePublic {
		return nil
	}
	parameters, err := query.ParseParameters(x.r.URL.RawQuery)
	if err != nil {
		return badRequest("%v", err)
	}
	if !x.writes() {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(parameters)) {
		if !slices.Contains(x.route.parameters, name) && name != query.CacheBuster && name != "consistency" { // these two ask nothing of a write
			return badRequest("unknown parameter '%s'; GET /v1/openapi.json lists the parameters of this request", wording.Truncate(name))
		}
	}
	_, f := x.consistency()
	return f
}

// readInto decodes the body, which must be a single JSON object, into v.
func (x *exchange) readInto(v any) *failure {
	body, release, f := x.body()
	if f != nil {
		return f
	}
	defer release()
	if err := decodeStrictly(body, v); err != nil {
		return &failure{status: 400, outcome: notExecuted, message: malformedPrefix + err.Error()}
	}
	return nil
}

// arrayIndex matches the indexes in the path of a field, which only some versions of Go report.
var arrayIndex = regexp.MustCompile(`(?:\.\d+)+(\.|$)`)

// decodeStrictly rejects unknown fields, so that a misspelled field isn't
// silently ignored. Errors name fields but never contain values, which may be
// secret.
func decodeStrictly(body []byte, v any) error {
	if len(bytes.TrimSpace(body)) == 0 {
		return errors.New("the body is empty; it must be a JSON object")
	}
	d := json.NewDecoder(bytes.NewReader(body))
	d.DisallowUnknownFields()
	err := d.Decode(v)
	var kind *json.UnmarshalTypeError
	switch {
	case errors.As(err, &kind) && kind.Field != "":
		return fmt.Errorf("'%s' has an invalid value (a JSON %s)", wording.Truncate(arrayIndex.ReplaceAllString(kind.Field, "$1")), firstWord(kind.Value))
	case errors.As(err, &kind):
		return errors.New("the body must be a JSON object")
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return errors.New("the JSON text is truncated")
	case err != nil:
		return errors.New(wording.Truncate(strings.TrimPrefix(err.Error(), "json: ")))
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return errors.New("the body contains more than one value")
	}
	return nil
}

func firstWord(s string) string {
	word, _, _ := strings.Cut(s, " ")
	return word
}
