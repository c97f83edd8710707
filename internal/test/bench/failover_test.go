package bench_test

import (
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/loadgen"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

// TestRealFailover measures the time from a failure of the leader to the next submission that
// another node accepts.
func TestRealFailover(t *testing.T) {
	fixture.RequireStrace(t)
	table := newTable(t, "failover")
	rows := [][]any{{"the leader", "added to each sync, ms", "system", "median, ms", "min", "max"}}
	measure := func(what string, sync time.Duration, system string, start func(*testing.T) failover) {
		t.Run(fmt.Sprint(what, " ", sync, " ", system), func(t *testing.T) {
			f := start(t)
			took := f.measure(t)
			table.note(f.versions...)
			ms := func(d time.Duration) string { return fmt.Sprintf("%.0f", d.Seconds()*1000) }
			rows = append(rows, []any{what, ms(sync), system, ms(median(took)), ms(slices.Min(took)), ms(slices.Max(took))})
		})
	}
	const killed, us = "is killed (SIGKILL)", "ha-dispatcher"
	measure(killed, 0, us, func(t *testing.T) failover { return crash(t, 0) })
	measure("hangs (SIGSTOP)", 0, us, hang)
	measure("loses its network", 0, us, cutOff)
	for _, sync := range []time.Duration{10 * time.Millisecond, 50 * time.Millisecond} {
		measure(killed, sync, us, func(t *testing.T) failover { return crash(t, sync) })
		measure(killed, sync, "etcd", func(t *testing.T) failover { return etcdFailover(t, sync) })
	}
	table.publish(rows)
}

// failover is a way to take the leader from a cluster of three nodes.
type failover struct {
	leader       func() int     // waits until all nodes are healthy
	accept       func(node int) // waits until the node has accepted a request
	fail, repair func(node int) error
	versions     []string // as in system
}

func (f failover) measure(t *testing.T) (took []time.Duration) {
	for range min(3**turns, 9) {
		leader := f.leader()
		time.Sleep(700 * time.Millisecond) // the cluster rests
		began := time.Now()
		assert.NoError(t, f.fail(leader))
		f.accept((leader + 1) % 3)
		took = append(took, time.Since(began))
		assert.NoError(t, f.repair(leader))
	}
	return took
}

func (c cluster) failover(fail, repair func(int) error) failover {
	accept := func(i int) {
		one := loadgen.Config{Servers: []string{c.rest(i)}, AnyHost: true, Load: loadgen.Load{Count: 1}}
		for accepted := false; !accepted; {
			r, err := loadgen.Run(c.t.Context(), one)
			assert.NoError(c.t, err)
			accepted = r.Submit.OK == 1
		}
	}
	return failover{leader: c.leader, accept: accept, fail: fail, repair: repair}
}

func kill(pid int) error { return syscall.Kill(pid, syscall.SIGKILL) }

func crash(t *testing.T, sync time.Duration) failover {
	c := start(t, devcluster.Options{Place: func(int) (string, []string) { return "127.0.0.1", fixture.SlowSyncs(sync) }})
	return c.failover(func(i int) error { return c.Signal(i, syscall.SIGKILL, false) }, func(i int) error {
		until(t, "the end of a killed process", func() bool { return !c.Running(i) })
		return c.StartNode(i)
	})
}

func hang(t *testing.T) failover {
	c := start(t, devcluster.Options{})
	signal := func(s syscall.Signal) func(int) error { return func(i int) error { return c.Signal(i, s, false) } }
	return c.failover(signal(syscall.SIGSTOP), signal(syscall.SIGCONT))
}

func cutOff(t *testing.T) failover {
	network := fixture.RequireNamespaceNetwork(t, 3)
	mesos := localmesos.ForTest(t, localmesos.Options{Resources: tooSmall})
	forward, err := fixture.Forward(network.Gateway(), mesos.Addr())
	assert.NoError(t, err)
	t.Cleanup(forward.Close)
	c := start(t, devcluster.Options{
		MesosURL: "http://" + forward.Addr(), NodeArgs: []string{
			"--allow-unauthenticated", "--conf=spark.mesos.dispatcher.allowPlainRaft=true", "--conf=spark.mesos.dispatcher.runJobsAsNodeUser=true",
		},
		Place: func(i int) (string, []string) { return network.Addr(i), network.Command(i) },
	})
	return c.failover(network.Cut, network.Reconnect)
}
