package backendtest_test

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/backend/backendtest"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/mesostest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestAProgramWithKindsSurvivesItsLeader(t *testing.T) {
	t.Parallel()
	var kinds raftstore.Kinds[ledger]
	add := raftstore.Register(&kinds, "add", func(l *ledger, keys []string) (bool, error) { return l.apply(entry{Add: keys}) })
	task := raftstore.Register(&kinds, "task", func(l *ledger, e backend.TaskEvent) (bool, error) { return l.apply(entry{Task: &e}) })
	program := backend.Program[ledger, raftstore.Command, any]{
		Apply: kinds.Apply, OnTask: task.Command, HasTasks: ledgerProgram.HasTasks, Schedule: ledgerProgram.Schedule,
	}
	m := mesostest.Start(t, mesostest.Options{Resources: "cpus:33;mem:1024"})
	c := backendtest.Replicate(t, m, ledgerConfig(), program, storetest.Options{RestartFromSnapshots: true})
	if _, err := add.Do(c.Ctx(), c.Nodes[1].Inside().Replicated, []string{"3", "4"}); err != nil {
		t.Fatal(err)
	}
	c.Until("a task to be launched", func() bool { return len(m.Tasks()) > 0 })
	c.Leader().Crash()
	if err := c.Leader().Inside().Wait(c.Ctx(), func(l *ledger) bool { return l.Results["3"] == 3 && l.Results["4"] == 4 }); err != nil {
		t.Fatal(err)
	}
	c.Same()
}
