package bench_test

import (
	"testing"
	"time"
)

// TestRealIdle compares the CPU time of three idle nodes with that of etcd.
func TestRealIdle(t *testing.T) {
	table := newTable(t, "idle")
	systems := []system{ours(t, "", 0), etcd(t, 0)}
	table.note(systems[1].versions...)
	time.Sleep(3 * *length) // the work of starting ends
	used := make([][]float64, len(systems))
	for range *turns {
		for i, s := range systems {
			began, before := time.Now(), processorTime(s.pids)
			time.Sleep(2 * *length)
			used[i] = append(used[i], 1000*float64(processorTime(s.pids)-before)/float64(time.Since(began)))
		}
	}
	table.publish([][]any{
		{"system", "CPU time of three nodes, ms per second", "ha-dispatcher's ÷ this"},
		{systems[0].name, figure(median(used[0])), "–"},
		{systems[1].name, figure(median(used[1])), ratio(used[0], used[1])},
	})
}
