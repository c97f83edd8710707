package linearizability_test

import (
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// fault is what happens in a round. run injects it into a healthy cluster, waits for its effects, and heals it.
type fault struct {
	name  string
	times int // in each run
	run   func(*round)
}

var faults = []fault{
	{"kill the leader", 2, func(r *round) { r.restartLeader(syscall.SIGKILL) }},
	{"kill the leader and a follower", 2, func(r *round) { r.restartLeader(syscall.SIGKILL, r.followers[0]) }},
	{"terminate the leader", 2, func(r *round) { r.restartLeader(syscall.SIGTERM) }},
	{"kill all nodes", 1, (*round).killAll},
	{"isolate the leader", 2, func(r *round) { r.isolateLeader() }},
	{"isolate the leader with a follower", 2, func(r *round) { r.isolateLeader(r.followers[0]) }},
	{"isolate two followers", 1, (*round).isolateFollowers},
	{"freeze the leader", 2, (*round).freezeLeader},
	{"freeze and isolate the leader", 16, (*round).freezeAndIsolateLeader},
	{"transfer the leadership", 3, (*round).transfer},
	{"block the leader's apply briefly", 1, func(r *round) { r.blockApply(r.rng.LogUniform(100*time.Millisecond, 2*time.Second)) }},
	{"block the leader's apply for long", 1, func(r *round) { r.blockApply(15 * time.Second) }},
}

func (r *round) restartLeader(signal syscall.Signal, followers ...*node) {
	victims := append(followers, r.leader)
	r.stop(signal, victims...)
	r.awaitSuccessor(r.except(victims...))
	r.awaitOperations()
	r.start(victims...)
}

func (r *round) killAll() {
	r.stop(syscall.SIGKILL, r.nodes...)
	r.start(r.nodes...)
}

func (r *round) isolateLeader(followers ...*node) {
	minority := append(followers, r.leader)
	reconnect := r.isolate(minority...)
	r.awaitSuccessor(r.except(minority...))
	awaitReads := r.sendReads(minority...)
	r.awaitOperations()
	reconnect()
	awaitReads()
}

func (r *round) isolateFollowers() {
	minority := r.followers[:2]
	reconnect := r.isolate(minority...)
	r.overwrite(r.leader)
	awaitReads := r.sendReads(minority...)
	r.awaitOperations()
	reconnect()
	awaitReads()
}

func (r *round) freezeLeader() {
	resume := r.freeze(r.leader)
	r.awaitSuccessor(r.followers)
	r.awaitOperations()
	awaitReads := r.sendReads(r.leader)
	resume()
	awaitReads()
}

// freezeAndIsolateLeader lets the leader wake up with reads to serve, and without news of its successor. A leader that is only
// isolated steps down before the others elect one. Here, the reads race with the end of its lease, so a run repeats this fault often.
func (r *round) freezeAndIsolateLeader() {
	resume := r.freeze(r.leader)
	reconnect := r.isolate(r.leader)
	r.awaitSuccessor(r.followers)
	awaitReads := r.sendReads(r.leader)
	resume()
	r.await(r.leader.id+" to step down", func() bool { return !r.control(r.leader, "status").Leads })
	reconnect()
	awaitReads()
}

func (r *round) transfer() {
	r.await(r.leader.id+" to hand over", func() bool { return !r.control(r.leader, "transfer/"+r.followers[0].id).Leads })
	r.awaitSuccessor(r.nodes)
	r.sendReads(r.leader)()
}

// blockApply blocks the leader's apply until another node leads, but at most for limit. The leader need not give way.
func (r *round) blockApply(limit time.Duration) {
	r.control(r.leader, "block")
	r.await("apply to block on "+r.leader.id, func() bool { return r.control(r.leader, "status").ApplyBlocked })
	blocked := time.Now()
	var successor *node
	r.await("another leader, or the end of the fault", func() bool {
		successor, _ = r.leaderAmong(r.followers, r.term)
		return successor != nil || time.Since(blocked) > limit
	})
	if successor != nil {
		r.awaitSuccessor(r.followers)
	}
	awaitReads := r.sendReads(r.leader)
	r.control(r.leader, "unblock")
	awaitReads()
}

// awaitSuccessor waits until one of the nodes leads in a later term than the round's leader, and has it overwrite the keys.
func (r *round) awaitSuccessor(nodes []*node) {
	var successor *node
	r.await("a successor of "+r.leader.id, func() bool {
		successor, _ = r.leaderAmong(nodes, r.term)
		return successor != nil
	})
	r.overwrite(successor)
}

// overwrite writes all keys of the round through a node. From then on, any earlier value is stale.
func (r *round) overwrite(n *node) {
	for _, key := range r.workload.keys() {
		r.probes[n][0].must(write, key)
	}
}

// sendReads returns once each probe of the nodes has sent a read, which even a frozen node will find in its socket.
// awaitReads waits until all have succeeded, so call it after the fault is healed.
func (r *round) sendReads(nodes ...*node) (awaitReads func()) {
	var reads errgroup.Group
	var unsent atomic.Int64
	for _, n := range nodes {
		for i, key := range r.workload.keys() {
			unsent.Add(1)
			sent := sync.OnceFunc(func() { unsent.Add(-1) })
			ctx := httptrace.WithClientTrace(r.t.Context(), &httptrace.ClientTrace{WroteRequest: func(info httptrace.WroteRequestInfo) {
				if info.Err == nil {
					sent()
				}
			}})
			reads.Go(func() error {
				_, err := r.probes[n][i].do(ctx, patience, read, arguments{Key: key})
				return err
			})
		}
	}
	r.await("the reads to be sent", func() bool { return unsent.Load() == 0 })
	return func() { assert.NoError(r.t, reads.Wait()) }
}
