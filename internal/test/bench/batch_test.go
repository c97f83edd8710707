package bench_test

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/batchfixture"
)

var batchTasks = flag.Int("batch-tasks", 200, "the larger number of tasks in TestRealFramework")

// TestRealFramework measures the example's batch runner, and the same program with a log of its own.
func TestRealFramework(t *testing.T) {
	oneLog := batchfixture.Build(t, batchfixture.Example)
	self, err := os.Executable()
	assert.NoError(t, err)
	table := newTable(t, "framework")
	rows := [][]any{{"tasks", "the nodes' CPU time per task, µs: one log", "two logs", "one ÷ two", "tasks per second: one log", "two logs"}}
	for _, n := range []int{max(1, *batchTasks/10), *batchTasks} {
		var one, two batchCost
		t.Run(fmt.Sprint(n, "-one-log"), func(t *testing.T) { one = measureBatch(t, table, n, oneLog) })
		t.Run(fmt.Sprint(n, "-two-logs"), func(t *testing.T) {
			t.Setenv(twoLogsNode, "1")
			two = measureBatch(t, table, n, self, "-backend-peers", batchfixture.Peers(t))
		})
		cost := twoDigits(one.micros / two.micros)
		rows = append(rows, []any{n, figure(one.micros), figure(two.micros), cost, figure(one.rate), figure(two.rate)})
	}
	table.publish(rows)
}

// batchCost is the nodes' CPU time per task, and the tasks per second.
type batchCost struct{ micros, rate float64 }

// measureBatch runs n jobs on new nodes and a new Mesos, and checks their results.
func measureBatch(t *testing.T, table *table, n int, program string, args ...string) batchCost {
	// Each run adds a byte to this file. Asking the nodes for the progress would cost them time for every job.
	progress := filepath.Join(t.TempDir(), "runs")
	runs := func() int {
		text, _ := os.ReadFile(progress) // the first job creates it
		return len(text)
	}
	mesos := manyCores(t)
	table.note(mesosVersion(t, mesos))
	c := batchfixture.Start(t, program, mesos.Addr(), args...)
	began, before := time.Now(), processorTime(c.PIDs())
	const perRequest = 1000
	for first := 0; first < n; first += perRequest {
		scripts := map[string]string{}
		for i := first; i < min(n, first+perRequest); i++ {
			scripts[fmt.Sprint(i)] = fmt.Sprintf("echo %d; echo >>'%s'", i, progress)
		}
		c.Add(scripts)
	}
	until(t, "all jobs to run", func() bool { return runs() >= n })
	var cost batchCost
	var jobs map[string]batchfixture.Job
	until(t, "all results", func() bool {
		cost = batchCost{float64((processorTime(c.PIDs()) - before).Microseconds()) / float64(n), float64(n) / time.Since(began).Seconds()}
		jobs = c.Jobs(0)
		return batchfixture.Unfinished(jobs) == ""
	})
	for i := range n {
		if j := jobs[fmt.Sprint(i)]; j.Output != fmt.Sprintln(i) {
			t.Fatalf("job %d is %+v, want its number as the output", i, j)
		}
	}
	if got := runs(); got != n {
		t.Errorf("got %d runs, want %d", got, n)
	}
	return cost
}
