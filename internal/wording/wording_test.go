package wording

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

func TestCountWritesLargeNumbersInFull(t *testing.T) {
	for n, want := range map[float64]string{1: "1 cpu", 0.5: "0.5 cpus", 1e6: "1000000 cpus", 1e300: "1e+300 cpus"} {
		if got := Count(n, "cpu"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestSkippedRunsNameAQueueThatRefusesThem(t *testing.T) {
	const released = "1 missed, 2 skipped because an earlier run was in progress"
	for problem, want := range map[string]string{
		"the latest run failed":                  released,
		QueueDeniedProblem + "; allow the owner": released + " or the queue refused them",
	} {
		if got := NotStarted(&api.Schedule{Missed: 1, Skipped: 2, Problem: problem}); got != want {
			t.Errorf("with the problem %q: got %q, want %q", problem, got, want)
		}
	}
	if got := NotStarted(&api.Schedule{Missed: 1, Skipped: 2, Refused: 1}); got != released+" or the queue refused them" {
		t.Errorf("after the owner was allowed again: got %q, which does not name the queue", got)
	}
}
