package e2e_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
)

// A driver finds its secret in its environment. Neither Mesos' pages nor command lines, which
// every user of an agent can read, show it.
func TestRealMesosDoesNotShowTheSecretOfADriver(t *testing.T) {
	t.Parallel()
	opts := requireRealMesos(t)
	opts.Nodes = 1
	home := t.TempDir()
	script := fmt.Sprintf("#!/bin/sh\nprintenv HA_DISPATCHER_DRIVER_SECRET > %s/new\nmv %[1]s/new %[1]s/secret\nexec sleep 100000\n", home)
	if err := os.Mkdir(filepath.Join(home, "bin"), 0o755); err != nil {
		t.Fatal(err)
	}
	app := filepath.Join(home, "bin", "spark-submit")
	if err := os.WriteFile(app, []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	opts.Conf = []string{"spark.mesos.dispatcher.driverMaster=spark+mesos://", "spark.home=" + home}
	c := start(t, opts)
	c.ready(t)
	cl, err := client.New(client.Config{Servers: []string{c.rest(0)}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	driver, err := cl.Submit(t.Context(), api.CreateRequest{AppResource: app, SparkProperties: map[string]string{"spark.app.name": "d"}}, "")
	if err != nil {
		t.Fatal(err)
	}
	var secret string
	eventually(t, "the driver to start", func() string {
		raw, err := os.ReadFile(filepath.Join(home, "secret"))
		if err != nil {
			return err.Error()
		}
		secret = strings.TrimSpace(string(raw))
		return ""
	})
	if !strings.HasPrefix(secret, "driver_"+driver.SubmissionID+".") {
		t.Fatalf("the secret of %s is %q", driver.SubmissionID, secret)
	}
	mesos := c.Info().Mesos.URL
	pages := []string{mesos + "/state", mesos + "/tasks"}
	for _, agent := range regexp.MustCompile(`"pid":"(slave\([^@"]*)@([^"]*)"`).FindAllStringSubmatch(page(t, mesos+"/slaves"), -1) {
		url := "http://" + agent[2] + "/" + agent[1]
		pages = append(pages, url+"/state", url+"/containers")
	}
	tasks := 0
	for _, url := range pages {
		text := page(t, url)
		tasks += strings.Count(text, driver.SubmissionID)
		if strings.Contains(text, secret) {
			t.Errorf("%s shows it", url)
		}
	}
	if len(pages) != 6 {
		t.Errorf("the pages of Mesos: got %q, want 6", pages)
	} else if tasks == 0 {
		t.Errorf("mentions of the driver in %q: got none, want some", pages)
	}
	for _, process := range processesOf(t, secret) {
		if strings.Contains(process, secret) {
			t.Errorf("a command line shows it: %s", process)
		}
	}
}

// Whoever may read sees all about a driver but its passwords: on pages, over HTTP, on the command line,
// in the logs of the nodes, and in Mesos.
func TestPasswordsAreShownNowhere(t *testing.T) {
	t.Parallel()
	const hush = "xyzzy-17"
	c := start(t, devcluster.Options{Nodes: 1})
	c.ready(t)
	cl, err := client.New(client.Config{Servers: []string{c.rest(0)}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	both := func(more map[string]string) map[string]string {
		p := map[string]string{
			"spark.app.name": `load {"password":"` + hush + `"}`, "spark.x.url": "jdbc:sqlserver://h;user=u;password=" + hush + ";a=b",
			"spark.mesos.driverEnv.DB_PASS": hush, "spark.driver.extraJavaOptions": "-Ddb.password=" + hush + " -Dvisible=yes",
		}
		for k, v := range more {
			p[k] = v
		}
		return p
	}
	url := "http://ann:" + hush + "@127.0.0.1:1/app.jar?sig=" + hush
	for _, r := range []api.CreateRequest{
		{AppResource: url, MainClass: "org.example.Main", AppArgs: []string{"--db", "user=u,password=" + hush, "-u", "ann", "-p", hush, "--visible"}, SparkProperties: both(nil)},
		{SparkProperties: both(map[string]string{"spark.mesos.dispatcher.command": "echo 'no route to " + url + "' >&2; echo visible; false --password " + hush})},
	} {
		reply, err := cl.Submit(t.Context(), r, "")
		if err != nil {
			t.Fatal(err)
		}
		id := reply.SubmissionID
		eventually(t, "the driver to fail", func() string {
			d, err := cl.Get(t.Context(), id)
			if err != nil || d.FinishedAt == nil || len(d.Attempts) == 0 || d.Attempts[0].Failure == nil {
				return "it is still running"
			}
			return ""
		})
		web := c.Info().Nodes[0].WebUI
		for what, text := range map[string]string{
			"API": page(t, c.rest(0)+"/v1/drivers/"+id), "list": page(t, c.rest(0)+"/v1/drivers"), "Spark's API": page(t, c.rest(0)+"/v1/submissions/status/"+id),
			"journal": page(t, c.rest(0)+"/v1/cluster/events"), "events": beginning(t, c.rest(0)+"/v1/events?since=1"),
			"page": page(t, web+"/driver?id="+id), "overview": page(t, web), "agents": page(t, web+"/agents") + page(t, c.rest(0)+"/v1/agents"), "log": c.log(t, 0), "Mesos": page(t, c.Info().Mesos.URL+"/state"),
			"command line": c.shell(t, "ha-dispatcher status "+id+"; ha-dispatcher list -o wide", true),
		} {
			if at := strings.Index(text, hush); at >= 0 {
				t.Errorf("%s: want the password hidden, got: %s", what, text[max(0, at-200):at+len(hush)])
			}
			if (what == "API" || what == "page") && !strings.Contains(text, "visible") {
				t.Errorf("%s hides too much: %s", what, text)
			}
		}
	}
}

// beginning returns what a stream sends in the first second.
func beginning(t *testing.T, url string) string {
	t.Helper()
	reply, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	time.AfterFunc(time.Second, func() { reply.Body.Close() })
	var text strings.Builder
	buf := make([]byte, 1<<16)
	for {
		n, err := reply.Body.Read(buf)
		if text.Write(buf[:n]); err != nil {
			return text.String()
		}
	}
}
