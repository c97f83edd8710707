package planner

import "testing"

func TestLongQuestionsDoNotAccumulate(t *testing.T) {
	var m BlockMemo[int, int]
	for i := range 100 {
		got := m.Get(i, maxKeyBytes/10, func() int { return i })
		if got != i {
			t.Fatalf("question %d: the answer: got %v, want %v", i, got, i)
		}
		if len(m.values) > 10 {
			t.Fatalf("question %d: the answers that are kept: got %v, want at most 10", i, len(m.values))
		}
	}
}
