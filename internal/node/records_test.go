package node_test

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/apphost"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/rest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/secret"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// startAccepting starts a node that accepts drivers without a Mesos.
func startAccepting(t *testing.T, change func(*node.Config)) *guardedNode {
	n := startGuarded(t, change)
	n.commit(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{
		Event: fsm.FrameworkSubscribe, FrameworkId: cmp.Or(n.State().Framework().ID, "fw"), Master: "m",
	})
	return n
}

func (n *guardedNode) commit(number fsmpb.Number, body proto.Message) {
	n.t.Helper()
	r, err := propose.WithRetry(n.t.Context(), n.Store(), number, propose.Stamp(time.Now(), "", ""), body)
	assert.NoError(n.t, err)
	assert.NoError(n.t, fsm.ResultError(r))
}

func TestANodeAnnouncesItsCertificatesAndItsStorage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pair, _ := nodeFiles(t, "127.0.0.1")
		file := privateFile(t, pair)
		n := startAccepting(t, func(c *node.Config) { c.WebTLS = rest.TLSConfig{CertFile: file, KeyFile: file} })
		synctest.Wait()
		self, _ := n.State().Node(n.ID())
		assert.Equal(t, "certificates are announced", len(self.Certificates) > 0, true)
		assert.Equal(t, "its storage is announced", self.Storage != nil, true)
	})
}

func TestTheUseOfATokenThatExpiresSoonIsRecorded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startAccepting(t, func(*node.Config) {})
		token := assert.Must(n.Service().CreateToken(t.Context(), &fsm.Token{Name: "ci", Role: "read"}, time.Hour.Milliseconds()))
		assert.Equal(t, "status", n.status("GET", n.RESTURL()+"/v1/files", token, ""), 200)
		time.Sleep(time.Second)
		assert.Equal(t, "in use", n.Service().Token(token).InUse, true)
	})
}

func TestExecutorsFetchFilesOnlyIfTheNodesCanServeThem(t *testing.T) {
	for name, test := range map[string]struct {
		secret string
		change func(*guardedNode)
		want   int
	}{
		"as usual":             {"x", nil, 1},
		"without a secret":     {"", nil, 0},
		"after their loss":     {"x", (*guardedNode).loseFiles, 0},
		"after failed fetches": {"x", (*guardedNode).failFetches, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			var hosting *apphost.Config
			n := startAccepting(t, func(c *node.Config) { c.Backends, c.TuneHost = true, func(h *apphost.Config) { hosting = h } })
			hash := fmt.Sprintf("%x", sha256.Sum256([]byte("x")))
			assert.NoError(t, n.Uploads().Put(t.Context(), "", hash, 1, strings.NewReader("x")))
			r, err := n.Service().Submit(t.Context(), launch.Submission{AppResource: "app.jar", MainClass: "Main", Properties: map[string]string{
				"spark.app.name": "a", "spark.files": "upload://" + hash + "/x", "spark.mesos.executor.home": "/opt/spark",
			}}, dispatcher.Request{})
			assert.NoError(t, err)
			attempt := &fsmpb.Launch{DriverId: r.DriverID, TaskId: r.DriverID, FrameworkId: "fw-" + r.DriverID}
			n.commit(fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{attempt}})
			n.commit(fsmpb.NumberHostApp, &fsmpb.HostApp{
				App: &fsmpb.RegisterApp{AppId: "a", FrameworkId: "fw-a"}, FailoverTimeoutMs: 60_000, SecretHash: []byte(test.secret),
			})
			if test.change != nil {
				test.change(n)
			}

			app, executor := backend.Config{AppID: "a"}, backend.ExecutorSpec{AppID: attempt.FrameworkId, ExecutorID: "0"}
			hosting.Tune(&app)
			app.TuneExecutor(&executor)
			assert.Equal(t, "files to fetch "+name, len(executor.URIs), test.want)
			assert.Equal(t, "the driver's copy may overwrite them "+name, strings.Contains(executor.Prepare, "files.overwrite=true"), test.want > 0)
			for _, uri := range executor.URIs {
				assert.Contains(t, uri.Value, n.RESTURL(), url.QueryEscape(secret.OfExecutorFetcher([]byte("x"), "a", "0")))
			}
			for app, framework := range map[string]string{"a": "without-a-driver", "unknown": attempt.FrameworkId} {
				cfg, other := backend.Config{AppID: app}, backend.ExecutorSpec{AppID: framework, ExecutorID: "0"}
				hosting.Tune(&cfg)
				cfg.TuneExecutor(&other)
				assert.Equal(t, "files of "+app+" in "+framework, len(other.URIs), 0)
			}
		})
	}
}

func (n *guardedNode) loseFiles() {
	synctest.Wait() // or a check that is under way would find them again
	for f := range n.State().View().Files {
		n.commit(fsmpb.NumberUpdateFiles, &fsmpb.UpdateFiles{Mark: []*fsmpb.File{{Sha256: f.SHA256, UsedMs: f.UsedMs, Lost: true}}})
	}
}

// failFetches drops two executors of the application "a", half a minute apart.
func (n *guardedNode) failFetches() {
	subscribed := &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: "fw-a"}
	n.commit(fsmpb.NumberAppFrameworkEvent, &fsmpb.AppFrameworkEvent{AppId: "a", Event: subscribed})
	n.commit(fsmpb.NumberSetTotals, &fsmpb.SetTotals{AppId: "a", Totals: []*fsm.ProfileTotal{{Total: 1}}})
	for i, pause := range []time.Duration{0, 30 * time.Second} {
		time.Sleep(pause)
		launches := []*fsmpb.ExecutorLaunch{{Number: uint64(i), Uploads: true}}
		n.commit(fsmpb.NumberLaunchExecutors, &fsmpb.LaunchExecutors{AppId: "a", Launches: launches})
		dropped := []*fsm.Status{{TaskId: fmt.Sprint(i), State: int32(fsmpb.TaskDropped)}}
		n.commit(fsmpb.NumberRecordExecutorStatuses, &fsmpb.RecordExecutorStatuses{AppId: "a", Statuses: dropped})
	}
}
