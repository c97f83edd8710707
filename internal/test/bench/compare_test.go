package bench_test

import (
	"flag"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/loadgen"
)

// Rates vary from one second to the next, so many short turns give a steadier median than a few long ones.
var (
	loadTurns = flag.Int("load-turns", 1, "measurements of each rate of requests; the median counts")
	loadTime  = flag.Duration("load-time", 200*time.Millisecond, "duration of each of these, and of each load of callers")
)

// system is a running system that responds to requests.
type system struct {
	name    string
	pids    []int // of the processes whose CPU time counts
	request func(what string, l loadgen.Load) *loadgen.Stats
	verify  func() (*loadgen.Verification, error) // nil if there is nothing to lose

	versions []string // of the other projects' programs and libraries that it runs, such as "Mesos 1.11.0"
}

// load is a type of request, and how many clients send it.
type load struct {
	what    string
	clients int
}

// compare loads the systems in turns, and returns a table. The first system is compared with
// each of the others.
func compare(t *testing.T, systems []system, loads []load) [][]any {
	t.Helper()
	type series struct{ rate, p99, cpu []float64 }
	seen := make([]series, len(loads)*len(systems))
	for turn := range *loadTurns + 1 {
		for i, l := range loads {
			all := seen[i*len(systems):][:len(systems)]
			for k := range systems {
				at := (k + turn) % len(systems)
				s, duration := systems[at], *loadTime
				if turn == 0 && strings.HasPrefix(s.name, "Spark") { // this turn is to warm up; a JVM needs time for that
					duration = 3 * *length
				}
				before := processorTime(s.pids)
				r := s.request(l.what, loadgen.Load{Clients: l.clients, Duration: duration})
				t.Logf("turn %d: %s, %d clients: %s %.0f per second", turn, l.what, l.clients, s.name, r.PerSecond)
				// On an overloaded machine, Spark's servers may drop connections. That matters only if the figures are published.
				mayDrop := strings.HasPrefix(s.name, "Spark") && *write == "" && r.OK > 0
				if r.Unknown > 0 && !mayDrop || r.OK < r.Refused { // Spark's dispatcher does not find the drivers that it has lost
					t.Fatalf("%s, %s: got %+v, want no unknown outcomes and at most half refused", s.name, l.what, r)
				}
				if used := processorTime(s.pids) - before; turn > 0 {
					all[at].rate = append(all[at].rate, r.PerSecond)
					all[at].p99 = append(all[at].p99, r.Latency.P99)
					all[at].cpu = append(all[at].cpu, float64(used/time.Microsecond)/float64(r.OK))
				}
			}
		}
	}
	rows := [][]any{{"request", "clients", "system", "per second", systems[0].name + "'s rate ÷ this", "p99, ms", systems[0].name + "'s p99 ÷ this", "CPU time of the servers, µs"}}
	for i, one := range seen {
		l, first := loads[i/len(systems)], seen[i-i%len(systems)]
		rate, p99 := "–", "–"
		if i%len(systems) > 0 {
			rate, p99 = ratio(first.rate, one.rate), ratio(first.p99, one.p99)
		}
		rows = append(rows, []any{l.what, l.clients, systems[i%len(systems)].name, figure(median(one.rate)), rate,
			figure(median(one.p99)), p99, figure(median(one.cpu))})
	}
	return rows
}
