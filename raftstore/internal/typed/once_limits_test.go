package typed

import "testing"

func TestACommandIsForgottenExactlyIfItMayHaveBeenExecuted(t *testing.T) {
	for _, c := range []struct {
		since, number uint64
		forgotten     bool
	}{{5, 3, false}, {4, 3, true}, {5, 2, true}} {
		m := newTally(nil)
		w := &writer{EvictionWatermark: 5, AckedBelow: 3}
		var e execution
		m.applyCommand(w, &logEntry{EntryHead: EntryHead{SinceIndex: c.since, Sequence: c.number}, Command: new(1)}, &e)
		if got := e.answer; got.Expired != c.forgotten {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}
