package mesostest

import (
	"context"
	"log/slog"
	"sync/atomic"

	"github.com/ha-dispatcher/ha-dispatcher/internal/program/dev/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simnet"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/agent"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// virtual is what a Mesos in virtual time has in place of sockets and processes.
type virtual struct {
	network  *simnet.Process
	executor atomic.Pointer[func(context.Context, agent.Config) error]
	missed   atomic.Bool // an executor was launched before SimulateExecutors
}

func newVirtual(t storetest.TB) *virtual {
	v := &virtual{network: simnet.Loopback(t)}
	t.Cleanup(func() {
		if v.missed.Load() {
			t.Fatal("mesostest: no process can run in virtual time; call SimulateExecutors before a fine-grained framework starts")
		}
	})
	return v
}

func (v *virtual) runExecutor(p *localmesos.Process) int {
	run := v.executor.Load()
	if run == nil {
		v.missed.Store(true)
		return 1
	}
	cfg, err := agent.ConfigFromEnv(p.Getenv)
	if err == nil {
		cfg.Dialer = v.network
		err = (*run)(p.Ctx, cfg)
	}
	if err != nil {
		p.Println("stderr", err)
		if p.Ctx.Err() == nil {
			slog.Warn("mesostest: a simulated executor has failed", "error", err)
		}
		return 1
	}
	return 0
}

// Network returns the network of a Mesos in virtual time, or else nil. Set it as the Dialer of each client of Mesos or of
// the nodes. Its only host is 127.0.0.1, and your own servers can listen on it too.
func (m *Mesos) Network() raftstore.Transport {
	if m.virtual == nil {
		return nil
	}
	return m.virtual.network
}

// SimulateExecutors has a Mesos in virtual time call run in place of each fine-grained executor's process. run usually
// passes cfg to Run of package backend/executor. It must return when ctx ends, which means that the process was killed.
// Its error goes to slog's default logger.
func (m *Mesos) SimulateExecutors(run func(ctx context.Context, cfg agent.Config) error) {
	m.t.Helper()
	if m.virtual == nil || run == nil {
		m.t.Fatal("mesostest: SimulateExecutors needs the option VirtualTime, and a function")
	}
	m.virtual.executor.Store(&run)
}
