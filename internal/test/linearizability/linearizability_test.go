// These tests record what the clients of a service on the library see while its five processes suffer faults, and have
// Porcupine check that this history is linearizable. `make planted` shows that they find the stale reads in testdata/bugs.
package linearizability_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
)

// TestRealHistoriesAreLinearizable runs all faults in an order that SEED determines. TIME is how long to go on with the next seeds.
//
// An idle run cannot pass, because each round waits for what makes it meaningful: successful operations of each kind, a new leader,
// and reads that were sent to the deposed one.
func TestRealHistoriesAreLinearizable(t *testing.T) {
	network := fixture.RequireNamespaceNetwork(t, clusterSize)
	t.Setenv("NO_PROXY", network.Prefix())
	seed, err := strconv.ParseUint(cmp.Or(os.Getenv("SEED"), fmt.Sprint(rand.Uint32())), 10, 64)
	if err != nil {
		t.Fatal("SEED must be a number:", err)
	}
	takes, err := time.ParseDuration(cmp.Or(os.Getenv("TIME"), "0"))
	if err != nil {
		t.Fatal("TIME must be like 90m or 2h:", err)
	}
	for began := time.Now(); ; seed++ {
		passed := t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { runSeed(t, network, seed) })
		if !passed || time.Since(began) >= takes {
			return
		}
	}
}

func runSeed(t *testing.T, network *fixture.NamespaceNetwork, seed uint64) {
	dir := keptOnFailure(t)
	c := startCluster(t, network, dir)
	w := &workload{t: t, history: history{began: time.Now()}}
	defer w.history.check(t, dir) // also if a round fails, because a violation may be the cause
	stop := w.start(c.nodes, sim.NewRNG(seed, "clients"))
	defer stop()
	probes := make(map[*node][]*client)
	for _, n := range c.nodes {
		for range w.keys() {
			probes[n] = append(probes[n], w.newClient(n))
		}
	}
	rng := sim.NewRNG(seed, "faults")
	plan := makePlan(rng)
	for i, f := range plan {
		w.round.Store(int64(i))
		r := &round{cluster: c, workload: w, probes: probes, rng: rng}
		r.awaitService()
		r.findLeader()
		t.Logf("%s round %d: %s (%s in term %d, followers %v)", time.Now().Format("15:04:05.000"), i, f.name, r.leader, r.term, r.followers)
		f.run(r)
		r.awaitService()
	}
	// A later fault must not have changed what an earlier round left.
	for i := range plan {
		for _, key := range keysOf(int64(i)) {
			probes[sim.Pick(rng, c.nodes...)][0].must(read, key)
		}
	}
}

// keptOnFailure returns a temporary directory that is removed only if the test passes.
func keptOnFailure(t *testing.T) string {
	dir, err := os.MkdirTemp("", "linearizability-")
	assert.NoError(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log("the nodes' logs are kept in", dir)
			return
		}
		assert.NoError(t, os.RemoveAll(dir))
	})
	return dir
}

// makePlan returns the fault of each round.
func makePlan(rng sim.RNG) (plan []fault) {
	for _, f := range faults {
		plan = append(plan, slices.Repeat([]fault{f}, f.times)...)
	}
	rng.Shuffle(len(plan), func(i, j int) { plan[i], plan[j] = plan[j], plan[i] })
	return plan
}

// round is one fault, with the time before and after it.
type round struct {
	*cluster
	workload *workload
	probes   map[*node][]*client // the test's own clients of each node, one for each key of a round
	rng      sim.RNG

	// These are as they were before the fault.
	leader    *node
	term      uint64
	followers []*node // in random order
}

// awaitService waits until each node has served a read of each key, and the clients have made progress. That leaves each probe
// with an open connection.
func (r *round) awaitService() {
	r.await("all nodes to listen", func() bool { return !slices.ContainsFunc(r.nodes, func(n *node) bool { return !n.listens() }) })
	for _, n := range r.nodes {
		for i, key := range r.workload.keys() {
			r.probes[n][i].must(read, key)
		}
	}
	r.awaitOperations()
}

// awaitOperations waits until enough new operations of each kind have succeeded. A compare-and-swap counts only if it has swapped.
func (r *round) awaitOperations() {
	const enough = 10
	h := &r.workload.history
	earlier, from := len(h.recorded()), h.now()
	r.await("successful reads, writes and swaps", func() bool {
		counts := make(map[verb]int)
		for _, o := range h.recorded()[earlier:] {
			if o.call >= from && o.outcome == succeeded && (o.verb != cas || o.found == o.Expected) {
				counts[o.verb]++
			}
		}
		return min(counts[read], counts[write], counts[cas]) >= enough
	})
}

func (r *round) findLeader() {
	r.await("a leader", func() bool {
		r.leader, r.term = r.leaderAmong(r.nodes, 0)
		return r.leader != nil
	})
	r.followers = r.except(r.leader)
	r.rng.Shuffle(len(r.followers), func(i, j int) { r.followers[i], r.followers[j] = r.followers[j], r.followers[i] })
}
