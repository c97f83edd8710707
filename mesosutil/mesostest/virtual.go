package mesostest

import (
	"context"
	"log/slog"
	"sync/atomic"

	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simnet"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/agent"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// virtualHost stands in for the operating system when a Mesos runs in virtual time. It provides a network in memory in
// place of sockets, and calls a function in place of each executor's process.
type virtualHost struct {
	network *simnet.Process
	// executor is the function that was passed to SimulateExecutors, or nil.
	executor atomic.Pointer[func(context.Context, agent.Config) error]
	// executorMissing is set if an executor was launched before SimulateExecutors was called.
	executorMissing atomic.Bool
}

// newVirtualHost returns a host with its own network. A missing executor function fails the test only during cleanup,
// because runExecutor does not run on the test's goroutine.
func newVirtualHost(t storetest.TB) *virtualHost {
	v := &virtualHost{network: simnet.Loopback(t)}
	t.Cleanup(func() {
		if v.executorMissing.Load() {
			t.Fatal("mesostest: no process can run in virtual time; call SimulateExecutors before a fine-grained framework starts")
		}
	})
	return v
}

// runExecutor runs the simulated executor as the process p, and returns its exit code.
func (v *virtualHost) runExecutor(p *localmesos.Process) int {
	run := v.executor.Load()
	if run == nil {
		v.executorMissing.Store(true)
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

// Network returns the network of a Mesos in virtual time, or nil in real time. Set it as the Dialer of each client of
// Mesos or of the nodes. The network's only host is 127.0.0.1, and your own servers can listen on it too.
func (m *Mesos) Network() raftstore.Transport {
	if m.virtual == nil {
		return nil
	}
	return m.virtual.network
}

// SimulateExecutors makes a Mesos in virtual time call run in place of each fine-grained executor's process. run
// usually passes cfg to Run of package backend/executor. It must return when ctx ends, which means that the process was
// killed. An error from run is logged with slog's default logger.
func (m *Mesos) SimulateExecutors(run func(ctx context.Context, cfg agent.Config) error) {
	m.t.Helper()
	if m.virtual == nil || run == nil {
		m.t.Fatal("mesostest: SimulateExecutors needs the option VirtualTime, and a function")
	}
	m.virtual.executor.Store(&run)
}
