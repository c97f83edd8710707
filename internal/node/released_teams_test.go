package node_test

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// In the folder teams, ann's queue finance is private, and has the weight 3 and the Unix user spark-finance. The names of its jobs
// start with "private-". bob's queue research has none of that, and its jobs start with "open-".

func TestReleasedTeamsSurviveARestart(t *testing.T) {
	withReleasedCluster(t, "teams", func(_ *testing.T, d releasedData) {
		nodes := d.open()
		for _, n := range nodes {
			d.checkTeams(n)
			d.checkProgress(n)
			d.checkPrivateJournal(n)
		}
		d.takeTurns(nodes[0])
	})
}

func TestReleasedTeamsSurviveARestore(t *testing.T) {
	withReleasedCluster(t, "teams", func(_ *testing.T, d releasedData) {
		backup := d.file("backup-with-files.snap")
		d.checkFairShares(backup)
		n := d.restore(backup)
		d.checkTeams(n)
		d.takeTurns(n)
	})
}

// In the folder stand-ins, ann has a waiting driver in each of two queues. bob may use both, but stands in only in the queue shared.
// eve was removed from that queue.
func TestReleasedStandInsStillActForEachOther(t *testing.T) {
	withReleasedCluster(t, "stand-ins", func(t *testing.T, d releasedData) {
		nodes := d.open()
		d.checkProgress(nodes[0])
		for _, n := range []*node.Node{nodes[0], d.restore(d.file("backup-with-files.snap"))} {
			d.checkLasting(n)
			for _, driver := range answer[api.DriverList](t, n, "/v1/drivers").Drivers {
				assert.Equal(t, "the owner of "+driver.ID, driver.User, "ann") // also of the one that bob has resubmitted
			}
			d.requestAs("eve", n, http.MethodPost, "/v1/submissions/kill/"+d.driverOf("shared-waiting"), http.StatusForbidden)
			d.requestAs("bob", n, http.MethodPost, "/v1/submissions/kill/"+d.driverOf("separate-waiting"), http.StatusForbidden)
			d.requestAs("bob", n, http.MethodPost, "/v1/submissions/kill/"+d.driverOf("shared-waiting"), http.StatusOK)
			killed := answer[api.Driver](t, n, "/v1/drivers/"+d.driverOf("shared-waiting"))
			assert.Equal(t, "the state of the driver that bob has killed", killed.State, "KILLED")
		}
	})
}

// checkFairShares reads the policy from a backup, because a leader would replace it with that of its configuration.
func (d releasedData) checkFairShares(backup string) {
	d.t.Helper()
	archive, err := os.ReadFile(backup)
	assert.NoError(d.t, err)
	var snapshot bytes.Buffer
	_, err = raftstore.ReadArchive(bytes.NewReader(archive), &snapshot, "", "")
	assert.NoError(d.t, err)
	state := fsm.New()
	assert.NoError(d.t, state.Restore(&snapshot))
	assert.Equal(d.t, "fair shares in the backup", state.View().Policy().GetFairShares(), true)
}

// checkTeams checks the settings of the queues, who sees their jobs, and the Unix user of the jobs that had started.
func (d releasedData) checkTeams(n *node.Node) {
	d.t.Helper()
	d.checkLasting(n)
	for _, path := range []string{"/v1/drivers", "/v1/apps", "/v1/schedules"} {
		assert.Contains(d.t, d.seenBy("ann", n, path, http.StatusOK), "private-")
		assert.NotContains(d.t, d.seenBy("bob", n, path, http.StatusOK), "private-")
	}
	assert.Contains(d.t, d.seenBy("bob", n, "/v1/drivers", http.StatusOK), "open-waiting")

	outcome := "/v1/drivers/" + d.driverOf("private-forgotten") + "?outcome=true"
	d.compare("the outcome", d.shown("outcomes").(object)["private-forgotten"], answer[object](d.t, n, outcome))
	d.seenBy("ann", n, outcome, http.StatusOK)
	d.seenBy("bob", n, outcome, http.StatusNotFound)

	v := n.State().View()
	running, _ := v.Driver(d.driverOf("private-running"))
	assert.Equal(d.t, "the Unix user of the running driver", running.Current().TaskUser, "spark-finance")
	app, _ := v.App("private-app")
	assert.Equal(d.t, "the Unix user of the application", app.Owner.GetTaskUser(), "spark-finance")
}

// checkPrivateJournal checks that the entries still say whose job they concern. Otherwise, bob would see neither kill.
func (d releasedData) checkPrivateJournal(n *node.Node) {
	d.t.Helper()
	const path = "/v1/cluster/events"
	private, open := d.driverOf("private-killed"), d.driverOf("open-killed")
	assert.Contains(d.t, d.seenBy("ann", n, path, http.StatusOK), private, open, "private-schedule")
	ofBob := d.seenBy("bob", n, path, http.StatusOK)
	assert.Contains(d.t, ofBob, open)
	assert.NotContains(d.t, ofBob, private, "private-schedule")
}

func (d releasedData) seenBy(user string, n *node.Node, path string, wantStatus int) (body string) {
	d.t.Helper()
	return d.requestAs(user, n, http.MethodGet, path, wantStatus)
}

// requestAs returns the response to a user, who has the token that the release created.
func (d releasedData) requestAs(user string, n *node.Node, method, path string, wantStatus int) (body string) {
	d.t.Helper()
	token, err := os.ReadFile(d.file(user + ".token"))
	assert.NoError(d.t, err)
	url := strings.Replace(n.RESTURL(), "://", "://"+user+":"+strings.TrimSpace(string(token))+"@", 1) + path
	var status int
	testutil.WaitUntil(d.t, "an answer to "+path, func() bool {
		status, body = do(d.t, method, url, "")
		return status < http.StatusInternalServerError
	})
	assert.Equal(d.t, fmt.Sprint("the status of ", path, " for ", user), status, wantStatus)
	return body
}

// takeTurns resumes both queues, and starts a Mesos with room for four of their eight waiting drivers. By age, all four would be
// bob's, and with equal weights, two.
func (d releasedData) takeTurns(n *node.Node) {
	d.t.Helper()
	d.post(n, "/v1/quotas", `{"queue":"finance","paused":false}`)
	d.post(n, "/v1/quotas", `{"queue":"research","paused":false}`)
	mesos := localmesos.ForTest(d.t, localmesos.Options{Addr: d.master, Resources: "cpus:4;mem:4096", Simulated: true})
	var launched []string
	testutil.WaitUntil(d.t, "four launches", func() bool {
		launched = nil
		for _, task := range mesos.Tasks() {
			if driver, found := n.State().View().Driver(task.ID); found {
				launched = append(launched, driver.Queue+" as "+task.User)
			}
		}
		return len(launched) >= 4
	})
	slices.Sort(launched)
	want := append(slices.Repeat([]string{"finance as spark-finance"}, 3), "research as spark")
	assert.Elements(d.t, "the launched drivers", launched, want)
}
