package httpapi_test

import (
	"math"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/httpapi"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/operator"
)

func TestAFloatMayHaveMoreDigitsButNoNumberIsRounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		echo := httpapi.Query("echo", func(_ *counters, m map[string]any) (map[string]any, error) { return m, nil })
		h := serve(t, 1).handlerFor(routes[0], echo)
		for number, want := range map[string]string{
			"0.10000000000000001":     "[0.1]",
			"-0.10000000000000000555": "[-0.1]",
			"1.0000000000000001E-01":  "[0.1]",
			"9.9999999999999992e+22":  "[1e+23]",
			"4.9406564584124654e-324": "[5e-324]",
			"0.000":                   "[0]",
			"9007199254740992":        "[9007199254740992]",
			"9007199254740993":        "rounds",
			"9007199254740993.0":      "rounds",
			"1152921504606846976":     "rounds", // a float64 holds it, but is written as 1152921504606847000
			"0.100000000000000001":    "rounds",
			"12345678901234567.89":    "rounds",
			"1e-400":                  "rounds",
			"1e400":                   "not valid",
		} {
			assert.Contains(t, record(t.Context(), h, "/echo", `{"a": {"b": [`+number+`]}}`).Body, want)
		}
		added := record(t.Context(), h, "/add", `{"N": 7, "Note": {"a": 0.10000000000000001}}`, "Idempotency-Key", "1")
		assert.Equal(t, "the result of a command", added.Body.String(), "7\n")
	})
}

type report struct{ Stats any }

var (
	badReport = report{map[string]any{"count": 1, "means": []float64{1, math.Inf(1)}}}
	reportOn  = raftstore.Register(&kinds, "report", func(*counters, owned) (report, error) { return badReport, nil })
)

func TestTheErrorForAResultThatJSONCannotHoldNamesTheField(t *testing.T) {
	const field = "Stats.means[1]"
	synctest.Test(t, func(t *testing.T) {
		s := serve(t, 1)
		_, err := reportOn.Do(s.Ctx(), s.Leader().Inside(), owned{})
		assert.ErrorIs(t, "Do", err, raftstore.ErrResultLost)
		assert.Contains(t, err, field)

		h := s.handlerFor(routes[0], httpapi.Kind("report", reportOn),
			httpapi.Query("read", func(*counters, int) (report, error) { return badReport, nil }),
			httpapi.Watch("events", strings.Fields, func(string, httpapi.Executed) []report { return []report{badReport} }))
		assert.Contains(t, record(t.Context(), h, "/report", "{}", "Idempotency-Key", "1").Body, field)
		read := record(t.Context(), h, "/read", "0")
		assert.Contains(t, read.Body, field)
		record(t.Context(), h, "/add", `{"Name": "a"}`, "Idempotency-Key", "2")
		assert.Contains(t, record(t.Context(), h, "/events?after="+read.Header().Get("Raftstore-Cursor"), `"a"`).Body, field)
	})
	w := httptest.NewRecorder()
	operator.Respond(w, badReport, nil)
	assert.Contains(t, w.Body, field)
}
