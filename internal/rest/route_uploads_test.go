package rest

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/replica"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/secret"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload/fetch"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

var listedFile, unlistedFile = strings.Repeat("a", 64), strings.Repeat("b", 64)

// withProperties is a node whose drivers all have the same properties.
type withProperties struct {
	*node
	properties []launch.KV
}

func (n withProperties) Description(*fsm.Driver) (*launch.Description, error) {
	return &launch.Description{Properties: n.properties}, nil
}

// launchWithSecrets launches the next attempt of a driver.
func (n *node) launchWithSecrets(id string) (task, ofDriver, ofFetcher string) {
	d, _ := n.state.Driver(id)
	task = fsm.TaskID(id, d.NextAttempt)
	ofDriver, ofFetcher = secret.OfDriver(task), secret.OfFetcher(task)
	n.apply("", fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{{
		DriverId: id, Attempt: d.NextAttempt, TaskId: task, FrameworkId: "fw-" + task,
		SecretHash: secret.Hash(ofDriver), FetchHash: secret.Hash(ofFetcher),
	}}})
	return task, ofDriver, ofFetcher
}

func (n *node) report(task string, state fsm.TaskState) {
	n.apply("", fsmpb.NumberRecordStatuses, &fsmpb.RecordStatuses{Statuses: []*fsm.Status{{TaskId: task, State: int32(state)}}})
}

// granted is the status of a download that is allowed, because these nodes store no files.
const granted = http.StatusNotImplemented

// fetching returns a queued driver with listedFile, and a function that tries a download.
func fetching(t *testing.T, h *host) (id string, download func(hash, token string) int) {
	h.apply("", fsmpb.NumberAddFile, &fsmpb.AddFile{File: &fsmpb.File{Sha256: listedFile}})
	id = h.apply("", fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{Files: []string{listedFile}}).DriverId
	s := newServer(t, testConfig(), withProperties{h.node, []launch.KV{{Key: sparkconf.Files.Name, Value: "upload://" + listedFile + "/a"}}})
	return id, func(hash, token string) int {
		return statusOf(s, "GET /v1/files/"+hash+"/fetch?token="+url.QueryEscape(token), "")
	}
}

func TestTheFetchTokenOfADriverOpensItsOwnFilesUntilItStarts(t *testing.T) {
	h := newHost()
	id, download := fetching(t, h)
	assert.Equal(t, "before the launch", download(listedFile, secret.OfFetcher(id)), 404)
	task, _, first := h.launchWithSecrets(id)
	assert.Equal(t, "its file", download(listedFile, first), granted)
	assert.Equal(t, "another file", download(unlistedFile, first), 404)
	assert.Equal(t, "a wrong token", download(listedFile, secret.OfFetcher(task)), 404)

	h.behind = h.state.View()
	h.report(task, fsmpb.TaskDropped)
	assert.Equal(t, "after the end of the attempt", download(listedFile, first), 404)
	task, _, second := h.launchWithSecrets(id)
	assert.Equal(t, "the earlier attempt", download(listedFile, first), 404)
	assert.Equal(t, "the next attempt", download(listedFile, second), granted)
	h.report(task, fsmpb.TaskRunning)
	assert.Equal(t, "after its start", download(listedFile, second), 404)
	h.fail(raftstore.ErrNoLeader)
	assert.Equal(t, "without a leader", download(listedFile, first), 503)
}

func TestTheFetchTokenOfAnExecutorOpensItsDriversFilesUntilItStarts(t *testing.T) {
	h := newHost()
	id, download := fetching(t, h)
	h.launchWithSecrets(id)
	firstToken := func(app, framework string, key []byte) string {
		h.apply("", fsmpb.NumberHostApp, &fsmpb.HostApp{
			App:               &fsmpb.RegisterApp{AppId: app, FrameworkId: framework, Totals: []*fsm.ProfileTotal{{Total: 9}}},
			FailoverTimeoutMs: 4000, SecretHash: key,
		})
		h.subscribe(app)
		return secret.OfExecutorFetcher(key, app, h.launch(app))
	}
	key := []byte("key")
	token := firstToken("a", "fw-"+id, key)
	assert.Equal(t, "its file", download(listedFile, token), granted)
	assert.Equal(t, "another file", download(unlistedFile, token), 404)
	assert.Equal(t, "a wrong token", download(listedFile, secret.OfExecutorFetcher([]byte("other"), "a", "0")), 404)
	assert.Equal(t, "an unknown executor", download(listedFile, secret.OfExecutorFetcher(key, "a", "7")), 404)
	assert.Equal(t, "an application without a secret", download(listedFile, firstToken("b", "fw-"+id+"-0001", nil)), 404)
	assert.Equal(t, "an application without a driver", download(listedFile, firstToken("c", "client", key)), 404)
	for _, state := range []fsm.TaskState{fsmpb.TaskRunning, fsmpb.TaskDropped} {
		executor := h.launch("a")
		assert.Equal(t, "the token of another executor", download(listedFile, strings.Replace(token, "/0.", "/"+executor+".", 1)), 404)
		h.status("a", executor, state, "")
		assert.Equal(t, fmt.Sprint("after task state ", state), download(listedFile, secret.OfExecutorFetcher(key, "a", executor)), 404)
	}
}

// A client gives up on file_too_large before it has hashed a file. The other limits don't apply to a file that is already stored.
func TestOnlyTheLimitForOneFileHasTheCodeFileTooLarge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := storetest.New(t, func() replica.Machine { return replica.Machine{State: fsm.New()} }, storetest.Options{Nodes: 1}).Leader()
		store := assert.Must(upload.New(upload.Config{
			NodeID: log.Config().NodeID, Dir: t.TempDir(), Limits: upload.Limits{File: 9, User: 5, Cluster: 5}, Log: log.Store(),
			State: log.Inside().State, Logger: slog.New(slog.DiscardHandler), Clock: time.Now, LogTime: time.Now,
		}))
		cfg := testConfig()
		cfg.Uploads = store
		s := newServer(t, cfg, newNode())
		for size, code := range map[int]string{10: "file_too_large", 9: ""} {
			for request, w := range map[string]*httptest.ResponseRecorder{
				"a check":   do(s, "POST", "/v1/files/check", fmt.Sprintf(`{"files":[{"sha256":%q,"size":%d}]}`, listedFile, size)),
				"an upload": do(s, "PUT", "/v1/files/"+listedFile, strings.Repeat("x", size)),
			} {
				assert.Equal(t, fmt.Sprintf("the status of %s of %d bytes", request, size), w.Code, 413)
				assert.Equal(t, fmt.Sprintf("the code for %s of %d bytes", request, size), errorOf(t, w.Body.Bytes()).Code, code)
			}
		}
	})
}

func TestADownloadThatFailsHalfwayIsAborted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, dir := newNode(), t.TempDir()
		log := storetest.New(t, func() replica.Machine { return replica.Machine{State: fsm.New()} }, storetest.Options{Nodes: 1}).Leader()
		store := assert.Must(upload.New(upload.Config{
			NodeID: log.Config().NodeID, Dir: dir, Limits: upload.Limits{File: 9, User: 9, Cluster: 9}, Log: log.Store(),
			State: log.Inside().State, Logger: slog.New(slog.DiscardHandler), Clock: time.Now, LogTime: time.Now,
		}))
		hash := fmt.Sprintf("%x", sha256.Sum256([]byte("hello")))
		var names []string
		for i := range 100 { // enough for a bundle
			names = append(names, fmt.Sprint("upload://", hash, "/file", i))
		}
		files := []launch.KV{{Key: sparkconf.Files.Name, Value: strings.Join(names, ",")}}
		cfg := testConfig()
		cfg.Uploads = store
		s := newServer(t, cfg, withProperties{n, files})
		n.apply("", fsmpb.NumberAddFile, &fsmpb.AddFile{File: &fsmpb.File{Sha256: hash}})
		_, _, token := n.launchWithSecrets(n.apply("", fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{Files: []string{hash}}).DriverId)
		download := func(id string) (body string, aborted any) {
			defer func() { aborted = recover() }()
			return do(s, "GET", "/v1/files/"+id+"/fetch?token="+url.QueryEscape(token), "").Body.String(), nil
		}
		for _, id := range []string{hash, fetch.BundleID} {
			assert.NoError(t, store.Put(t.Context(), "", hash, 5, strings.NewReader("hello")))
			body, _ := download(id)
			assert.Contains(t, body, "hello")
			path := filepath.Join(dir, hash)
			assert.NoError(t, os.WriteFile(path, bytes.ToUpper(assert.Must(os.ReadFile(path))), 0o600))
			_, aborted := download(id)
			assert.Equal(t, "the end of a damaged download of "+id, aborted, any(http.ErrAbortHandler))
			assert.Equal(t, "slots in use", s.inFlight.InUse(), 0)
		}
	})
}
