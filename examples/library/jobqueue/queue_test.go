package jobqueue

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestAJobSurvivesItsLeader(t *testing.T) {
	c := storetest.Replicate(t, (*queue).apply, storetest.Options{Tune: configure, RestartFromSnapshots: true})
	var started, crashed atomic.Bool
	for _, n := range c.Nodes {
		go work(t.Context(), n.Inside(), func(ctx context.Context, _ string) error {
			hangs := !crashed.Load()
			if started.Store(true); hangs {
				<-ctx.Done() // the job hangs until the crash
			}
			return ctx.Err()
		})
	}
	for _, n := range c.Nodes { // a client repeats its request through each node
		if _, err := n.Inside().DoWithKey(c.Ctx(), "request-1", command{Event: "add", Job: "report"}); err != nil {
			t.Fatal(err)
		}
	}
	c.Until("the job to start", started.Load)
	c.Leader().Crash()
	crashed.Store(true)

	doneByALaterAttempt := func(q *queue) bool { return q.Jobs["report"].State == "done" && q.Jobs["report"].Attempt > 1 }
	if err := c.Leader().Inside().Wait(c.Ctx(), doneByALaterAttempt); err != nil {
		t.Fatal(err)
	}
	c.Same()
}
