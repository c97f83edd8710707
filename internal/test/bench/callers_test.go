package bench_test

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

// counterService is three nodes that run serveCounters.
type counterService struct {
	urls  []string
	pids  []int
	start []func() (pid int)
}

func startCounters(t *testing.T, system string, delay time.Duration) *counterService {
	s := &counterService{}
	_, s.pids = three(t, func(i int, peers, clients []string) int {
		command := slices.Concat(fixture.SlowSyncs(delay), []string{os.Args[0], t.TempDir(), clients[i], peers[i]}, peers)
		s.urls = append(s.urls, "http://"+clients[i])
		s.start = append(s.start, func() int { return run(t, []string{counterSystem + "=" + system}, command...) })
		return s.start[i]()
	}, leadsCounters)
	return s
}

// warmCounters starts a service and loads it once, so that no measurement includes the founding of its cluster.
func warmCounters(t *testing.T, system, sender string, delay time.Duration) *counterService {
	s := startCounters(t, system, delay)
	callerLoad{service: s, sender: sender, callers: 64}.measure(t)
	return s
}

// url returns the URL of the leader, or of a follower.
func (s *counterService) url(t *testing.T, follower bool) string {
	node := s.leader(t)
	if follower {
		node = (node + 1) % len(s.urls)
	}
	return s.urls[node]
}

func (s *counterService) leader(t *testing.T) (node int) {
	until(t, "a leader", func() bool {
		node = slices.IndexFunc(s.urls, leadsCounters)
		return node >= 0
	})
	return node
}

func leadsCounters(url string) (leads bool) {
	err := ask(url+"/leader", &leads)
	return err == nil && leads
}

// callerLoad is a way to send commands from a node's own goroutines.
type callerLoad struct {
	name     string
	service  *counterService
	sender   string
	callers  int
	follower bool
}

// measure returns the commands per second, and the CPU time of the three nodes for each, in microseconds.
func (l callerLoad) measure(t *testing.T) (rate, cpu float64) {
	url, duration := l.service.url(t, l.follower), *loadTime
	if l.callers > 10_000 { // it takes a while to start them
		duration *= 2
	}
	var report loadReport
	before := processorTime(l.service.pids)
	assert.NoError(t, ask(fmt.Sprintf("%s/load/%s/%d/%v", url, l.sender, l.callers, duration), &report))
	used := processorTime(l.service.pids) - before
	commands := float64(report.Commands)
	return commands / report.Took.Seconds(), float64(used.Microseconds()) / commands
}

// TestRealLibraryCallers compares Do with plain hashicorp/raft, without a network between the callers and their node.
func TestRealLibraryCallers(t *testing.T) {
	fixture.Require(t, os.Executable)
	table := newTable(t, "library-callers")
	table.note(raftVersions(t)...)
	rows := [][]any{{"call", "callers", "per second", "CPU time, µs", "compared with", "per second", "CPU time, µs", "ratio of the rates"}}
	eachSyncDelay(t, func(t *testing.T, delay time.Duration) {
		for _, pair := range callerPairs(t, delay) {
			rows = append(rows, append([]any{withDelay(pair[0].name, delay), pair[0].callers}, compareCallers(t, pair)...))
		}
	})
	table.publish(rows)
}

// callerPairs starts the services, and returns the loads to compare.
func callerPairs(t *testing.T, delay time.Duration) [][2]callerLoad {
	ours := warmCounters(t, "raftstore", "Do", delay)
	plain := warmCounters(t, "raft", "Apply", delay)
	do := func(callers int) callerLoad { return callerLoad{"`Do`", ours, "Do", callers, false} }
	apply := func(callers int) callerLoad { return callerLoad{"plain raft", plain, "Apply", callers, false} }
	pairs := [][2]callerLoad{{do(1), apply(1)}, {do(64), apply(64)}, {do(1024), apply(1024)}, {do(8192), apply(8192)}}
	if delay > 0 {
		return pairs
	}
	timed := warmCounters(t, "timed", "Do", delay)
	invoices := warmCounters(t, "invoices", "Do", delay)
	share := func(callers int) callerLoad {
		return callerLoad{"raft with shared entries", plain, "Share", callers, false}
	}
	bill := func(callers int) [2]callerLoad {
		return [2]callerLoad{
			{"`DoWithKey`, a kind of 300 bytes", invoices, "DoWithKey", callers, false},
			{"plain raft with 300 bytes", plain, "Invoice", callers, false},
		}
	}
	return append(pairs, [][2]callerLoad{
		{do(1), share(1)}, {do(64), share(64)}, {do(1024), share(1024)}, {do(8192), share(8192)},
		{{"`DoAll`", ours, "DoAll", 1, false}, apply(8192)},
		{{"`Do` on a follower", ours, "Do", 1024, true}, do(1024)},
		{{"`Do` with `Timed`", timed, "Do", 1024, false}, do(1024)},
		{do(100_000), do(8192)},
		{{"`DoWithKey`", ours, "DoWithKey", 1024, false}, do(1024)},
		bill(64), bill(1024),
	}...)
}

// compareCallers measures two loads in turns.
func compareCallers(t *testing.T, pair [2]callerLoad) (cells []any) {
	var rates, cpus [2][]float64
	for turn := range *turns {
		for k := range pair {
			side := (k + turn) % len(pair)
			rate, cpu := pair[side].measure(t)
			rates[side] = append(rates[side], rate)
			cpus[side] = append(cpus[side], cpu)
		}
	}
	return []any{figure(median(rates[0])), figure(median(cpus[0])),
		fmt.Sprintf("%s, %d", pair[1].name, pair[1].callers), figure(median(rates[1])), figure(median(cpus[1])), ratio(rates[0], rates[1])}
}
