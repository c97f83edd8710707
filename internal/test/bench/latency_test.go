package bench_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

// latencyCase is a call whose duration is measured.
type latencyCase struct {
	name     string
	plain    bool // on plain raft
	follower bool
	callers  int
	call     string // a sender, as are the next two
	after    string // precedes each call
	beside   string // keeps busyCallers busy meanwhile
}

const (
	busyCallers = 8
	// longestPause keeps callers independent. Without pauses, they would fall into step with the batches.
	longestPause = 60 * time.Millisecond
)

var latencyCases = []latencyCase{
	{name: "`Do`", callers: 1, call: "Do"},
	{name: "plain raft", callers: 1, call: "Apply", plain: true},
	{name: "`Do` on a follower", callers: 1, call: "Do", follower: true},
	{name: "`Do`", callers: 32, call: "Do"},
	{name: "plain raft", callers: 32, call: "Apply", plain: true},
	{name: "`Read` on a busy leader", callers: 2, call: "Read", beside: "Do"},
	{name: "`Read` after `Do` on a follower", callers: 1, call: "Read", after: "Do", follower: true},
}

// latencies runs on a node, and returns how long each call took.
func (s counterNode) latencies(c latencyCase, duration time.Duration) []time.Duration {
	var running sync.WaitGroup
	if c.beside != "" {
		running.Go(func() { s.load(s.senders[c.beside], busyCallers, duration+longestPause) })
	}
	took := make([][]time.Duration, c.callers)
	end := time.Now().Add(duration)
	for caller := range took {
		running.Go(func() {
			for len(took[caller]) == 0 || time.Now().Before(end) {
				time.Sleep(rand.N(longestPause))
				if c.after != "" {
					s.senders[c.after](caller)
				}
				began := time.Now()
				s.senders[c.call](caller)
				took[caller] = append(took[caller], time.Since(began))
			}
		})
	}
	running.Wait()
	return slices.Concat(took...)
}

// TestRealLibraryLatency measures how many syncs a write and a read take.
func TestRealLibraryLatency(t *testing.T) {
	fixture.Require(t, os.Executable)
	table := newTable(t, "library-latency")
	table.note(raftVersions(t)...)
	rows := [][]any{{"call", "callers", "median, ms", "in syncs"}}
	eachSyncDelay(t, func(t *testing.T, delay time.Duration) {
		ours, plain := warmCounters(t, "raftstore", "Do", delay), warmCounters(t, "raft", "Apply", delay)
		all := make([][]time.Duration, len(latencyCases))
		for range *turns {
			for i, c := range latencyCases {
				service := ours
				if c.plain {
					service = plain
				}
				var took []time.Duration
				assert.NoError(t, ask(fmt.Sprintf("%s/latencies/%d/%v", service.url(t, c.follower), i, *loadTime), &took))
				all[i] = append(all[i], took...)
			}
		}
		for i, c := range latencyCases {
			seconds, inSyncs := median(all[i]).Seconds(), "–"
			if delay > 0 {
				inSyncs = twoDigits(seconds / delay.Seconds())
			}
			rows = append(rows, []any{withDelay(c.name, delay), c.callers, figure(1000 * seconds), inSyncs})
		}
	})
	table.publish(rows)
}
