package e2e_test

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/program/dev/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// onALaptop runs commands in a directory that no other process can see.
func onALaptop(commands string) string {
	return "mkdir -p laptop; unshare --map-root-user --mount bash -euc " + mesosutil.ShellWord("mount -t tmpfs none laptop; cd laptop\n"+commands)
}

// The cluster has TLS and tokens, and has lost its leader. The agents trust its CA only after the first driver.
func TestTheReadmesJobRunsFromALaptopOnRealMesos(t *testing.T) {
	t.Parallel()
	spark, dir := sparkfixture.Require4(t), shortDir(t)
	trusted := filepath.Join(t.TempDir(), "trusted.pem")
	m := realmesos.Require(t, realmesos.Options{Agents: 2, Resources: agentResources, Env: []string{
		"SSL_CERT_FILE=" + trusted, "JAVA_HOME=" + spark.JavaHome(), "SPARK_LOCAL_IP=127.0.0.1",
	}})
	c := start(t, byTheDocuments(t, devcluster.Options{DataDir: dir, MesosURL: m.URL(), Conf: []string{
		"spark.home=" + spark.Home(), "spark.mesos.dispatcher.driverDefault.spark.cores.max=1",
	}}, "127.0.0.0/8"))
	assert.NoError(t, c.Kill(c.ready(t)))
	c.ready(t)
	out := c.shell(t, onALaptop("echo true > run; ha-dispatcher submit --upload --follow --files run --command ./run"), false)
	if !strings.Contains(out, "certificate") {
		t.Errorf("want an agent that doesn't trust the nodes to refuse their certificates, got:\n%s", out)
	}
	assert.NoError(t, os.WriteFile(trusted, assert.Must(os.ReadFile(c.ca)), 0o644))
	example := strings.ReplaceAll(block(t, "../../../docs/first-spark-job.md", "cat > main.py"), "bin/ha-dispatcher", "ha-dispatcher")
	if out := c.shell(t, onALaptop(example), true); !strings.Contains(out, "499500") {
		t.Errorf("want the sum 499500, got:\n%s", out)
	}
}

// The leader is killed while agents wait for other files. Some of them were about to fetch uploads from it.
func TestUploadsReachDriversThatLoseTheirNodeOnEachMesos(t *testing.T) {
	t.Parallel()
	onEachMesos(t, func(t *testing.T, opts devcluster.Options) {
		const drivers = 10
		var waiting atomic.Int32
		open := make(chan struct{})
		release := sync.OnceFunc(func() { close(open) })
		slow := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { waiting.Add(1); <-open }))
		defer slow.Close()
		defer release()
		c, u := start(t, opts), newUser(t)
		c.ready(t)
		c.shell(t, `mkdir -p job/env; cd job; echo packed > env/value; printf '#!/bin/sh\ncat env/value >> "$1"\n' > run`, true)
		var ids []string
		for i := range drivers {
			out := c.shell(t, fmt.Sprintf("cd job; ha-dispatcher submit --upload --files run --archives env#env --command './run %s/ran' "+
				"--conf spark.driver.cores=0.1 --conf spark.driver.memory=64m --conf spark.mesos.uris=%s/%d", c.dir, slow.URL, i), true)
			ids = append(ids, regexp.MustCompile(`driver-\d+-\d+`).FindString(out))
		}
		assert.NoError(t, os.RemoveAll(filepath.Join(c.dir, "job")))
		eventually(t, "the agents to fetch", func() string {
			if n := waiting.Load(); n < drivers {
				return fmt.Sprint(n, " do")
			}
			return ""
		})
		assert.NoError(t, c.Kill(c.ready(t)))
		release()
		for _, id := range ids {
			d := c.waitState(t, u, id, "FINISHED", "FAILED", "ERROR", "LOST")
			t.Logf("%s: %s after %d attempts", id, cmp.Or(d.Reason, d.State), len(d.Attempts))
		}
		if got, err := os.ReadFile(filepath.Join(c.dir, "ran")); string(got) != strings.Repeat("packed\n", drivers) {
			t.Errorf("the drivers wrote %q (%v), want one line from each of %d", got, err, drivers)
		}
	})
}

// Mesos logs the URLs that it fetches, and any user who is logged in can read a driver's stderr.
func TestAFetchURLIsValidOnlyForItsLaunchOnRealMesos(t *testing.T) {
	t.Parallel()
	open := make(chan struct{})
	release := sync.OnceFunc(func() { close(open) })
	slow := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-open }))
	defer slow.Close()
	defer release()
	m := realmesos.Require(t, realmesos.Options{Resources: agentResources})
	c := start(t, devcluster.Options{Nodes: 1, MesosURL: m.URL(), NodeArgs: withTokens(t)})
	c.asAnn(t, "printf own > own; printf other > other; ha-dispatcher submit --upload --follow --files other --command true")
	id := regexp.MustCompile(`driver-\d+-\d+`).FindString(
		c.asAnn(t, "ha-dispatcher submit --upload --files own --command 'sleep 1000' --conf spark.mesos.uris="+slow.URL+"/x"))
	agent := regexp.MustCompile(`"pid":"(slave\([^@"]*)@([^"]*)"`).FindStringSubmatch(page(t, m.URL()+"/slaves"))
	var token string
	eventually(t, "the agent to list the task", func() string {
		state := page(t, "http://"+agent[2]+"/"+agent[1]+"/state")
		if token = regexp.MustCompile(`fetch_` + id + `\.\w+`).FindString(state); token == "" {
			return state
		}
		return ""
	})
	gets := func(content, token string) bool {
		url := fmt.Sprintf("%s/v1/files/%x/fetch?token=%s", c.rest(0), sha256.Sum256([]byte(content)), token)
		_, body, err := (&scene{http: slow.Client()}).ask(t.Context(), http.MethodGet, url, "")
		assert.NoError(t, err)
		return body == content
	}
	if got := [...]bool{gets("own", token), gets("other", token), gets("own", token+"X"), gets("own", "")}; got != [4]bool{true} {
		t.Errorf("served its own file, another driver's, with a wrong token, without one: %v; want only the first", got)
	}
	if out := page(t, "http://:"+annsToken+"@"+address(c.rest(0))+"/v1/drivers/"+id+"/logs?stream=stderr"); out != "" {
		t.Errorf("stderr = %q, want nothing while the token is valid", out)
	}
	release()
	c.waitState(t, newUser(t), id, "RUNNING")
	if gets("own", token) {
		t.Error("the token is still valid after the driver has started")
	}
}
