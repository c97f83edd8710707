package bench_test

import (
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

var syncs = flag.String("syncs", "0,2ms,10ms", "delays that are added to each sync, for the tables of requests, callers and latencies")

// eachSyncDelay runs a subtest for each delay, so that the systems of one have ended before those of the next start.
func eachSyncDelay(t *testing.T, measure func(t *testing.T, delay time.Duration)) {
	for word := range strings.SplitSeq(*syncs, ",") {
		delay, err := time.ParseDuration(word)
		assert.NoError(t, err)
		if delay > 0 {
			fixture.RequireStrace(t)
		}
		t.Run(word, func(t *testing.T) { measure(t, delay) })
	}
}

// withDelay returns the name of a row.
func withDelay(name any, delay time.Duration) string {
	if delay == 0 {
		return fmt.Sprint(name)
	}
	return fmt.Sprintf("%v, syncs of %v ms", name, 1000*delay.Seconds())
}
