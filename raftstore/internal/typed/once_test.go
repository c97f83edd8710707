package typed

import "testing"

// A writer has a result for each of its waiting callers, so a scan would make every command slower the more there are.
func TestForgettingAResultDoesNotScanTheOthers(t *testing.T) {
	const bait = 1 // only a scan would find it
	w := &writer{Answered: 100, Results: map[uint64]Answer{bait: {}}}
	for n := range uint64(1000) {
		w.Results[100+n] = Answer{}
	}
	w.forgetBelow(102)
	if _, ok := w.Results[bait]; !ok || len(w.Results) != 999 {
		t.Errorf("%d results are left, want 999; the bait is among them: %v", len(w.Results), ok)
	}
	w.forgetBelow(1 << 60) // counting up to that would never end
	if len(w.Results) != 0 {
		t.Errorf("%d results are left, want none", len(w.Results))
	}
}

func TestTheLowestPendingNumberIsAlwaysTheStartOfARange(t *testing.T) {
	var n Numbers
	ranges := map[uint64]Range{}
	reserve := func(count int, wantFirst, wantLowest uint64) {
		t.Helper()
		r, lowest := n.Reserve(count)
		if r.First != wantFirst || lowest != wantLowest {
			t.Fatalf("Reserve(%d) = %d, %d, want %d, %d", count, r.First, lowest, wantFirst, wantLowest)
		}
		ranges[r.First] = r
	}
	reserve(10, 1, 1)
	reserve(1, 11, 1)
	n.End(ranges[11])
	reserve(5, 12, 1)
	n.End(ranges[1])
	reserve(1, 17, 12)
	n.End(ranges[17])
	n.End(ranges[12])
	reserve(1, 18, 18)
}
