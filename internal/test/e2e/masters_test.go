package e2e_test

import (
	"context"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
)

// Three nodes use three masters that ZooKeeper elects, while four clients submit. No driver is lost, runs twice or gets stuck.
func TestRealElectedMastersFailUnderLoad(t *testing.T) {
	for name, fault := range map[string]func(*electedMasters, *testing.T){
		"the leader is killed": (*electedMasters).killLeader,
		"the leader freezes":   (*electedMasters).freezeLeader,
		"ZooKeeper stops":      (*electedMasters).stopZooKeeper,
	} {
		t.Run(name, func(t *testing.T) {
			e := startElectedMasters(t)
			whileClientsSubmit(t, e.story, []int{0, 1, 2}, func(context.Context) {
				for range 2 { // the second round meets the masters that the first has restarted
					e.throughFault(t, fault)
				}
			})
			e.check(t)
		})
	}
}

// electedMasters is a story whose nodes and agents find the leading master in ZooKeeper.
type electedMasters struct {
	*story
	zk    *fixture.ZooKeeper
	mesos *realmesos.Mesos
}

func startElectedMasters(t *testing.T) *electedMasters {
	t.Helper()
	zk := fixture.RequireZooKeeper(t)
	url := "zk://mesos:secret@" + zk.Addr() + "/mesos"
	mesos := realmesos.Require(t, realmesos.Options{ZooKeeper: url, Agents: 2, Resources: agentResources})
	c := start(t, devcluster.Options{MesosURL: url})
	// The clients are slow, so that the queue stays within its limit while no master leads.
	return &electedMasters{story: &story{cluster: c, journal: newJournal(c.dir), think: 2 * time.Second}, zk: zk, mesos: mesos}
}

// throughFault keeps one more driver running from before a fault until all masters are back.
func (e *electedMasters) throughFault(t *testing.T, fault func(*electedMasters, *testing.T)) {
	t.Helper()
	release := t.TempDir() + "/release"
	id := e.submitShell(t, fmt.Sprintf("until [ -e %s ]; do sleep 0.2; done; ", release))
	u := e.cluster.user(t)
	e.cluster.in(t, u, id, "RUNNING")
	fault(e, t)
	e.runsADriver(t)
	assert.NoError(t, e.mesos.RestoreMasters(t.Context()))
	touch(t, release)
	e.cluster.in(t, u, id, "FINISHED")
}

// submitShell adds a driver to the story that runs these commands between its two notes in the journal. It returns the id.
func (e *electedMasters) submitShell(t *testing.T, commands string) string {
	t.Helper()
	e.mu.Lock()
	name := fmt.Sprint("probe-", len(e.subs))
	e.mu.Unlock()
	sub := &submission{command: command{name: name, shell: e.journal.note("start", name) + commands + e.journal.note("end", name)}, kind: runs}
	e.insist(t, e.cluster.user(t), sub, []int{0, 1, 2}, 0)
	e.add(sub)
	return sub.id
}

// runsADriver waits until a new driver has finished, which shows that the nodes have found the leading master.
func (e *electedMasters) runsADriver(t *testing.T) {
	t.Helper()
	e.cluster.in(t, e.cluster.user(t), e.submitShell(t, ""), "FINISHED")
}

func (e *electedMasters) killLeader(t *testing.T) {
	e.mesos.KillMaster()
	assert.NoError(t, e.mesos.AwaitLeader(t.Context()))
}

// freezeLeader leaves the nodes' connection to the old leader open, so that only ZooKeeper or a timeout ends it.
func (e *electedMasters) freezeLeader(t *testing.T) {
	assert.NoError(t, e.mesos.PauseMaster())
	assert.NoError(t, e.mesos.AwaitLeader(t.Context()))
}

// stopZooKeeper keeps ZooKeeper down until the leading master has given up its session, and exited.
func (e *electedMasters) stopZooKeeper(t *testing.T) {
	e.zk.Stop()
	eventually(t, "the leading master to exit", func() string {
		conn, err := net.Dial("tcp", e.mesos.Addr())
		if err != nil {
			return ""
		}
		conn.Close()
		return "it accepts connections"
	})
	assert.NoError(t, e.zk.Restart(t.Context()))
	assert.NoError(t, e.mesos.AwaitLeader(t.Context()))
}
