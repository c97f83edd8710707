package sparkwire

import (
	"math"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

func TestStatusTextIsThatOfTheV0APIWithItsEscapes(t *testing.T) {
	st := &fsm.Status{
		TaskId: "a\"b", Message: "é\n'\x00\x7f", HasHealthy: true, Healthy: true, HasSource: true, Source: 1, HasReason: true, Reason: 11,
	}
	want := "task_id {\n  value: \"a\\\"b\"\n}\nstate: TASK_STARTING\nmessage: \"\\303\\251\\n\\'\\000\\177\"\nhealthy: true\nsource: SOURCE_SLAVE\nreason: REASON_SLAVE_REMOVED\n"
	if got := StatusText(st); got != want {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

func TestDoublesAreWrittenAsInJava(t *testing.T) {
	for v, want := range map[float64]string{
		1.795346568738e9: "1.795346568738E9", 1.7953465647e9: "1.7953465647E9", 1: "1.0", 0: "0.0", 0.5: "0.5",
		1e7: "1.0E7", 9999999: "9999999.0", 0.001: "0.001", 0.00012: "1.2E-4", -2.5: "-2.5", 1e100: "1.0E100",
		math.Inf(1): "Infinity", math.Inf(-1): "-Infinity",
	} {
		if got := string(appendJavaDouble(nil, v)); got != want {
			t.Errorf("%v is written %s, want %s", v, got, want)
		}
	}
	if got := string(appendJavaDouble(nil, math.NaN())); got != "NaN" {
		t.Errorf("got %s, want NaN", got)
	}
}
