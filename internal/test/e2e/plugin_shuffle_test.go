package e2e_test

import (
	"crypto/rand"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/port"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/dev/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
)

// openPair opens a notebook with two executors, which fetch each other's shuffle files as if they were on different hosts.
func openPair(t *testing.T, c *cluster, spark *sparkfixture.Spark, conf ...string) *notebook {
	t.Helper()
	dir := t.TempDir()
	conf = append(conf, "spark.executor.instances=2", "spark.shuffle.readHostLocalDisk=false",
		"spark.driver.extraJavaOptions=-XX:TieredStopAtLevel=1")
	return &notebook{pySpark: runSpark(t, c, spark, dir, conf, "testdata/notebook.py", dir)}
}

// shufflesOnBoth runs the first shuffle of a pair, and names its result total. Each executor writes one half of it.
// One task reads both halves, so it has to fetch one of them, wherever Spark places it.
func (n *notebook) shufflesOnBoth() {
	n.t.Helper()
	result := n.begin("(total := sc.parallelize([3, 4], 2).map(occupy).groupBy(lambda _: 0, 1).values().map(sum)).collect()")
	for _, note := range []string{"occupied-3", "occupied-4"} {
		eventually(n.t, "a task on each executor", func() string { return missing(filepath.Join(n.dir, note)) })
	}
	n.note("go")
	if got := result(); got != "[7]" {
		n.t.Fatalf("the first shuffle: %s, want [7]", got)
	}
}

// startEmpty starts the service with a new database. The function that it returns kills the service.
func (s *shuffleService) startEmpty() (kill func()) {
	t := s.t
	t.Helper()
	cmd := fixture.Command(t.Context(), binary(t), "shuffle-service", "--host", "127.0.0.1", "--port", s.port,
		"--webui-port", s.pages[strings.LastIndex(s.pages, ":")+1:], "--data-dir", t.TempDir(),
		"--conf", "spark.shuffle.cleaner.interval=1s")
	cmd.Stderr = t.Output()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	kill = func() {
		if cmd.ProcessState == nil {
			_ = cmd.Cancel()
			_ = cmd.Wait()
		}
	}
	t.Cleanup(kill)
	eventually(t, "the shuffle service", func() string { return s.has("registered_apps", `\d+`) })
	return kill
}

// The executors that the service has forgotten are replaced, and their files are deleted with the application.
func TestRealPySpark4RecoversWhenTheShuffleServiceLosesItsDatabase(t *testing.T) {
	t.Parallel()
	spark := sparkfixture.Require4(t)
	c := start(t, devcluster.Options{Nodes: 1})
	c.ready(t)
	local := t.TempDir()
	addr := port.Addr(t)
	service := &shuffleService{t: t, port: addr[strings.LastIndex(addr, ":")+1:], pages: "http://" + port.Addr(t)}
	kill := service.startEmpty()
	n := openPair(t, c, spark, "spark.local.dir="+local, "spark.shuffle.service.enabled=true", "spark.shuffle.service.port="+service.port,
		"spark.storage.blockManagerHeartbeatTimeoutMs=30s", "spark.network.timeoutInterval=10s")
	n.shufflesOnBoth()
	forgotten := c.executors(t)
	blocks, err := filepath.Glob(filepath.Join(local, "spark-*", "blockmgr-*"))
	if err != nil || len(blocks) != 2 {
		t.Fatalf("block directories of the executors = %q, %v; want 2", blocks, err)
	}

	kill()
	service.startEmpty()
	if got := n.begin("total.collect()")(); got != "[7]" {
		t.Fatalf("the same shuffle after the loss: %s, want [7]", got)
	}
	// Spark may finish the job before the plug-in has replaced the executors.
	eventually(t, "both executors to be replaced", func() string {
		for id := range c.executors(t) {
			if _, old := forgotten[id]; old {
				return "executor " + id + " runs"
			}
		}
		return service.has("registered_executors", "2")
	})

	n.begin("")
	if code, output := n.ended(); code != 0 {
		t.Errorf("exit code %d:\n%s", code, output)
	}
	for _, dir := range blocks {
		eventually(t, "the directory of a forgotten executor to be deleted", func() string {
			if own := filepath.Dir(dir); missing(own) == "" {
				return own + " exists"
			}
			return ""
		})
	}
}

// Only the driver has the password in its environment. It reaches the executors, and is shown nowhere.
// The test changes the environment, so it cannot run in parallel.
func TestRealPySpark4TakesItsTLSPasswordFromAVariable(t *testing.T) {
	spark := sparkfixture.Require4(t)
	password := rand.Text()
	store := filepath.Join(t.TempDir(), "keys.p12")
	keytool := exec.Command(filepath.Join(spark.JavaHome(), "bin", "keytool"), "-genkeypair", "-keyalg", "EC", "-dname", "CN=spark",
		"-keystore", store, "-storepass", password)
	if out, err := keytool.CombinedOutput(); err != nil {
		t.Fatalf("keytool: %v\n%s", err, out)
	}
	c := start(t, devcluster.Options{Nodes: 1})
	c.ready(t)
	t.Setenv("STORE_PASSWORD", password)
	n := openPair(t, c, spark, "spark.ssl.rpc.enabled=true", "spark.ssl.rpc.keyStore="+store, "spark.ssl.rpc.trustStore="+store,
		"spark.ssl.rpc.keyStorePassword=${env:STORE_PASSWORD}", "spark.ssl.rpc.trustStorePassword=${env:STORE_PASSWORD}")
	t.Setenv("STORE_PASSWORD", "not for executors")
	n.shufflesOnBoth()

	for _, process := range processesOf(t, password) {
		if strings.Contains(process, password) {
			t.Errorf("a command line shows the password: %s", process)
		}
	}
	app := c.application(t, "both executors", func(a *api.AppStatus) bool { return a.Running == 2 })
	apps := c.rest(0) + "/v1/apps"
	urls := []string{apps, apps + "/" + app.ID, apps + "/" + app.ID + "/executors", c.Info().Mesos.URL + "/state"}
	for id := range c.executors(t) {
		for _, stream := range []string{"stdout", "stderr"} {
			urls = append(urls, fmt.Sprintf("%s/%s/executors/%s/logs?stream=%s", apps, app.ID, id, stream))
		}
	}
	for _, url := range urls {
		if strings.Contains(page(t, url), password) {
			t.Errorf("%s shows the password", url)
		}
	}

	n.begin("")
	if code, output := n.ended(); code != 0 || strings.Contains(output, password) {
		t.Errorf("exit code %d; want 0, and no password in the output:\n%s", code, output)
	}
}
