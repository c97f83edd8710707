package bench_test

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/scale"
)

// TestRealScale measures three nodes that know few or many drivers. A sixth of the drivers is
// queued, and gets 20 places on each of some simulated agents.
func TestRealScale(t *testing.T) {
	table := newTable(t, "scale")
	rows := [][]any{{"retained drivers", "queued drivers", "memory of a node, MiB", "snapshot, MiB", "start of a node, s", "text search, ms", "queued drivers launched per second"}}
	for _, queued := range []int{0, *drivers / 150, *drivers / 6} {
		rows = append(rows, atScale(t, scale.Drivers{Finished: 5 * queued, Queued: queued}))
	}
	table.publish(rows)
}

func atScale(t *testing.T, d scale.Drivers) []any {
	const places = 20
	mesos := localmesos.ForTest(t, localmesos.Options{Agents: max(1, d.Queued/places), Simulated: true,
		Resources: fmt.Sprintf("cpus:%d;mem:%d;disk:8192", places*scale.Cores, places*scale.MemMiB)})
	for _, a := range mesos.Agents() {
		assert.NoError(t, mesos.LoseAgent(a.ID))
	}
	c := start(t, devcluster.Options{MesosURL: mesos.URL(), NodeArgs: []string{"--profile", "wan"}})
	list := func(node int, text string, stale bool) api.Counts {
		cl, err := client.New(client.Config{Servers: []string{c.rest(node)}, Stale: stale, RetryFor: -1})
		assert.NoError(t, err)
		defer cl.Close()
		l, err := cl.List(t.Context(), client.ListOptions{Text: text, Limit: 1})
		if err != nil {
			return api.Counts{Waiting: -1} // it is starting
		}
		return l.Counts
	}
	known := func(node int) {
		until(t, "the drivers to be known", func() bool {
			return list(node, "", true) == api.Counts{Waiting: d.Queued, Finished: d.Finished}
		})
	}

	state, err := scale.State(d)
	assert.NoError(t, err)
	var archive bytes.Buffer
	assert.NoError(t, scale.Archive(&archive, state))
	size := archive.Len()
	operator, err := client.New(client.Config{Servers: []string{c.rest(c.leader())}})
	assert.NoError(t, err)
	defer operator.Close()
	assert.NoError(t, operator.RestoreSnapshot(t.Context(), &archive))
	resume(t, operator)
	var starts, searches []time.Duration
	for i := range 3 {
		known(i)
		c.leader()
		assert.NoError(t, c.Kill(i))
		began := time.Now()
		assert.NoError(t, c.StartNode(i))
		known(i)
		starts = append(starts, time.Since(began))
	}
	leader := c.leader()
	for range 20 {
		began := time.Now()
		list(leader, "no-such-driver", false)
		searches = append(searches, time.Since(began))
	}
	time.Sleep(10 * *length) // unused memory is returned
	resident := 0
	for _, pid := range c.pids() {
		resident = max(resident, memory(pid))
	}

	began := time.Now()
	for _, a := range mesos.Agents() {
		assert.NoError(t, mesos.ReturnAgent(a.ID))
	}
	until(t, "all drivers to be launched", func() bool { return list(leader, "", false).Waiting == 0 })
	return []any{d.Finished, d.Queued, resident, size >> 20, fmt.Sprintf("%.1f", median(starts).Seconds()),
		fmt.Sprintf("%.0f", median(searches).Seconds()*1000), fmt.Sprintf("%.0f", float64(d.Queued)/time.Since(began).Seconds())}
}
