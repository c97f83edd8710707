package testcluster_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mesos/mesos-go/api/v1/lib/scheduler"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/scale"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// crowd starts a cluster with a prepared state, and a Mesos whose agents are lost and whose
// tasks are simulated.
func crowd(t *testing.T, d scale.Drivers, agents, driversPerAgent int) (*testcluster.Cluster, *localmesos.Mesos) {
	t.Helper()
	state, err := scale.State(d)
	if err != nil {
		t.Fatal(err)
	}
	var archive bytes.Buffer
	if err := scale.Archive(&archive, state); err != nil {
		t.Fatal(err)
	}
	c := testcluster.New(t, testcluster.Options{
		Mesos: localmesos.Options{Agents: agents, Simulated: true,
			Resources: fmt.Sprintf("cpus:%d;mem:%d;disk:8192", driversPerAgent*scale.Cores, driversPerAgent*scale.MemMiB)},
		BeforeNodesStart: func(c *testcluster.Cluster) {
			for _, a := range c.Mesos.Agents() {
				c.Must(c.Mesos.LoseAgent(a.ID))
			}
		},
		// Disable holding: an agent held for a long-waiting driver would have an
		// unused offer.
		Conf: map[string]string{"spark.mesos.dispatcher.holdAfter": "0"},
		Tune: func(_ *dispatcher.Config, r *raftstore.Config) {
			r.Hooks.Disk = func(op raftstore.DiskOp, write func() error) error {
				if op.Kind == "snapshot" {
					time.Sleep(snapshotTakes)
				}
				return write()
			}
		},
	})
	c.Must(c.WaitReady().Store().RestoreSnapshot(c.Ctx(), &archive))
	resume(t, c)
	return c, c.Mesos
}

// TestALargeStateSurvivesCrashesAndSnapshots runs complete nodes with a fifth of the size they are designed
// for. Every driver is placed, snapshots do not block submissions, and the data
// is complete after a crash, after a snapshot was sent to a node, and in the
// lists.
func TestALargeStateSurvivesCrashesAndSnapshots(t *testing.T) {
	testutil.Slow(t)
	t.Parallel()
	t.Run("small", func(t *testing.T) { largeStateSurvives(t, scale.Drivers{Finished: 2_000, Queued: 600}, 60) })
	t.Run("large", func(t *testing.T) { largeStateSurvives(t, scale.Drivers{Finished: 20_000, Queued: 4_000}, 400) })
}

func largeStateSurvives(t *testing.T, d scale.Drivers, agents int) {
	inVirtualTime(t, func(t *testing.T) {
		c, mesos := crowd(t, d, agents, d.Queued/agents+2)
		for _, n := range c.Nodes() {
			n.WaitState("the prepared drivers", func(s *fsm.State) bool {
				return s.Counts() == fsm.Counts{Waiting: d.Queued, Finished: d.Finished}
			})
		}
		leader := c.WaitReady()
		if got := leader.Inside().Store().Status().Members; len(got) != 3 {
			t.Fatalf("members = %+v, want 3", got)
		}
		c.Until("the nodes to be known again", func() bool {
			known := 0
			leader.State().View().Nodes(func(*fsm.Node) bool { known++; return true })
			return known == 3
		})

		listsAreRight(t, leader, d)
		submitted := submissionsBesideSnapshots(t, c, leader)

		// Every queued driver is placed, once, with one ACCEPT for each agent.
		queued := d.Queued + submitted
		var accepts, asked atomic.Int64
		mesos.SetFaults(localmesos.Faults{Call: func(c *scheduler.Call) localmesos.Action {
			if c.Accept != nil {
				accepts.Add(1)
			}
			asked.Add(int64(len(c.GetReconcile().GetTasks())))
			return localmesos.Pass
		}})
		for _, a := range mesos.Agents() {
			c.Must(mesos.ReturnAgent(a.ID))
		}
		want := fsm.Counts{Active: queued, Finished: d.Finished}
		leader.WaitState("all to run", func(s *fsm.State) bool {
			running := 0
			s.View().Active(func(dr *fsm.Driver) bool {
				if dr.State == fsm.DriverRunning {
					running++
				}
				return true
			})
			return running == queued
		})
		assert.Equal(t, "the number of tasks", len(mesos.Tasks()), queued)
		if accepts.Load() > int64(agents+2) {
			t.Errorf("ACCEPTs for %d agents: got %d, want at most %d", agents, accepts.Load(), agents+2)
		}

		c.WaitAcknowledged() // a repeated update would answer the next leader before it asks
		leader.Crash()
		leader.Start()
		leader.WaitState("what was there before the crash", func(s *fsm.State) bool { return s.Counts() == want })
		next := c.WaitReady()
		c.Until("the next leader to ask about every task", func() bool { return asked.Load() >= int64(queued) })
		c.Same()
		if got := next.State().Counts(); got != want {
			t.Errorf("%+v, want %+v", got, want)
		}
	})
}

const snapshotTakes = time.Second

// submissionsBesideSnapshots checks that submissions do not wait while every node writes a snapshot of the complete state.
func submissionsBesideSnapshots(t *testing.T, c *testcluster.Cluster, leader *testcluster.Node) (submitted int) {
	t.Helper()
	var writing sync.WaitGroup
	defer writing.Wait()
	for _, n := range c.Nodes() {
		writing.Go(func() {
			if err := n.Store().SaveSnapshot(c.Ctx(), io.Discard); err != nil {
				t.Error(err)
			}
		})
	}
	// This one gets stuck while it writes the state.
	unread, stuck := io.Pipe()
	defer unread.Close()
	writing.Go(func() { _, _ = leader.State().View().WriteTo(stuck) })
	time.Sleep(snapshotTakes / 10)
	ctx, cancel := context.WithTimeout(t.Context(), snapshotTakes/2)
	defer cancel()
	for ; submitted < 20; submitted++ {
		a := leader.Submit(ctx, testcluster.Submission{Key: fmt.Sprint("beside-", submitted), Command: "true"})
		if a.Outcome != testcluster.Acked {
			t.Fatalf("a submission during the snapshots: %+v", a)
		}
	}
	return submitted
}

// listsAreRight reads all pages of the list, and searches for one driver.
func listsAreRight(t *testing.T, n *testcluster.Node, d scale.Drivers) {
	t.Helper()
	seen := make(map[string]bool)
	get := func(query string) (l api.DriverList) {
		t.Helper()
		raw := page(t, n, "/v1/drivers?"+query, false)
		if err := json.Unmarshal(raw, &l); err != nil {
			t.Fatal(err)
		}
		return l
	}
	cursor := ""
	for {
		l := get("limit=1000&cursor=" + cursor)
		for _, s := range l.Drivers {
			if seen[s.ID] {
				t.Fatalf("%s is on two pages", s.ID)
			}
			seen[s.ID] = true
		}
		if cursor = l.NextCursor; cursor == "" {
			break
		}
	}
	if len(seen) != d.Finished+d.Queued {
		t.Errorf("%d drivers on all pages", len(seen))
	}
	if l := get("state=FINISHED&limit=1"); len(l.Drivers) != 1 || l.Drivers[0].State != "FINISHED" || l.Counts.Finished != d.Finished {
		t.Errorf("page = %+v, want 1 FINISHED driver and a count of %d", l, d.Finished)
	}
	for address, text := range map[string]string{
		"/":                       "Queued Drivers",
		"/drivers?q=nightly":      "nightly-report",
		"/drivers?state=FINISHED": "FINISHED",
	} {
		if body := page(t, n, address, true); !bytes.Contains(body, []byte(text)) {
			t.Errorf("%s: no %q in %d bytes", address, text, len(body))
		}
	}
}

func page(t *testing.T, n *testcluster.Node, path string, web bool) []byte {
	t.Helper()
	status, body, err := n.Get(t.Context(), path, web)
	if err != nil {
		t.Fatalf("%s: got the error %v (HTTP %d), want none", path, err, status)
	}
	assert.Equal(t, "the HTTP status of "+path, status, http.StatusOK)
	return []byte(body)
}
