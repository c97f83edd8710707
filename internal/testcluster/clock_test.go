package testcluster_test

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// hoursApart sets different clocks for the nodes.
func hoursApart(d *dispatcher.Config, r *raftstore.Config) {
	by := map[string]time.Duration{"n1": time.Hour, "n2": 0, "n3": -time.Hour}[r.NodeID]
	d.Clock = func() time.Time { return time.Now().Add(by) }
}

// The clocks of the nodes are hours apart. A driver fails under one leader, and
// the next one retries it after its back-off of a second or two, whichever
// nodes they are.
func TestClockSkewDoesNotDelayARetry(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{Tune: hoursApart})
		c.WaitReady()
		for i, pair := range [][2]int{{0, 2}, {2, 0}, {0, 1}} {
			from, to := c.Node(pair[0]), c.Node(pair[1])
			from.Lead()
			c.WaitReady()
			key := fmt.Sprint("driver", i)
			id := c.Submit(from, testcluster.Submission{Key: key, Supervise: true})
			c.WaitDriverState(id, fsm.DriverRunning)
			c.End(id, 1) // the first attempt
			c.WaitDriverState(id, fsm.DriverRetrying)
			to.Lead()
			c.WaitRuns(key, 2)
			c.End(fsm.TaskID(id, 1), 0)
			c.WaitDriverState(id, fsm.DriverFinished)
		}
		c.CheckConsistent()
	})
}

// A host is excluded through one node while another one leads, whose clock is
// an hour slow or fast. The exclusion still has the requested duration.
func TestExclusionsLastWhateverTheClocksSay(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		h := newHosting(t, testcluster.Options{Tune: hoursApart})
		ahead, behind := h.Node(0), h.Node(1)
		exclude := func(asked, leads *testcluster.Node, d time.Duration) {
			leads.Lead()
			h.WaitReady()
			h.Until("the exclusion", func() bool {
				return h.ask(asked.Inside().RESTURL(), "POST", "/v1/apps/a/exclude", api.AppExclude{Host: "127.0.0.1", DurationMs: d.Milliseconds()}, nil) == http.StatusOK
			})
		}
		h.register(application("a"))
		exclude(ahead, behind, time.Second)
		h.scale("a", 1)
		h.running("a", 1)

		exclude(behind, ahead, 30*time.Minute)
		h.scale("a", 2)
		h.await("a", "offers of the excluded host to be held back", func(st api.AppStatus) bool {
			return st.HeldBack[string(framework.ReasonExcluded)] > 0 || st.Live > 1
		})
		if st := h.status("a"); st.Live != 1 || len(st.Exclusions) != 1 {
			t.Errorf("application = %+v, want 1 live executor and 1 exclusion", st)
		}
	})
}
