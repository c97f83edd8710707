package raftstore

import (
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/telemetry"
)

// metrics holds the metrics of one store; newMetrics has their descriptions. They exist even without a Registerer, so code
// that updates them need not check for one.
type metrics struct {
	proposals   *prometheus.CounterVec
	proposeTime prometheus.Histogram
	diskWrite   prometheus.Histogram
	diskStalls  prometheus.Counter
	readRounds  prometheus.Counter
	terms       prometheus.Counter
	takeovers   prometheus.Counter
	differs     *prometheus.GaugeVec
	mismatches  *prometheus.CounterVec
	verified    prometheus.Gauge
	unregister  func() // undoes the registration, so that the node can be opened again
}

// newMetrics creates the metrics of a node, and registers them with cfg.Registerer if there is one. If that fails, none stays
// registered.
func newMetrics(cfg Config, node *raftnode.Node, a *applier, stalls *stalls, memory *memoryGuard) (*metrics, error) {
	opts := func(n, help string) prometheus.Opts { return telemetry.NodeOpts(cfg.NodeID, n, help) }
	histogram := func(n, help string) prometheus.Histogram {
		return prometheus.NewHistogram(telemetry.HistogramOpts(cfg.NodeID, n, help))
	}
	counter := func(n, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts(opts(n, help)))
	}
	gauge := func(n, help string, f func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts(opts(n, help)), f)
	}
	m := &metrics{
		proposals: prometheus.NewCounterVec(prometheus.CounterOpts(opts("proposals_total",
			"Commands that this node proposed for the log. The outcome is ok, refused or unknown. "+
				"The way is local if this node was the leader, or else forwarded.")), []string{"outcome", "way"}),
		proposeTime: histogram("propose_seconds", "Time from proposing a command on this node to getting its result or an error."),
		diskWrite:   histogram("disk_write_seconds", "Time of one append to the raft log."),
		diskStalls:  counter("disk_stalls_total", "Writes to the raft log that missed their deadline."),
		readRounds:  counter("read_rounds_total", "Leadership checks for linearizable reads; many reads share one."),
		terms:       counter("leaderships_total", "Times this node became leader."),
		takeovers:   counter("crash_takeovers_total", "Elections that this node started early because the leader's process had died."),
		differs: prometheus.NewGaugeVec(prometheus.GaugeOpts(opts("state_differs",
			"1 for a member whose state was found to differ from that of the others.")), []string{"member"}),
		mismatches: prometheus.NewCounterVec(prometheus.CounterOpts(opts("result_mismatches_total",
			"Log entries whose results differed between this node and the member. If the member is this node, it counts differences "+
				"from a replay of its own log. Only programs that use raftstore.Replicate make these checks.")), []string{"member"}),
		verified: prometheus.NewGauge(prometheus.GaugeOpts(opts("verified_timestamp_seconds",
			"When the states of all members were last compared; 0 if not since this node started."))),
		unregister: func() {},
	}
	m.differs.WithLabelValues(cfg.NodeID) // export this node's series as 0 from the start
	m.mismatches.WithLabelValues(cfg.NodeID)
	if cfg.Registerer == nil {
		return m, nil
	}
	collectors := []prometheus.Collector{
		m.proposals, m.proposeTime, m.diskWrite, m.diskStalls, m.readRounds, m.terms, m.takeovers, m.differs, m.mismatches, m.verified,
		gauge("applied_index", "Last log index applied to the state machine.", func() float64 { return float64(a.externalApplied.Load()) }),
		gauge("commit_stalled_seconds", "How long this leader has been unable to commit what it has written; 0 if all is well.", func() float64 {
			if st := stalls.commits.Load(); st != nil {
				return time.Since(st.since).Seconds()
			}
			return 0
		}),
		gauge("state_memory_bytes", "Size of the state in memory: the live heap of the process, without the copy for a background snapshot.",
			func() float64 { return float64(memory.reading().state) }),
		gauge("memory_limit_bytes", "The memory limit, from GOMEMLIMIT or the cgroup; 0 if none is known.",
			func() float64 { return float64(memory.reading().Limit) }),
		gauge("memory_full", "1 while this node's memory is full. If it votes, the leader then refuses commands that may add to the state.",
			func() float64 { return oneIf(memory.reading().full) }),
		gauge("leader", "1 while this node leads.", func() float64 { return oneIf(node.IsLeader()) }),
	}
	collectors = append(collectors, a.machine.Collectors()...)
	for i, c := range collectors {
		if err := cfg.Registerer.Register(c); err != nil {
			unregisterAll(cfg.Registerer, collectors[:i])
			return nil, fmt.Errorf("raftstore: register metrics: %w", err)
		}
	}
	if err := telemetry.RegisterRaftMetrics(cfg.Registerer); err != nil {
		unregisterAll(cfg.Registerer, collectors)
		return nil, err
	}
	m.unregister = func() { unregisterAll(cfg.Registerer, collectors) }
	return m, nil
}

// oneIf returns the value of a gauge for a condition.
func oneIf(condition bool) float64 {
	if condition {
		return 1
	}
	return 0
}

// unregisterAll removes the collectors from r.
func unregisterAll(r prometheus.Registerer, collectors []prometheus.Collector) {
	for _, c := range collectors {
		r.Unregister(c)
	}
}
