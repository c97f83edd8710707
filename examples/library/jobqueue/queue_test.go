package jobqueue

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/outbox"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestAJobSurvivesItsLeader(t *testing.T) {
	c := storetest.Replicate(t, kinds.Apply, storetest.Options{RestartFromSnapshots: true})
	var started atomic.Bool
	run := func(ctx context.Context, m outbox.Message[task]) (string, error) {
		if !started.Swap(true) {
			<-ctx.Done() // the job hangs until the crash
		}
		return strings.ToUpper(m.Body.Input), ctx.Err()
	}
	for _, n := range c.Nodes {
		go runs.Run(t.Context(), n.Inside(), run, outbox.Options{})
	}
	if _, err := add.Do(c.Ctx(), c.Nodes[0].Inside(), task{Job: "report", Input: "sales"}); err != nil {
		t.Fatal(err)
	}
	c.Until("the job to start", started.Load)
	c.Leader().Crash()

	done := func(q *queue) bool {
		j, _ := q.Jobs.Get("report")
		return j == job{State: "done", Output: "SALES"}
	}
	if err := c.Leader().Inside().Wait(c.Ctx(), done); err != nil {
		t.Fatal(err)
	}
	c.Same()
}
