package schedule

import (
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestLenientExpressionsMeanWhatTheyDoInCron(t *testing.T) {
	for _, c := range []struct{ written, means, warns string }{
		{"0 8-20/24 * * *", "0 8 * * *", "hour, '8-20/24' means only 8"},
		{"*/90 * * * *", "0 * * * *", "@every 90m"},
		{"*/60 * * * *", "0 * * * *", ""},
		{"0/60 * * * ?", "0 * * * *", ""},
		{"56 */24 * * *", "56 0 * * *", ""},
		{"0 0 1 */12 *", "@yearly", ""},
		{"0 0 */32 * *", "@monthly", "@every 32d"},
		{"0 0 * * */14", "@weekly", "only SUN"},
		{"0 0 1-5/9 * 1", "0 0 1 * 1", "only 1"},
		{"0 0 1 * */14", "0 0 1 * */7", "only SUN"}, // after a star, both days must match
		{"5,10-12/9223372036854775807 * * * *", "5,10 * * * *", "only 10"},
		{"0 0 * JUL 5L", "0 0 * 7 FRI#L", ""},
		{"0 0 * * monl,7L", "0 0 * * 1#L,0#L", ""},
		{"@every 1d", "@every 24h", "24 hours"},
		{"@every 0.7d30m", "@every 17h18m", "24 hours"},
	} {
		got, err := Parse(c.written, "Europe/Berlin")
		want, wantErr := Parse(c.means, "Europe/Berlin")
		if err != nil || wantErr != nil {
			t.Fatal(err, wantErr)
		}
		for at, n := time.Date(2026, 3, 20, 0, 0, 0, 0, time.UTC), 0; n < 20; at, n = want.After(at), n+1 {
			if !got.After(at).Equal(want.After(at)) {
				t.Fatalf("%q after %v: got %v, want %v", c.written, at, got.After(at), want.After(at))
			}
		}
		if !isLenient(c.written) || isLenient(c.means) || Warnings(c.means) != nil {
			t.Errorf("want %q to be lenient, and %q to be strict and without warnings", c.written, c.means)
		}
		if w := strings.Join(Warnings(c.written), "\n"); !strings.Contains(w, c.warns) || c.warns == "" && w != "" {
			t.Errorf("%q: got the warning %q, want %q", c.written, w, c.warns)
		}
	}
}

func TestErrorsNameTheWrongField(t *testing.T) {
	for expression, says := range map[string]string{
		"H * * * *": "minute cannot be 'H'", "0 1,24 * * *": "hour cannot be '24'", "0 0 5L * *": "day of the month cannot be '5L'",
		"0 0 * June *": "the month cannot be 'June'", "0 0 * * 8L": "day of the week", "0 0 * * 1-5L": "day of the week", "0 0 * * */0": "the step",
		"0 0 */24 * * *": "seconds", "0 0": "has 2", "@reboot": "@daily", "@every 1day": "interval", "@every 99999999999d": "interval",
	} {
		if _, err := Parse(expression, ""); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%q: got %v, want it to say %q", expression, err, says)
		}
	}
}

func TestAnErrorNamesTheFaultyPart(t *testing.T) {
	for expression, want := range map[string]string{
		"*/x * * * *":                            "the step after /",
		"70/5 * * * *":                           "use *, or values",
		strings.Repeat("1,", 5000) + "1 * * * *": "it is longer than",
	} {
		_, err := Parse(expression, "UTC")
		assert.ErrorContains(t, err, want)
	}
}

func TestAdviceForQuartzKeepsTheWeekdays(t *testing.T) {
	for expression, want := range map[string]string{
		"0 0 2 ? * 2-6": "'2-6' as 'MON-FRI'", "0 0 2 ? * 1,7 2027": "'1,7' as 'SUN,SAT'", "0 0 2 ? * 6#3": "'6#3' as 'FRI#3'",
		"0 0 2 ? * 6L": "'6L' as 'FRIL'", "0 0 2 * * 2-6/2": "as 'MON-FRI/2'", "0 2 ? * 2 *": "'2' as 'MON'",
		"0 0 2 ? * 2/2": "'2/2' as 'MON-SAT/2'", "0 0 2 ? * 1,7/3": "as 'SUN,SAT-SAT/3'",
		"0 0 2 ? * MON": "", "0 0 2 1 * ?": "", "0 2 * * 1 job-2": "",
	} {
		_, err := Parse(expression, "UTC")
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "Quartz") != (want != "") {
			t.Errorf("%s: got %v, want an error with the advice %q", expression, err, want)
		}
	}
	for expression, warns := range map[string]bool{"0 2 ? * 2-6": true, "0 2 ? * MON-FRI": false, "0 2 * * 2-6": false} {
		if got := strings.Join(Warnings(expression), ""); strings.Contains(got, "as 'MON-FRI'") != warns {
			t.Errorf("%s: got the warning %q, want one: %t", expression, got, warns)
		}
	}
}
