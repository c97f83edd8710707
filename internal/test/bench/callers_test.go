package bench_test

import (
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

// counterService is three nodes that run serveCounters.
type counterService struct {
	urls  []string
	pids  []int
	start []func() (pid int)
}

func startCounters(t *testing.T, system string) *counterService {
	s := &counterService{}
	_, s.pids = three(t, func(i int, peers, clients []string) int {
		command := slices.Concat([]string{os.Args[0], t.TempDir(), clients[i], peers[i]}, peers)
		s.urls = append(s.urls, "http://"+clients[i])
		s.start = append(s.start, func() int { return run(t, []string{counterSystem + "=" + system}, command...) })
		return s.start[i]()
	}, leadsCounters)
	return s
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
	node := l.service.leader(t)
	if l.follower {
		node = (node + 1) % len(l.service.urls)
	}
	var report loadReport
	before := processorTime(l.service.pids)
	ok(t, ask(fmt.Sprintf("%s/load/%s/%d/%v", l.service.urls[node], l.sender, l.callers, *length), &report))
	used := processorTime(l.service.pids) - before
	commands := float64(report.Commands)
	return commands / report.Took.Seconds(), float64(used.Microseconds()) / commands
}

// TestRealLibraryCallers compares Do with plain hashicorp/raft, without a network between the callers and their node.
func TestRealLibraryCallers(t *testing.T) {
	fixture.Require(t, os.Executable)
	table := newTable(t, "library-callers")
	ours := startCounters(t, "raftstore")
	timed := startCounters(t, "timed")
	plain := startCounters(t, "raft")
	do := func(callers int) callerLoad { return callerLoad{"`Do`", ours, "Do", callers, false} }
	apply := func(callers int) callerLoad { return callerLoad{"plain raft", plain, "Apply", callers, false} }
	share := func(callers int) callerLoad {
		return callerLoad{"raft with shared entries", plain, "Share", callers, false}
	}
	pairs := [][2]callerLoad{
		{do(1), apply(1)}, {do(64), apply(64)}, {do(1024), apply(1024)}, {do(8192), apply(8192)},
		{do(1), share(1)}, {do(64), share(64)}, {do(1024), share(1024)}, {do(8192), share(8192)},
		{{"`DoAll`", ours, "DoAll", 1, false}, apply(8192)},
		{{"`Do` on a follower", ours, "Do", 1024, true}, do(1024)},
		{{"`Do` with `Timed`", timed, "Do", 1024, false}, do(1024)},
		{do(100_000), do(8192)},
		{{"`DoWithKey`", ours, "DoWithKey", 1024, false}, do(1024)},
	}
	rows := [][]any{{"call", "callers", "per second", "CPU time, µs", "compared with", "per second", "CPU time, µs", "ratio of the rates"}}
	for _, pair := range pairs {
		var rates, cpus [2][]float64
		for turn := range *turns {
			for k := range pair {
				side := (k + turn) % len(pair)
				rate, cpu := pair[side].measure(t)
				rates[side] = append(rates[side], rate)
				cpus[side] = append(cpus[side], cpu)
			}
		}
		rows = append(rows, []any{pair[0].name, pair[0].callers, figure(median(rates[0])), figure(median(cpus[0])),
			fmt.Sprintf("%s, %d", pair[1].name, pair[1].callers), figure(median(rates[1])), figure(median(cpus[1])), ratio(rates[0], rates[1])})
	}
	table.publish(rows)
}
