package node_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/agenthealth"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/released"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestReleasedRecoveredClusterGoesOn(t *testing.T) {
	withReleasedCluster(t, "recovered", func(t *testing.T, d releasedData) {
		d.checkWork(d.restore(d.file("backup-with-files.snap")))
		nodes := d.open()
		for _, n := range nodes {
			d.checkMember(n)
			s, _ := n.State().View().Schedule("report")
			assert.Equal(t, "the schedule knows that it went back in time", s.RestoredFromMs > 0, true)
		}
		d.runBundle(nodes[0])
	})
}

func TestReleasedRecoveredClusterKeepsALostNodeOut(t *testing.T) {
	withReleasedCluster(t, "recovered", func(t *testing.T, d releasedData) {
		n1 := filepath.Join(d.dir, "n1")
		assert.NoError(t, os.RemoveAll(n1))
		assert.NoError(t, os.Rename(d.file("lost-n1"), n1))
		nodes := d.open()
		if d.Commit == "f0d0a8a" { // the data of release 0.6.0 does not make n1 stop
			testutil.WaitUntil(t, "n1 to be reported as a stranger", func() bool {
				return slices.ContainsFunc(answer[api.Cluster](t, nodes[1], "/v1/cluster").Nodes, func(n api.ClusterNode) bool {
					return n.ID == "n1" && !n.Healthy && strings.Contains(n.Problem, "another cluster")
				})
			})
		} else {
			testutil.WaitUntil(t, "n1 to stop", func() bool { return nodes[0].Store().Err() != nil })
			assert.ErrorIs(t, "its reason", nodes[0].Store().Err(), raftstore.ErrReplaced)
			isUnhealthy := func(n api.ClusterNode) bool { return n.ID == "n1" && !n.Healthy }
			members := answer[api.Cluster](t, nodes[1], "/v1/cluster").Nodes
			assert.Equal(t, "n1 is reported as unhealthy", slices.ContainsFunc(members, isUnhealthy), true)
		}
		for _, n := range nodes[1:] {
			d.checkDrivers(n)
		}
	})
}

func TestReleasedRetiredClusterStaysRetiredUntilItIsReinstated(t *testing.T) {
	withReleasedCluster(t, "retired", func(t *testing.T, d releasedData) {
		restored := d.restore(d.file("backup-with-files.snap"))
		d.checkWork(restored)
		d.checkRetired(restored)
		nodes := d.open()
		for _, n := range nodes {
			d.checkMember(n)
			d.checkRetired(n)
		}
		d.post(nodes[0], "/v1/cluster/reinstate", "{}")
		d.runBundle(nodes[0])
	})
}

func TestReleasedFailedLaunchesStillCount(t *testing.T) {
	withReleasedCluster(t, "failed-launches", func(t *testing.T, d releasedData) {
		for _, n := range append(d.open(), d.restore(d.file("backup-with-files.snap"))) {
			d.checkLasting(n)
			for name, failures := range map[string]int{"waiting": 1, "given-up": agenthealth.MaxRelaunches} {
				id := d.driverOf(name)
				want := d.shown("drivers").(object)[name].(object)
				delete(want, "waiting") // only a leader with offers knows that
				delete(want, "waitSeconds")
				d.compare(name, want, answer[object](t, n, "/v1/drivers/"+id))
				driver, _ := n.State().View().Driver(id)
				assert.Equal(t, "the failed launches after which "+name+" was queued again", len(agenthealth.FailedLaunches(driver)), failures)
			}
		}
	})
}

// withReleasedCluster runs a test on a copy of a folder, for each release whose data has it. The quick tests take only the latest.
func withReleasedCluster(t *testing.T, folder string, test func(*testing.T, releasedData)) {
	t.Parallel()
	releases := released.With(t, folder)
	for _, r := range testutil.Sample(releases[len(releases)-1:], releases) {
		t.Run(r.Commit, func(t *testing.T) {
			test(t, unpackCluster(t, r, folder))
		})
	}
}

// folderSettings has the properties of the clusters that don't have the release's queues.
var folderSettings = map[string]map[string]string{
	"teams": {
		sparkconf.QueuePriorities.Name + "finance": "0", sparkconf.QueuePriorities.Name + "research": "0",
		sparkconf.FairShares.Name: "true", sparkconf.TaskUser.Name: "spark",
	},
	"stand-ins": {sparkconf.QueuePriorities.Name + "shared": "0", sparkconf.QueuePriorities.Name + "separate": "0"},
}

// unpackCluster returns a copy of one of a release's folders.
func unpackCluster(t *testing.T, r released.Release, folder string) releasedData {
	d := releasedData{Release: r, t: t, dir: released.Folder(t, r.Commit, folder), master: netutil.ReserveAddr(t)}
	var about struct{ Stopped time.Time }
	d.recorded("about.json", &about)
	d.Stopped = about.Stopped
	if settings := folderSettings[folder]; settings != nil {
		d.adjust = func(cfg *node.Config) {
			cfg.Master, cfg.Spark = d.master, sparkconf.New(settings)
			requireTokens(cfg, cfg.REST.Auth.TokenFile)
		}
	}
	return d
}

// checkWork checks what both a restart and a restore keep.
func (d releasedData) checkWork(n *node.Node) {
	d.t.Helper()
	d.checkLasting(n)
	d.checkFileContents(n)
	costly := d.shown("status costly").(object)
	d.compare("cost", costly["cost"], answer[object](d.t, n, fmt.Sprint("/v1/drivers/", costly["id"]))["cost"])
	v := n.State().View()
	assert.Equal(d.t, "the guarantee is firm", v.Quota("etl", "").GetFirm(), true)
	e, found := v.Executor("costly", "0")
	assert.Equal(d.t, "the executor has fetched uploads", found && e.Uploads, true)
}

// checkMember checks all that a node of the stored cluster has.
func (d releasedData) checkMember(n *node.Node) {
	d.t.Helper()
	d.checkWork(n)
	d.checkProgress(n)
	cluster := answer[api.Cluster](d.t, n, "/v1/cluster")
	d.compare("the id of the cluster", d.shown("cluster members").(object)["id"], cluster.ID)
	assert.Equal(d.t, "the number of members", len(cluster.Nodes), 3)
	ranBefore := time.Date(2019, time.November, 11, 2, 0, 0, 0, time.UTC)
	want := []fsm.BackfillRule{{Cron: "0 2 * 11 MON", Timezone: "UTC", TimesMs: []int64{ranBefore.UnixMilli()}}}
	if s, _ := n.State().View().Schedule("report"); !reflect.DeepEqual(s.Backfill.Rules, want) {
		d.t.Errorf("%s: the backfill has the rules %v, want %v", n.ID(), s.Backfill.Rules, want)
	}
}

func (d releasedData) checkRetired(n *node.Node) {
	d.t.Helper()
	assert.Equal(d.t, n.ID()+" is retired", answer[api.Cluster](d.t, n, "/v1/cluster").Framework.Retired, true)
}

// runBundle starts Mesos and the waiting driver, which fails unless it finds each of its 40 files.
func (d releasedData) runBundle(n *node.Node) {
	d.t.Helper()
	localmesos.ForTest(d.t, localmesos.Options{Addr: d.master})
	d.post(n, "/v1/quotas", `{"queue":"urgent","paused":false}`)
	var bundle api.Summary
	testutil.WaitUntil(d.t, "the driver with the bundle to end", func() bool {
		all := answer[api.DriverList](d.t, n, "/v1/drivers").Drivers
		bundle = all[slices.IndexFunc(all, func(s api.Summary) bool { return s.Name == "bundle" })]
		return bundle.FinishedAt != nil
	})
	if bundle.State != "FINISHED" {
		d.t.Errorf("got %+v, want it finished", bundle)
	}
}

// post makes a change as the operator, once there is a leader.
func (d releasedData) post(n *node.Node, path, body string) {
	d.t.Helper()
	testutil.WaitUntil(d.t, "an answer to "+path, func() bool {
		status, reply := do(d.t, http.MethodPost, asOperator(n, path), body)
		if status != http.StatusOK && status < http.StatusInternalServerError {
			d.t.Fatalf("%s: got %d %s, want 200", path, status, reply)
		}
		return status == http.StatusOK
	})
}
