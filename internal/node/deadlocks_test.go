package node

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simnet"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestAWaitIsExplainedByItsOwnDeadlock(t *testing.T) {
	s := reportingService{node: &Node{}}
	s.node.deadlocks.latest.Store(&deadlockReport{[]api.Deadlock{{Problem: "theirs"}, {Problem: "ours"}}})
	ours := func(d api.Deadlock) bool { return d.Problem == "ours" }
	assert.Contains(t, s.withDeadlock(nil, ours).Reason, "ours")
	assert.Contains(t, s.withDeadlock(&api.Placement{Reason: "no offers"}, ours).Reason, "ours", "; no offers")
	assert.Equal(t, "without a deadlock", s.withDeadlock(nil, func(api.Deadlock) bool { return false }), nil)
}

func TestAnApplicationWantsRoomForOneExecutorUnlessItsOwnLimitStopsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := simnet.Loopback(t)
		mesos := localmesos.ForTest(t, localmesos.Options{Network: network, Simulated: true, Resources: "cpus:2;mem:4096"})
		n := assert.Must(Start(t.Context(), Config{
			ID: "n1", DataDir: t.TempDir(), RaftAddr: "n1", Peers: []Peer{{ID: "n1", Raft: "n1"}}, Transport: &raftstore.MemNetwork{},
			Network: network, RESTAddr: "127.0.0.1:0", WebUIAddr: "127.0.0.1:0", Master: mesos.Addr(), Backends: true, User: "spark",
			Env: func(string) (string, bool) { return "", false }, Logger: slog.New(slog.DiscardHandler),
		}))
		defer n.Crash()
		time.Sleep(5 * time.Second)
		cases := map[string]struct {
			properties string // besides those for executors with 8 GiB, which fit nowhere
			total      int64
			want       string // the size, the role, whether it can use agents with GPUs, and whether its demand is finite
		}{
			"plain":     {"executor.cores=3", 1, fmt.Sprint(room.Of(3, 8192, 0), " * false true")},
			"greedy":    {"mesos.role=eng mesos.gpus.max=1", fsm.Unlimited, fmt.Sprint(room.Of(1, 8192, 0), " eng true false")},
			"capped":    {"executor.cores=3 cores.max=6", fsm.Unlimited, fmt.Sprint(room.Of(3, 8192, 0), " * false true")},
			"at-limit":  {"executor.cores=1 cores.max=1 executor.memory=512m", 2, "nothing"},
			"satisfied": {"executor.cores=3", 0, "nothing"},
		}
		for id, c := range cases {
			properties := map[string]string{"spark.executor.memory": "7g", "spark.mesos.executor.memoryOverhead": "1024"}
			for property := range strings.FieldsSeq(c.properties) {
				key, value, _ := strings.Cut(property, "=")
				properties["spark."+key] = value
			}
			app := api.Application{
				ID: id, Name: id, DriverURL: "spark://CoarseGrainedScheduler@127.0.0.1:1", SparkHome: "/s", Properties: properties,
			}
			_, _, err := n.host.Register(t.Context(), app, dispatcher.Request{})
			assert.NoError(t, err)
			assert.NoError(t, n.host.SetTotals(t.Context(), id, api.AppTotals{Totals: []api.ProfileTotal{{Total: c.total}}}, dispatcher.Request{}))
		}
		time.Sleep(10 * time.Second)
		for id, c := range cases {
			app, _ := n.state.App(id)
			got := "nothing"
			if w, ok := n.wantOf(app); ok {
				got = fmt.Sprintf("%v %s %t %t", w.Executor.Size, w.Executor.Role, w.Executor.AcceptsGPUs, w.finite)
			}
			assert.Equal(t, "what "+id+" wants", got, c.want)
		}
	})
}
