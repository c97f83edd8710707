package backendtest_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/backend/backendtest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/mesostest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestAProgramGetsEachEventOnceWhereverTheLeaderDies(t *testing.T) {
	t.Parallel()
	for _, point := range []string{framework.FailIntentCommitted, framework.FailAccepted, framework.FailStatusReceived,
		framework.FailStatusCommitted} {
		t.Run(point, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				var reached atomic.Bool
				cfg := ledgerConfig()
				cfg.Failpoint = func(ctx context.Context, name string) error {
					if name == point && !reached.Swap(true) {
						<-ctx.Done()
					}
					return ctx.Err()
				}
				m, c := startLedger(t, cfg, storetest.Options{RestartFromSnapshots: true})
				enter(t, c, entry{Add: []string{"1", "2", "3"}})
				c.Until("the failpoint", reached.Load)
				c.Leader().Crash()
				wantResults(t, c, "1", "2", "3")
				if all := m.Tasks(); len(all) != 3 {
					t.Errorf("Mesos has run %v, want three tasks", all)
				}
				c.Same()
			})
		})
	}
}

func TestResultsArriveUpToTheLimit(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		testutil.Slow(t)
		_, c := startLedger(t, ledgerConfig(), storetest.Options{Nodes: 1})
		var keys []string // more than one entry holds
		for i := range 32 {
			keys = append(keys, strconv.Itoa(backend.MaxTaskResult-i))
		}
		enter(t, c, entry{Add: keys})
		wantResults(t, c, keys...)
		enter(t, c, entry{Add: []string{strconv.Itoa(backend.MaxTaskResult + 1)}})
		l := awaitLedger(t, c, func(l *ledger) bool { return len(l.Results) > len(keys) })
		if end := l.Events[len(l.Events)-1]; end.State != mesosutil.TaskFailed || !strings.Contains(end.Message, "the limit is 65536") {
			t.Errorf("a larger result ended as %+v, want a failure that names the limit", end)
		}
	})
}

func TestApplyCanRefuseALaunch(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		m, c := startLedger(t, ledgerConfig(), storetest.Options{})
		enter(t, c, entry{Add: []string{"refused", "1"}})
		wantResults(t, c, "1")
		if all := m.Tasks(); len(all) != 1 {
			t.Errorf("Mesos has run %v, want only the other task", all)
		}
		c.Same()
	})
}

func TestAKillInTheStateSurvivesTheLeader(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		m, c := startLedger(t, ledgerConfig(), storetest.Options{})
		enter(t, c, entry{Add: []string{"endless"}})
		c.Until("the task to run", func() bool { return len(m.Tasks(mesos.TASK_RUNNING)) == 1 })
		id := awaitLedger(t, c, func(l *ledger) bool { return len(l.Events) > 0 }).Events[0].ID
		enter(t, c, entry{Cancel: []int64{id, -1, id + 1}})
		c.Leader().Crash()
		if end := awaitLedger(t, c, func(l *ledger) bool { return len(l.Events) > 1 }).Events[1]; end.State != mesosutil.TaskKilled {
			t.Errorf("the task ended as %+v, want it killed", end)
		}
	})
}

// damageLedger changes the ledger of one node, so that a comparison finds it to differ. repair undoes that change.
func damageLedger(t *testing.T, c *ledgerCluster, n *storetest.Node[*backend.Framework[ledger, entry, bool]]) (repair func()) {
	time.Sleep(100 * time.Millisecond) // a comparison can take a second while the log grows
	assert.NoError(t, n.Inside().Read(c.Ctx(), func(l *ledger) {
		l.Results = map[string]int{"damage": 1}
		repair = func() { l.Results = nil }
	}))
	assert.Must(n.Store().Verify(c.Ctx()))
	assert.ErrorIs(t, "CheckState", n.Store().CheckState(), raftstore.ErrStateDiffers)
	return repair
}

func TestANodeThatDiffersStarts(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		_, c := startLedger(t, ledgerConfig(), storetest.Options{})
		n := c.Others(c.Leader())[0]
		damageLedger(t, c, n)
		n.Stop()
		n.Start()
		time.Sleep(time.Minute)
		assert.ErrorIs(t, "CheckState", n.Store().CheckState(), raftstore.ErrStateDiffers)
		assert.ErrorContains(t, n.Inside().Start(c.Ctx()), "already been called") // so the cluster's call has reached the backend
	})
}

func TestALeaderKillsTasksAgainOnceItIsFoundEqual(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		allowDamage := func(cfg *raftstore.Config) { cfg.Hooks.Inspect, cfg.Hooks.AfterApply = nil, nil }
		_, c := startLedger(t, ledgerConfig(), storetest.Options{Tune: allowDamage})
		enter(t, c, entry{Add: []string{"endless"}})
		id := awaitLedger(t, c, func(l *ledger) bool { return len(l.Events) > 0 }).Events[0].ID
		leader := c.Leader()
		term := leader.Store().Status().Term
		repair := damageLedger(t, c, leader)
		assert.Must(leader.Inside().Do(c.Ctx(), entry{Cancel: []int64{id}}))
		time.Sleep(10 * time.Millisecond) // too short for a handover
		repair()
		assert.Must(leader.Store().Verify(c.Ctx()))
		end := awaitLedger(t, c, func(l *ledger) bool { return len(l.Events) > 1 }).Events[1]
		assert.Equal(t, "the end of the task", end.State, mesosutil.TaskKilled)
		assert.Equal(t, "the term", leader.Store().Status().Term, term)
	})
}

func TestAWrongKeyIsExplained(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		_, c := startLedger(t, ledgerConfig(), storetest.Options{Nodes: 1})
		enter(t, c, entry{Add: []string{"endless"}})
		awaitLedger(t, c, func(l *ledger) bool { return len(l.Events) > 0 })
		for _, wrong := range [][2]string{{"endless", "the same Key"}, {"", "Key must be"}} {
			enter(t, c, entry{Add: wrong[:1]})
			c.Until(wrong[1], func() bool { return strings.Contains(fmt.Sprint(c.Leader().Inside().Fine.Status().Problem), wrong[1]) })
		}
	})
}

func TestOneBackupHoldsTheProgramAndItsTasks(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		m, c := startLedger(t, ledgerConfig(), storetest.Options{Tune: func(cfg *raftstore.Config) { cfg.BackgroundSnapshots = true }})
		enter(t, c, entry{Add: []string{"before"}})
		c.Until("the first task", func() bool { return len(m.Tasks(mesos.TASK_RUNNING)) == 1 })
		var archive bytes.Buffer
		if err := c.Leader().Store().SaveSnapshot(c.Ctx(), &archive); err != nil {
			t.Fatal(err)
		}
		enter(t, c, entry{Add: []string{"after"}})
		c.Until("the second task", func() bool { return len(m.Tasks(mesos.TASK_RUNNING)) == 2 })
		if err := c.Leader().Store().RestoreSnapshot(c.Ctx(), bytes.NewReader(archive.Bytes())); err != nil {
			t.Fatal(err)
		}
		for _, n := range c.Nodes {
			n.Crash()
		}
		node := c.Nodes[0].Config()
		export := func(m raftstore.Machine) error { return raftstore.ExportSnapshot(node.DataDir, "", "", m, io.Discard) }
		if err := export(raftstore.MachineFor(node, ledgerProgram.Apply)); !strings.Contains(fmt.Sprint(err), "backend.Program") {
			t.Errorf("an export without the backend: %v, want advice", err)
		}
		if err := export(ledgerProgram.MachineFor(node)); err != nil {
			t.Error(err)
		}
		for _, n := range c.Nodes {
			n.Start()
		}
		c.Until("the later task to be killed", func() bool { return len(m.Tasks(mesos.TASK_KILLED)) == 1 })
		m.LoseAgent(m.Tasks()[0].AgentID)
		if l := awaitLedger(t, c, func(l *ledger) bool { return len(l.Events) > 1 }); l.Events[1].Key != "before" || l.Events[1].State != mesosutil.TaskLost {
			t.Errorf("the events are %+v, want the launch and the loss of the first task", l.Events)
		}
		if got := c.Leader().Store().MinVersion(); got != 1 {
			t.Errorf("the version is %d, want the program's own, 1", got)
		}
		c.Same()
	})
}

func TestACoarseProgramHearsOfItsExecutors(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		p := ledgerProgram
		p.Schedule, p.HasTasks = nil, nil
		m := mesostest.Start(t, mesostest.Options{VirtualTime: true})
		c := backendtest.Replicate(t, m, ledgerConfig(), p, storetest.Options{})
		if err := c.Leader().Inside().Coarse.RequestTotalExecutors(c.Ctx(), backend.Totals{Executors: 1}); err != nil {
			t.Fatal(err)
		}
		c.Until("the executor to run", func() bool { return len(m.Tasks(mesos.TASK_RUNNING)) == 1 })
		c.Leader().Crash()
		m.EndTask(m.Tasks()[0], 1)
		got := ""
		for _, e := range awaitLedger(t, c, func(l *ledger) bool { return len(l.Events) > 2 }).Events[:3] {
			got += fmt.Sprintf("%d %s;", e.ID, e.State)
		}
		if want := "0 LAUNCHING;0 FAILED;1 LAUNCHING;"; got != want {
			t.Errorf("the events are %s, want %s", got, want)
		}
	})
}

func TestMistakesWithAFrameworksLogAreExplained(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		m, c := startLedger(t, ledgerConfig(), storetest.Options{Nodes: 1})
		c.Nodes[0].Crash()
		type program = backend.Program[ledger, entry, bool]
		for want, mistake := range map[string]func(*raftstore.Config, *backend.Config, *program){
			"OnTask":           func(_ *raftstore.Config, _ *backend.Config, p *program) { p.OnTask = nil },
			"HasTasks":         func(_ *raftstore.Config, _ *backend.Config, p *program) { p.HasTasks = nil },
			"MaxCommandBytes":  func(node *raftstore.Config, _ *backend.Config, _ *program) { node.MaxCommandBytes = 4096 },
			"Config.Master":    func(_ *raftstore.Config, cfg *backend.Config, _ *program) { cfg.Master = "" },
			"set Config.AppID": func(_ *raftstore.Config, cfg *backend.Config, _ *program) { cfg.Context.AppName = "renamed" },
		} {
			node, cfg, p := c.Nodes[0].Config(), ledgerConfig(), ledgerProgram
			cfg.Master = m.Addr()
			mistake(&node, &cfg, &p)
			f, err := backend.Replicate(c.Ctx(), node, cfg, p)
			if err == nil {
				err = errors.Join(f.Start(c.Ctx()), f.Close(c.Ctx()))
			}
			if !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("got %v, want an error with %q", err, want)
			}
		}
	})
}
