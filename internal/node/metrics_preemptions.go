package node

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
)

// preemptionMetrics is a collector that counts preempted executors. It counts only while lead runs, so the counters of all
// nodes can be added up, and replaying the log after a restart adds nothing.
type preemptionMetrics struct {
	state       *fsm.State
	queues      map[string]bool        // the queues with series of their own; the configuration bounds their number
	taken, lost *prometheus.CounterVec // by the queue that gains the room, and by the one that loses it
}

// newPreemptionMetrics returns counters that start at zero. The default queue and the declared ones, which are the keys of
// declared, get series of their own.
func newPreemptionMetrics(state *fsm.State, declared map[string]float64) *preemptionMetrics {
	counter := func(name, help string) *prometheus.CounterVec {
		opts := prometheus.CounterOpts{Namespace: "ha_dispatcher", Subsystem: "preemption", Name: name, Help: help}
		return prometheus.NewCounterVec(opts, []string{"queue"})
	}
	p := &preemptionMetrics{
		state: state, queues: map[string]bool{"": true, query.Queue(new(fsm.Driver)): true},
		taken: counter("executors_taken_total", "Executors preempted for the queue's guarantee while this node was the leader."),
		lost:  counter("executors_lost_total", "Executors that the queue lost to a guarantee while this node was the leader."),
	}
	for name := range declared {
		p.queues[name] = true
	}
	// Create the series at zero, because Prometheus sees no increase in the first value of a series.
	for name := range p.queues {
		p.taken.WithLabelValues(name)
		p.lost.WithLabelValues(name)
	}
	return p
}

// lead counts the preemptions that are committed until ctx ends. Pass it to raftstore.Store.RunWhileLeader.
func (p *preemptionMetrics) lead(ctx context.Context, _ uint64) error {
	feed := p.state.Feed()
	var buffer []fsm.Change
	for next := feed.Next(); ctx.Err() == nil; {
		changes, overrun, wake := feed.SinceInto(buffer, next, 0)
		if overrun { // the feed has dropped these changes, so they go uncounted
			next = feed.Next()
			continue
		}
		for i := range changes {
			p.count(&changes[i])
		}
		buffer, next = changes, next+uint64(len(changes))
		select {
		case <-wake:
		case <-ctx.Done():
		}
	}
	return nil
}

// count counts c if it is the notice of a preemption.
func (p *preemptionMetrics) count(c *fsm.Change) {
	e := c.Executor
	// A preempted executor gets a second notice, without a deadline, if its agent is drained. That one must not count.
	if e == nil || c.Event != fsm.EventLeave || e.PreemptedBy == "" || e.LeaveByMs == 0 {
		return
	}
	loser := ""
	if a, found := p.state.App(e.AppID); found {
		loser = a.Owner.GetQueue()
	}
	p.taken.WithLabelValues(p.label(e.PreemptedBy)).Inc()
	p.lost.WithLabelValues(p.label(loser)).Inc()
}

// label returns the label of a queue, which is "" for all queues without series of their own.
func (p *preemptionMetrics) label(queue string) string {
	if p.queues[queue] {
		return queue
	}
	return ""
}

// Describe implements prometheus.Collector.
func (p *preemptionMetrics) Describe(out chan<- *prometheus.Desc) {
	p.taken.Describe(out)
	p.lost.Describe(out)
}

// Collect implements prometheus.Collector.
func (p *preemptionMetrics) Collect(out chan<- prometheus.Metric) {
	p.taken.Collect(out)
	p.lost.Collect(out)
}
