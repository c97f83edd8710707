package bench_test

import (
	"fmt"
	"os"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

// TestRealLibraryOverload keeps a service at its full rate while a node is killed and restarted. Every node must end up
// with each acknowledged command, once.
func TestRealLibraryOverload(t *testing.T) {
	fixture.Require(t, os.Executable)
	table := newTable(t, "library-overload")
	rows := [][]any{{"call", "callers", "killed", "per second", "elections", "wait for the killed node after the load, s",
		"peak memory, MiB: the sender", "the killed node", "the third node"}}
	for _, c := range []struct {
		sender  string
		callers int
		killed  string
	}{{"Do", 8192, "a follower"}, {"Do", 8192, "the leader"}, {"DoAll", 1, "the leader"}} {
		t.Run(c.sender+" and "+c.killed, func(t *testing.T) {
			cells := overload(t, c.sender, c.callers, c.killed == "the leader")
			rows = append(rows, append([]any{"`" + c.sender + "`", c.callers, c.killed}, cells...))
		})
	}
	table.publish(rows)
}

func overload(t *testing.T, call string, callers int, killLeader bool) (cells []any) {
	s := startCounters(t, "raftstore", 0)
	sender := s.leader(t)
	victim := (sender + 1) % len(s.urls)
	third := (sender + 2) % len(s.urls)
	if killLeader {
		sender, victim = victim, sender
	}
	number := func(node int, what string) (n int64) {
		until(t, "a node's "+what, func() bool { return ask(s.urls[node]+"/"+what, &n) == nil })
		return n
	}
	until(t, "three voters", func() bool { return number(sender, "voters") == 3 })
	term := number(sender, "term")

	var report loadReport
	var load errgroup.Group
	load.Go(func() error {
		return ask(fmt.Sprintf("%s/load/%s/%d/%v", s.urls[sender], call, callers, 30**length), &report)
	})
	time.Sleep(10 * *length)
	assert.NoError(t, syscall.Kill(s.pids[victim], syscall.SIGKILL))
	until(t, "the node to end", func() bool { return ask(s.urls[victim]+"/leader", new(bool)) != nil })
	time.Sleep(5 * *length)
	s.pids[victim] = s.start[victim]()
	assert.NoError(t, load.Wait())

	ended := time.Now()
	number(victim, "total")
	catchUp := time.Since(ended)
	for node := range s.urls {
		if total := number(node, "total"); total != report.Commands {
			t.Errorf("node %d has executed %d commands, but %d were acknowledged", node, total, report.Commands)
		}
	}
	peak := func(node int) int { return mebibytes(s.pids[node], "VmHWM") }
	return []any{figure(float64(report.Commands) / report.Took.Seconds()), number(sender, "term") - term,
		fmt.Sprintf("%.1f", catchUp.Seconds()), peak(sender), peak(victim), peak(third)}
}
