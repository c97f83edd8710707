package e2e_test

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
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
	if len(pages) != 6 || tasks == 0 {
		t.Errorf("%q show nothing of the driver", pages)
	}
	for _, process := range processesOf(t, secret) {
		if strings.Contains(process, secret) {
			t.Errorf("a command line shows it: %s", process)
		}
	}
}

func page(t *testing.T, url string) string {
	t.Helper()
	r, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	raw, err := io.ReadAll(r.Body)
	if err != nil || r.StatusCode != http.StatusOK {
		t.Fatalf("GET %s = %s, %v; want 200", url, r.Status, err)
	}
	return string(raw)
}
