package backendtest_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/backend/backendtest"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/mesostest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func inVirtualTime(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, test)
}

func TestTasksOfSimulatedExecutorsSurviveTheLeader(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		m, c := startLedger(t, ledgerConfig(), storetest.Options{})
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
		fails(t, "set Options.VirtualTime", func(p *storetest.Program) { mesostest.Start(p, mesostest.Options{}) })
		fails(t, "call SimulateExecutors", func(p *storetest.Program) {
			c := backendtest.Replicate(p, mesostest.Start(p, virtual), ledgerConfig(), ledgerProgram, storetest.Options{})
			enter(t, c, entry{Add: []string{"1"}})
			time.Sleep(time.Second)
		})
	})
}

func TestASimulatedExecutorSurvivesItsAgentAndAHungDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := mesostest.Start(t, mesostest.Options{VirtualTime: true})
		c := backendtest.Start(t, m, coarse, storetest.Options{})
		leader := c.Leader()
		request := func() error { return leader.Inside().RequestTotalExecutors(c.Ctx(), backend.Totals{Executors: 1}) }
		if err := request(); err != nil {
			t.Fatal(err)
		}
		c.Until("an executor", func() bool { return len(m.Tasks(mesos.TASK_RUNNING)) == 1 })
		before := m.Tasks()
		m.RestartAgent(before[0].AgentID)
		leader.Disk.Hang()
		go request()
		time.Sleep(5 * time.Second)
		leader.Crash()
		leader.Disk.Heal()
		leader.Start()
		c.Same()
		if after := m.Tasks(); !slices.Equal(after, before) {
			t.Errorf("the tasks have changed from %v to %v", before, after)
		}
	})
}
