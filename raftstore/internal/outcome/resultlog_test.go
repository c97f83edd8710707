package outcome

import (
	"slices"
	"testing"
)

func TestOnlyEntriesThatBothLogsStillHaveAreCompared(t *testing.T) {
	var long, short ResultLog
	for i := range uint64(maxRecords + 2) {
		long.Add(2*i+2, 7)
	}
	for _, r := range []record{{4, 0}, {6, 0}, {7, 0}, {8, 7}, {12, 0}, {long.Last() + 2, 0}} {
		short.Add(r.index, r.sum)
	}
	for _, got := range [][]uint64{long.Compare(short.Encode(0)), short.Compare(long.Encode(5))} {
		if want := []uint64{6, 12}; !slices.Equal(got, want) {
			t.Errorf("got differences at %v, want %v", got, want)
		}
	}
}
