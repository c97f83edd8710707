package e2e_test

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/backend/sparkplugin"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/dev/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
)

// pluginRig runs drivers whose Spark only keeps a copy of the plug-in that it is given. Their agents
// cannot finish fetching the application before release is called.
type pluginRig struct {
	*cluster
	client   *client.Client
	home     string
	app      string
	fetching chan struct{}
	release  func()
}

func startPluginRig(t *testing.T, opts devcluster.Options) *pluginRig {
	r := &pluginRig{home: t.TempDir(), fetching: make(chan struct{}, 1000)}
	for name, content := range map[string]string{
		"bin/spark-submit":  "#!/bin/sh\nname=$2\nwhile [ \"$1\" != --jars ]; do shift; done\ncat \"$2\" >> " + r.home + "/$name.jar\n",
		"conf/spark-env.sh": "JAVA_HOME=" + sparkfixture.Require(t).JavaHome() + "\n",
	} {
		assert.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(r.home, name)), 0o755))
		assert.NoError(t, os.WriteFile(filepath.Join(r.home, name), []byte(content), 0o755))
	}
	open := make(chan struct{})
	r.release = sync.OnceFunc(func() { close(open) })
	files := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, req *http.Request) {
		r.fetching <- struct{}{}
		select {
		case <-open:
		case <-req.Context().Done():
		}
	}))
	t.Cleanup(files.Close)
	t.Cleanup(r.release)
	r.app = files.URL + "/app.jar"
	opts.Conf = []string{"spark.home=" + r.home}
	r.cluster = start(t, opts)
	r.ready(t)
	var err error
	r.client, err = client.New(client.Config{Servers: []string{r.rest(0), r.rest(1), r.rest(2)}})
	assert.NoError(t, err)
	t.Cleanup(r.client.Close)
	return r
}

// launch submits a driver, and waits until its agent fetches the application.
func (r *pluginRig) launch(t *testing.T, name string, args ...string) string {
	t.Helper()
	before := len(r.fetching)
	d, err := r.client.Submit(t.Context(), api.CreateRequest{AppResource: r.app, MainClass: "Main", AppArgs: args, SparkProperties: map[string]string{
		"spark.app.name": name, "spark.driver.memory": "64m", "spark.driver.cores": "0.5",
	}}, "")
	assert.NoError(t, err)
	eventually(t, "the agent of "+name, func() string {
		if len(r.fetching) == before {
			return "it fetches nothing"
		}
		return ""
	})
	return d.SubmissionID
}

// finished waits for a driver. It returns its attempts, and whether it has run exactly once with a
// downloaded plug-in. One that a task carries has fewer classes.
func (r *pluginRig) finished(t *testing.T, id string) (attempts []api.Attempt, downloaded bool) {
	t.Helper()
	u, name := newUser(t), ""
	eventually(t, id, func() string {
		d, err := u.driver(t.Context(), r.up(), id)
		switch {
		case err != nil:
			return err.Error()
		case d.State == "FINISHED":
			attempts, name = d.Attempts, d.Name
			return ""
		case d.State == "FAILED" || d.State == "LOST":
			t.Fatalf("%s after %d attempts: %s", d.State, len(d.Attempts), strings.TrimSpace(d.Reason))
		}
		return d.State
	})
	jar, err := os.ReadFile(filepath.Join(r.home, name+".jar"))
	if !bytes.HasPrefix(jar, []byte("PK")) {
		t.Fatalf("%s has got no jar: %v", name, err)
	}
	return attempts, bytes.Equal(jar, sparkplugin.Jar)
}

// The leader is killed while agents still fetch the applications of drivers that it has launched.
func TestDriversStartWithoutTheirLeaderOnEachMesos(t *testing.T) {
	t.Parallel()
	onEachMesos(t, func(t *testing.T, opts devcluster.Options) {
		r := startPluginRig(t, opts)
		var ids []string
		for i := range 10 {
			ids = append(ids, r.launch(t, fmt.Sprint("d", i), strings.Repeat("x", 100<<10)))
		}
		assert.NoError(t, r.Kill(r.ready(t)))
		r.release()
		for _, id := range ids {
			if attempts, downloaded := r.finished(t, id); len(attempts) != 1 || !downloaded {
				t.Errorf("%s: %d attempts, downloaded: %v", id, len(attempts), downloaded)
			}
		}
	})
}

// All nodes are away for longer than the bootstrap waits. The driver is not supervised.
func TestADriverOutlastsAnOutageOnRealMesos(t *testing.T) {
	t.Parallel()
	r := startPluginRig(t, requireRealMesos(t))
	id := r.launch(t, "d")
	for i := range r.nodes() {
		assert.NoError(t, r.Kill(i))
	}
	r.release()
	for _, running := range []bool{true, false} {
		eventually(t, "the bootstrap", func() string {
			if found := len(processesOf(t, r.home)) > 0; found != running {
				return fmt.Sprint("running: ", found)
			}
			return ""
		})
	}
	for i := range r.nodes() {
		r.restart(t, i)
	}
	if attempts, downloaded := r.finished(t, id); len(attempts) != 2 || !attempts[0].Dropped || !downloaded {
		t.Errorf("downloaded: %v, attempts: %+v", downloaded, attempts)
	}
}

// Nodes of that release serve another jar, and do not say which.
func TestDriversStartDuringAnUpgradeFromARealRelease(t *testing.T) {
	t.Parallel()
	r := startPluginRig(t, devcluster.Options{Binary: releasedBinary(t, "87dd0c1")})
	upgrade := func(i int) {
		assert.NoError(t, r.Kill(i))
		r.Use(i, binary(t))
		r.restart(t, i)
	}
	upgrade(0)
	upgrade(1)
	for r.ready(t) == 2 {
		assert.NoError(t, r.Kill(2))
		r.restart(t, 2)
	}
	during, leader := r.launch(t, "during"), r.ready(t)
	assert.NoError(t, r.Kill(leader))
	r.release()
	if attempts, downloaded := r.finished(t, during); len(attempts) != 1 || downloaded {
		t.Errorf("%d attempts, downloaded: %v", len(attempts), downloaded)
	}
	r.restart(t, leader)
	upgrade(2)
	n := 0
	eventually(t, "tasks without the plug-in", func() string {
		n++
		attempts, downloaded := r.finished(t, r.launch(t, fmt.Sprint("after", n)))
		if slices.ContainsFunc(attempts, func(a api.Attempt) bool { return a.Dropped && a.StartedAt != nil }) {
			t.Fatalf("a bootstrap has failed: %+v", attempts)
		}
		if !downloaded {
			return "they still carry it"
		}
		return ""
	})
}
