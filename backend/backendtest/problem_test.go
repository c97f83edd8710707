package backendtest_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/backend/backendtest"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/mesostest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestAProgramThatRunsNothingIsToldWhy(t *testing.T) {
	t.Parallel()
	type program = backend.Program[ledger, entry, bool]
	for want, mistake := range map[string]func(*backend.Config, *program){
		"spark.mesos.constraints": func(cfg *backend.Config, _ *program) {
			cfg.Context.Conf = map[string]string{"spark.mesos.constraints": "rack:none"}
		},
		"Schedule chose no task": func(_ *backend.Config, p *program) {
			p.Schedule = func(*ledger, []backend.WorkerOffer) []backend.TaskDescription { return nil }
		},
		"was refused": func(_ *backend.Config, p *program) {
			p.OnTask = func(backend.TaskEvent) entry { return entry{Task: &backend.TaskEvent{Key: "refused"}} }
		},
	} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			cfg, p := ledgerConfig(), ledgerProgram
			mistake(&cfg, &p)
			c := backendtest.Replicate(t, mesostest.Start(t, mesostest.Options{}), cfg, p, storetest.Options{Nodes: 1})
			enter(t, c, entry{Add: []string{"1"}})
			c.Until(want, func() bool { return strings.Contains(fmt.Sprint(c.Leader().Inside().Fine.Status().Problem), want) })
			c.Until("the offer to be declined", func() bool { return len(c.Leader().Inside().Fine.Status().HeldBack) > 0 })
		})
	}
}

func TestAProblemEndsWithTheWorkThatHadIt(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		_, c := startLedger(t, ledgerConfig(), storetest.Options{Nodes: 1})
		enter(t, c, entry{Add: []string{"1", "1"}})
		wantResults(t, c, "1")
		c.Until("the problem to end", func() bool { return c.Leader().Inside().Fine.Status().Problem == nil })
	})
}

func TestAForgottenWorkerOrStartIsExplained(t *testing.T) {
	t.Parallel()
	node := raftstore.Config{NodeID: "n1", DataDir: t.TempDir(), BindAddr: "127.0.0.1:0"}
	cfg := ledgerConfig()
	cfg.Master, cfg.Worker = mesostest.Start(t, mesostest.Options{}).Addr(), nil
	if _, err := backend.Replicate(t.Context(), node, cfg, ledgerProgram); !strings.Contains(fmt.Sprint(err), "Config.Worker") {
		t.Fatalf("Replicate = %v, want it to ask for Config.Worker", err)
	}
	cfg.Worker = ledgerConfig().Worker
	f, err := backend.Replicate(t.Context(), node, cfg, ledgerProgram)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Crash()
	if err := f.Fine.Status().Problem; !errors.Is(err, backend.ErrNotStarted) {
		t.Errorf("Problem = %v, want ErrNotStarted", err)
	}
}
