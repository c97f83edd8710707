package typed

import (
	"bytes"
	"strconv"
	"testing"
)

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

func TestALateCopyOfACommandIsNotExecutedAfterAnOvertakenOne(t *testing.T) {
	m := newTally(nil)
	for i, head := range []EntryHead{{Number: 1, Answered: 1}, {Number: 3, Answered: 2}, {Number: 2, Answered: 1}, {Number: 1, Answered: 1}} {
		head.Writer = "w"
		send(t, m, uint64(i+1), head, 1)
	}
	send(t, m, 5, EntryHead{}, 1) // not a command without a writer
	if sum, results := m.value.(*tally).Sum, m.Writers["w"].Results; sum != 3 || len(results) != 2 {
		t.Errorf("%d commands were executed and %d results are kept, want 3 and 2", sum, len(results))
	}
}

func TestAllNodesForgetTheSameWritersOfASharedEntry(t *testing.T) {
	apply := func() []byte {
		m := newTally(nil)
		for i := range maxWriters + 5 {
			send(t, m, 1, EntryHead{Writer: strconv.Itoa(i)}, 1)
		}
		return must(m.Snapshot())
	}
	if first, second := apply(), apply(); !bytes.Equal(first, second) {
		t.Error("the same log has given two states")
	}
}
