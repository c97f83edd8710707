package format

import "testing"

func TestAllReleasesSkipEquallyFar(t *testing.T) {
	if got, want := Skip("cluster"), uint64(1_019_157_451_566); got != want {
		t.Errorf("got %d, want %d", got, want)
	}
}
