package storetest

import "testing"

func TestAHistoryKeepsOnlyTheLatestValues(t *testing.T) {
	var h history
	state := make([]bool, historySize/4)
	at := func(index uint64) subject { return subject{step{index: index}, "state"} }
	for index := range uint64(5) {
		h.compare(at(index), "n1", state, historySize)
	}
	state[7] = true
	const want = "state[7] is false on n1, but true on n2"
	if got := h.compare(at(4), "n2", state, historySize); got != want || len(h.records) != 3 {
		t.Errorf("got %q and %d records, want %q and 3", got, len(h.records), want)
	}
}
