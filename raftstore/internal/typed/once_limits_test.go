package typed

import "testing"

func TestACommandIsForgottenExactlyIfItMayHaveBeenExecuted(t *testing.T) {
	for _, c := range []struct {
		since, number uint64
		forgotten     bool
	}{{5, 3, false}, {4, 3, true}, {5, 2, true}} {
		m := newTally(nil)
		m.Writers["w"] = &writer{Results: make(map[uint64]Answer), Lost: 5, Answered: 3}
		got := m.once(9, EntryHead{Writer: "w", Since: c.since, Number: c.number}, func() Answer { return Answer{} })
		if got.Forgotten != c.forgotten {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}
