package backendtest_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/backend/backendtest"
	"github.com/ha-dispatcher/ha-dispatcher/backend/executor"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/agent"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/mesostest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestTasksOfSimulatedExecutorsSurviveTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := mesostest.Start(t, mesostest.Options{VirtualTime: true})
		m.SimulateExecutors(func(ctx context.Context, cfg agent.Config) error {
			return executor.Run(ctx, executor.Config{Mesos: cfg}, sizer{})
		})
		c := backendtest.Replicate(t, m, ledgerConfig(), ledgerProgram, storetest.Options{})
		enter(t, c, entry{Add: []string{"1", "2", "3", "4", "5", "6"}})
		c.Until("a task", func() bool { return len(m.Tasks()) > 0 })
		c.Leader().Crash()
		wantResults(t, c, "1", "2", "3", "4", "5", "6")
	})
}

func TestMistakesWithVirtualTimeAreExplained(t *testing.T) {
	fails := func(t *testing.T, want string, mistake func(*storetest.Program)) {
		var p storetest.Program
		defer p.End()
		defer func() {
			if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
				t.Errorf("got %q, want a failure with %q", got, want)
			}
		}()
		mistake(&p)
		p.End()
	}
	virtual := mesostest.Options{VirtualTime: true}
	fails(t, "within synctest.Test", func(p *storetest.Program) { mesostest.Start(p, virtual) })
	fails(t, "needs the option VirtualTime", func(p *storetest.Program) { mesostest.Start(p, mesostest.Options{}).SimulateExecutors(nil) })
	synctest.Test(t, func(t *testing.T) {
		fails(t, "call SimulateExecutors", func(p *storetest.Program) {
			c := backendtest.Replicate(p, mesostest.Start(p, virtual), ledgerConfig(), ledgerProgram, storetest.Options{})
			enter(t, c, entry{Add: []string{"1"}})
			time.Sleep(time.Second)
		})
	})
}
