package e2e_test

import (
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
)

// A session fails the jobs that end their executors, as with Spark's standalone master, and no
// others. It outlives whatever else can happen to its executors.
func TestRealPySpark3RecoversFromEachLoss(t *testing.T) {
	t.Parallel()
	recovers(t, sparkfixture.Require(t), requireRealMesos(t))
}

func TestRealPySpark4RecoversFromEachLoss(t *testing.T) {
	t.Parallel()
	recovers(t, sparkfixture.Require4(t), devcluster.Options{})
}

func recovers(t *testing.T, spark *sparkfixture.Spark, opts devcluster.Options) {
	c := start(t, opts)
	c.ready(t)
	c.shell(t, "ha-dispatcher cluster snapshot save before.snap", true)
	home := filepath.Join(shortDir(t), "spark")
	if err := os.Symlink(spark.Home(), home); err != nil {
		t.Fatal(err)
	}
	n := openNotebook(t, c, spark, "spark.mesos.executor.home="+home, "spark.mesos.driver.failoverTimeout=10")
	n.blamed()
	n.works("a loss")

	held := n.begin("sc.parallelize([7], 1).map(hold).collect()")
	eventually(t, "the task", func() string { return missing(filepath.Join(n.dir, "held")) })
	app := c.application(t, "an executor", func(a *api.AppStatus) bool { return a.Running == 1 })
	c.killExecutor(t, app.ID)
	n.note("go")
	if got := held(); got != "[7]" {
		t.Errorf("the operator's kill counts: %s", got)
	}

	if err := os.Remove(home); err != nil {
		t.Fatal(err)
	}
	c.killExecutor(t, app.ID)
	n.want("sc.parallelize([7], 1).collect()", "Spark was not found there")
	if err := os.Symlink(spark.Home(), home); err != nil {
		t.Fatal(err)
	}
	n.works("executors that could not start")

	n.losesItsApplication(c)
}

// The same driver registers again in fine-grained mode.
func TestRealPySpark3InFineGrainedModeRegistersAgain(t *testing.T) {
	t.Parallel()
	c := start(t, devcluster.Options{})
	c.ready(t)
	c.shell(t, "ha-dispatcher cluster snapshot save before.snap", true)
	n := openNotebook(t, c, sparkfixture.Require(t), "spark.mesos.coarse=false", "spark.mesos.driver.failoverTimeout=10")
	n.works("its start")
	n.losesItsApplication(c)
}

// killExecutor ends the only executor of an application as an operator would.
func (c *cluster) killExecutor(t *testing.T, app string) {
	t.Helper()
	for id := range c.executors(t) {
		c.shell(t, "ha-dispatcher apps kill "+app+" "+id, true)
		eventually(t, "the end of executor "+id, func() string {
			if _, lives := c.executors(t)[id]; lives {
				return "it runs"
			}
			return ""
		})
	}
}

// A job reads its shuffle files again, although the nodes could never reach the shuffle service, all
// three nodes were replaced, and two of the new ones were down for longer than the service waits for
// heartbeats.
func TestRealPySpark3KeepsItsShuffleFilesWithoutItsNodes(t *testing.T) {
	t.Parallel()
	outliveNodes(t, sparkfixture.Require(t), 2*time.Minute)
}

// Spark 4 has no messages for the service, so the plug-in encodes them. Here, they are also encrypted. The
// service waits only for 30 s, because the test also waits until it forgets the application.
func TestRealPySpark4KeepsItsShuffleFilesWithoutItsNodes(t *testing.T) {
	t.Parallel()
	service := outliveNodes(t, sparkfixture.Require4(t), 30*time.Second,
		"spark.storage.blockManagerHeartbeatTimeoutMs=30s", "spark.network.timeoutInterval=10s",
		"spark.authenticate=true", "spark.authenticate.secret=known to all", "spark.network.crypto.enabled=true")
	eventually(t, "the service to forget the application", func() string { return service.has("registered_apps", "0") })
}

func outliveNodes(t *testing.T, spark *sparkfixture.Spark, waitTimeout time.Duration, conf ...string) *shuffleService {
	t.Helper()
	const nodes = 3
	hosts := fixture.RequireNamespaceNetwork(t, 2*nodes)
	mesos := localmesos.ForTest(t, localmesos.Options{Agents: 2, Resources: agentResources, WorkDir: shortDir(t)})
	forward, err := fixture.Forward(hosts.Second(), address(mesos.URL()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(forward.Close)
	c := start(t, devcluster.Options{
		MesosURL: "http://" + forward.Addr(), Nodes: nodes, SpareNodes: nodes, NodeArgs: openToAll(),
		// For a node, the agents' address 127.0.0.1 is its own host.
		Place: func(k int) (string, []string) { return hosts.Addr(k), hosts.Command(k) },
	})
	service := startShuffleService(t, conf...)
	jar, err := filepath.Abs("../../../backend/sparkplugin/ha-dispatcher-spark.jar")
	if err != nil {
		t.Fatal(err)
	}
	job := runPySpark(t, c, spark, 4, append(conf, "spark.jars="+jar, "spark.local.dir="+t.TempDir(), "spark.shuffle.service.enabled=true", "spark.shuffle.service.port="+service.port)...)
	job.summed(1)
	eventually(t, "heartbeats of the driver", func() string { return service.has("heartbeats_total", "[1-9].*") })

	for old := range nodes {
		added := c.Info().Nodes[nodes+old]
		c.restart(t, nodes+old)
		c.shell(t, "until ha-dispatcher cluster join "+added.ID+" "+added.Raft+"; do sleep 0.1; done", true) // it has to start first
		c.shell(t, "ha-dispatcher cluster remove "+c.Info().Nodes[old].ID, true)
		if err := c.Signal(old, syscall.SIGTERM, true); err != nil {
			t.Fatal(err)
		}
	}
	replaced := time.Now()
	for _, down := range []int{nodes, nodes + 1} {
		if err := c.Kill(down); err != nil {
			t.Fatal(err)
		}
	}
	time.Sleep(waitTimeout + 10*time.Second)
	if problem := service.has("expired_apps_total", "0"); problem != "" {
		t.Error("the service has deleted the files of a running application:", problem)
	}
	c.restart(t, nodes)
	c.restart(t, nodes+1)
	c.application(t, "the driver to find the new nodes", func(a *api.AppStatus) bool { return a.HeardAt.After(replaced) })

	if err := os.Remove(filepath.Join(job.dir, "done-0")); err != nil {
		t.Fatal(err)
	}
	job.note("again")
	job.summed(2)
	if _, err := os.Stat(filepath.Join(job.dir, "done-0")); err == nil {
		t.Error("the job had to repeat a task, because its output was missing")
	}
	job.note("enough")
	if code, output := job.ended(); code != 0 {
		t.Errorf("exit code %d:\n%s", code, output)
	}
	c.application(t, "the end of the application", (*api.AppStatus).Over)
	return service
}

// summed waits until the job has summed so many times.
func (p *pySpark) summed(times int) {
	p.t.Helper()
	eventually(p.t, fmt.Sprint(times, " sums"), func() string {
		if _, err := os.Stat(filepath.Join(p.dir, fmt.Sprint("sum-", times))); err != nil {
			return err.Error()
		}
		return ""
	})
}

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
	addr := netutil.ReserveAddr(t)
	service := &shuffleService{t: t, port: addr[strings.LastIndex(addr, ":")+1:], pages: "http://" + netutil.ReserveAddr(t)}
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

// The keys are inherited from spark.ssl, and Spark's own encryption is on as well.
func TestRealPySpark4UsesAShuffleServiceThatRequiresTLS(t *testing.T) {
	t.Parallel()
	spark := sparkfixture.Require4(t)
	store := filepath.Join(t.TempDir(), "keys.jks")
	if out, err := exec.Command(filepath.Join(spark.JavaHome(), "bin", "keytool"), "-genkeypair", "-keyalg", "EC", "-dname", "CN=spark",
		"-keystore", store, "-storepass", "secret").CombinedOutput(); err != nil {
		t.Fatalf("keytool: %v\n%s", err, out)
	}
	tls := []string{"spark.ssl.enabled=true", "spark.ssl.rpc.enabled=true", "spark.shuffle.service.tls.required=true",
		"spark.ssl.keyStore=" + store, "spark.ssl.keyStorePassword=secret", "spark.ssl.trustStore=" + store, "spark.ssl.trustStorePassword=secret"}
	options := devcluster.Options{Nodes: 1}
	for _, pair := range tls {
		options.NodeArgs = append(options.NodeArgs, "--conf", pair)
	}
	c := start(t, options)
	c.ready(t)
	conf := slices.Concat(tls, []string{"spark.authenticate=true", "spark.authenticate.secret=known to all", "spark.network.crypto.enabled=true"})
	service := startShuffleService(t, conf...)
	job := runPySpark(t, c, spark, 2, append(conf, "spark.cores.max=1", "spark.local.dir="+t.TempDir(),
		"spark.shuffle.service.enabled=true", "spark.shuffle.service.port="+service.port,
		"spark.shuffle.readHostLocalDisk=false", "spark.dynamicAllocation.enabled=true", "spark.dynamicAllocation.executorIdleTimeout=1s",
		"spark.dynamicAllocation.shuffleTracking.enabled=false")...)
	job.summed(1)
	eventually(t, "both the driver and the leader to register", func() string {
		return service.has(`requests_total{message="RegisterDriver",outcome="ok"}`, "[2-9]")
	})
	c.application(t, "the idle executor to be let go", func(a *api.AppStatus) bool { return a.Live == 0 })
	job.note("again")
	job.summed(2)
	for _, metric := range []string{"blocks_served_total", "heartbeats_total"} {
		eventually(t, metric, func() string { return service.has(metric, "[1-9].*") })
	}
	job.note("enough")
	if code, output := job.ended(); code != 0 {
		t.Errorf("exit code %d:\n%s", code, output)
	}
}

func TestRealSparkKeepsTheCacheOfItsOnlyExecutorThroughMaintenance(t *testing.T) {
	t.Parallel()
	spark := sparkfixture.Require(t)
	m := realmesos.Require(t, realmesos.Options{Separate: true, PerAgent: []realmesos.AgentOptions{{}, {Hostname: "localhost"}}})
	c := start(t, devcluster.Options{MesosURL: m.URL()})
	c.ready(t)
	maintain := func(hostname string) {
		if err := realmesos.ScheduleMaintenanceOf(t.Context(), m.URL(), hostname, time.Now().Add(30*time.Minute)); err != nil {
			t.Fatal(err)
		}
	}
	maintain("localhost") // so that the executor starts on the other agent
	dir := t.TempDir()
	conf := []string{"spark.executor.instances=1", "spark.executor.cores=1", "spark.cores.max=1", "spark.storage.decommission.enabled=true"}
	job := runSpark(t, c, spark, dir, conf, "testdata/cachejob.py", dir)
	job.done(1)

	maintain("127.0.0.1")
	eventually(t, "executor 1 to replace executor 0", func() string {
		if running := c.executors(t); len(running) != 1 || running["1"] == 0 {
			return fmt.Sprint(running)
		}
		return ""
	})
	job.note("again")
	if code, _ := job.ended(); code != 0 {
		t.Errorf("the driver ended with %d, want 0", code)
	}
}
