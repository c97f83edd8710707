package e2e_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/backend/sparkplugin"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/released"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
)

func (c *cluster) noExecutors(t *testing.T) {
	t.Helper()
	eventually(t, "all executors to end", func() string {
		if left := c.executors(t); len(left) > 0 {
			return fmt.Sprint(left)
		}
		return ""
	})
}

// maintain announces that all agents go down in half an hour, waits until no executor is
// left, and calls it off.
func (c *cluster) maintain(t *testing.T) {
	t.Helper()
	schedule := func(begin time.Time) {
		if err := realmesos.ScheduleMaintenance(t.Context(), c.Info().Mesos.URL, begin); err != nil {
			t.Fatal(err)
		}
	}
	schedule(time.Now().Add(30 * time.Minute))
	c.noExecutors(t)
	schedule(time.Time{})
}

// A job of PySpark 3.5 loses all executors to a maintenance, the leader of the cluster,
// whose jar it was started with, and an executor, and its user does not notice. Where the agents have no Spark, it says so.
func TestRealPySpark3OutlivesTheLeaderAndAnExecutorOnEachMesos(t *testing.T) {
	t.Parallel()
	spark := sparkfixture.Require(t)
	onEachMesos(t, func(t *testing.T, opts devcluster.Options) {
		c := start(t, opts)
		c.ready(t)
		lost := runPySpark(t, c, spark, 4, "spark.mesos.executor.home=/no/spark")
		if code, output := lost.ended(); code == 0 {
			t.Errorf("the driver's exit code without Spark on the agents: got 0, want a failure:\n%s", output)
		} else if !strings.Contains(output, "Spark was not found there") {
			t.Errorf("without Spark on the agents: want \"Spark was not found there\" in this output:\n%s", output)
		}

		ui := netutil.ReserveAddr(t)
		job := runPySpark(t, c, spark, 80, "spark.ui.enabled=true", "spark.ui.port="+ui[strings.LastIndex(ui, ":")+1:])
		job.note("enough")
		job.note("hold") // Spark's UI ends with the job
		job.done(10)
		job.logs("http://" + ui)
		if n := len(c.executors(t)); n != 2 {
			t.Errorf("%d executors; without a wish there are 2", n)
		}
		if err := os.Remove(filepath.Join(job.dir, "hold")); err != nil {
			t.Fatal(err)
		}
		c.maintain(t)
		job.done(40)
		leader := c.ready(t)
		if err := c.Signal(leader, syscall.SIGKILL, true); err != nil {
			t.Fatal(err)
		}
		for id, pid := range c.executors(t) {
			if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
				t.Errorf("executor %s: %v", id, err)
			}
			break
		}
		code, output := job.ended()
		if want := fmt.Sprintln("sum", 80*79/2); code != 0 || strings.Count(output, want) != 1 {
			t.Errorf("exit code %d; wanted %q:\n%s", code, want, output)
		}
		c.application(t, "the end of the application", (*api.AppStatus).Over)
		c.noExecutors(t)
	})
}

// PySpark 4 asks for executors when it has work, and lets them go. When its driver dies,
// its application ends.
func TestRealPySpark4ScalesItsExecutorsAndEndsWithItsDriver(t *testing.T) {
	t.Parallel()
	spark := sparkfixture.Require4(t)
	c := start(t, devcluster.Options{})
	c.ready(t)
	job := runPySpark(t, c, spark, 30, "spark.dynamicAllocation.enabled=true", "spark.dynamicAllocation.shuffleTracking.enabled=true",
		"spark.dynamicAllocation.maxExecutors=2", "spark.dynamicAllocation.executorIdleTimeout=2s", "spark.mesos.driver.failoverTimeout=15")
	job.done(30)
	c.application(t, "the idle executors to be let go", func(a *api.AppStatus) bool { return a.Live == 0 })
	if err := os.Remove(filepath.Join(job.dir, "done-0")); err != nil {
		t.Fatal(err)
	}
	job.note("again")
	job.done(30)
	killed := time.Now()
	job.kill()
	if output := job.out.String(); !strings.Contains(output, fmt.Sprintln("sum", 30*29/2)) {
		t.Errorf("the sum is missing:\n%s", output)
	}
	app := c.application(t, "the end of the application", (*api.AppStatus).Over)
	c.noExecutors(t)
	var list api.AppExecutors
	if err := newUser(t).get(t.Context(), c.rest(0)+"/v1/apps/"+app.ID+"/executors", &list); err != nil {
		t.Fatal(err)
	}
	for _, e := range list.Executors {
		if e.LaunchedAt.After(killed) {
			t.Errorf("executor %s was launched for a dead driver", e.ID)
		}
	}
}

func TestRealSparkEndsWithItsMainMethodInClientMode(t *testing.T) {
	t.Parallel()
	spark := sparkfixture.Require(t)
	c := start(t, devcluster.Options{Nodes: 1})
	c.ready(t)
	classes := compilePoolJob(t, spark)

	const (
		exit   = "spark.submit.callSystemExitOnMainExit=true"
		fine   = "spark.mesos.coarse=false"
		thrown = `Exception in thread "main" java.lang.IllegalStateException: a table is missing`
	)
	for _, job := range []struct {
		steps string
		conf  []string
		code  int
		says  string
	}{
		{"start default-handler throw", []string{exit}, 1, thrown},
		{"start report outlive", []string{exit}, 9, "only reported"},
		{"start-in-pool stop throw", []string{exit, fine}, 1, thrown},
		{"start outlive own-handler throw", []string{exit}, 9, ""},
		{"start throw", nil, 1, thrown},
		{"start report outlive", nil, 9, "only reported"},
	} {
		t.Run(job.steps, func(t *testing.T) {
			// No agent has this attribute, which saves starting executors.
			conf := append([]string{"spark.mesos.constraints=rack:none", "spark.driver.extraClassPath=" + classes}, job.conf...)
			app := append([]string{"--class", "PoolJob", spark.AppJar()}, strings.Fields(job.steps)...)
			code, out := runSpark(t, c, spark, t.TempDir(), conf, app...).ended()
			if code != job.code || !strings.Contains(out, job.says) {
				t.Errorf("the driver exited with %d, want %d and %q", code, job.code, job.says)
			}
		})
	}
}

// compilePoolJob returns the directory of its class.
func compilePoolJob(t *testing.T, spark *sparkfixture.Spark) string {
	t.Helper()
	classes := t.TempDir()
	javac := exec.CommandContext(t.Context(), filepath.Join(spark.JavaHome(), "bin", "javac"),
		"-proc:none", "-cp", filepath.Join(spark.Home(), "jars", "*"), "-d", classes, "testdata/PoolJob.java")
	javac.Stderr = t.Output()
	assert.NoError(t, javac.Run())
	return classes
}

const poolScript = `
from pyspark import SparkContext
SparkContext()._jvm.java.util.concurrent.Executors.newFixedThreadPool(1).prestartAllCoreThreads()
`

func TestARealDriverEndsAsItsMainMethodDoes(t *testing.T) {
	t.Parallel()
	spark := sparkfixture.Require(t)
	m := realmesos.Require(t, realmesos.Options{Resources: agentResources})
	c := start(t, devcluster.Options{Nodes: 1, MesosURL: m.URL(), Conf: []string{
		"spark.home=" + spark.Home(), "spark.mesos.dispatcher.driverMaster=spark+mesos://",
	}})
	c.ready(t)
	c.shell(t, "jar cfe job.jar PoolJob -C "+compilePoolJob(t, spark)+" .", true)
	c.shell(t, "jar xf job.jar && cp "+spark.Home()+"/jars/spark-core_*.jar fat.jar && jar uf fat.jar PoolJob*.class", true)
	const ownSpark = "-c spark.driver.userClassPathFirst=true --class PoolJob fat.jar "
	assert.NoError(t, os.WriteFile(filepath.Join(c.dir, "job.py"), []byte(poolScript), 0o600))
	const exit = "-c spark.submit.callSystemExitOnMainExit=true "
	for job, want := range map[string]string{
		exit + "--class PoolJob job.jar own-handler throw": "a table is missing",
		exit + "--class PoolJob job.jar throw-7":           "status 7",
		exit + "--class Missing job.jar":                   "Failed to load class Missing",
		exit + "job.jar start-in-pool report":              "FINISHED",
		exit + "job.py":                                    "FINISHED",
		"--class PoolJob job.jar throw":                    "a table is missing",
		"job.jar start own-handler throw":                  "status 1",
		"--class Missing job.jar":                          "status 101",
		"--class PoolJob job.jar start outlive":            "status 9",
		ownSpark + "throw":                                 "a table is missing",
		exit + ownSpark + "report":                         "FINISHED",
	} {
		t.Run(job, func(t *testing.T) {
			out := c.shell(t, "ha-dispatcher submit --upload --wait --driver-memory 512m -c spark.ui.enabled=false "+
				"--env SPARK_LOCAL_IP=127.0.0.1 --env JAVA_HOME="+spark.JavaHome()+" -c spark.mesos.constraints=rack:none "+job, want == "FINISHED")
			if !strings.Contains(out, want) {
				t.Errorf("want %q, got:\n%s", want, out)
			}
		})
	}
}

const (
	coarseContext = "spark.mesos.coarse=true"
	fineContext   = "spark.mesos.coarse=false"
)

// contextNote is what testdata/contexts.py says about one context.
type contextNote struct {
	ApplicationID, Plugin string
	Executors, Count      int // the executors are those at its start
}

// The nodes, the agent and the driver have only an IPv6 address.
func TestRealDriverCreatesOneContextAfterTheOtherOverIPv6(t *testing.T) {
	t.Parallel()
	spark := sparkfixture.Require(t)
	host := "::1"
	if ln, err := net.Listen("tcp", "[::1]:0"); err != nil {
		t.Log("using IPv4: ", err)
		host = "127.0.0.1"
	} else {
		ln.Close()
	}
	notes := runContexts(t, spark, binary(t), spark.Home(), host, fineContext,
		coarseContext+",spark.cores.max=1,spark.scheduler.minRegisteredResourcesRatio=1,spark.scheduler.maxRegisteredResourcesWaitingTime=1h")
	if notes[1].Executors != 1 {
		t.Errorf("the context did not wait for spark.cores.max: %+v", notes[1])
	}
}

// People have copied the plug-in to Spark's jars/. There, it hides the one that comes with the driver's task.
func TestRealPluginOfEitherReleaseWorksWithTheNodesOfTheOther(t *testing.T) {
	t.Parallel()
	t.Run("old plug-in", func(t *testing.T) { pluginInSparksJars(t, releasedPlugin(t), binary(t)) })
	t.Run("old nodes", func(t *testing.T) { pluginInSparksJars(t, sparkplugin.Jar, releasedBinary(t)) })
}

func releasedPlugin(t *testing.T) []byte {
	t.Helper()
	jar, err := os.ReadFile(filepath.Join(released.Source(t), "backend/sparkplugin/ha-dispatcher-spark.jar"))
	assert.NoError(t, err)
	return jar
}

func pluginInSparksJars(t *testing.T, plugin []byte, nodes string) {
	spark := sparkfixture.Require(t)
	home := shortDir(t)
	jar := filepath.Join(home, "jars", "copied.jar")
	err := errors.Join(os.CopyFS(filepath.Join(home, "bin"), os.DirFS(filepath.Join(spark.Home(), "bin"))),
		os.Symlink(filepath.Join(spark.Home(), "python"), filepath.Join(home, "python")),
		os.Mkdir(filepath.Dir(jar), 0o755), os.WriteFile(jar, plugin, 0o644))
	jars, _ := filepath.Glob(filepath.Join(spark.Home(), "jars", "*"))
	for _, j := range jars {
		err = errors.Join(err, os.Symlink(j, filepath.Join(home, "jars", filepath.Base(j))))
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, note := range runContexts(t, spark, nodes, home, "127.0.0.1", coarseContext+",spark.executor.instances=1", fineContext) {
		if filepath.Base(note.Plugin) != filepath.Base(jar) {
			t.Errorf("another plug-in was used: %+v", note)
		}
	}
}

// runContexts runs a driver in cluster mode, on nodes that require tokens, with one context for each list of
// properties. The leader dies before the first context stops, and the driver is killed during the last one.
func runContexts(t *testing.T, spark *sparkfixture.Spark, nodes, home, host string, contexts ...string) []contextNote {
	t.Helper()
	const token = "first-token-0123456789"
	dir := shortDir(t)
	tokens := filepath.Join(dir, "tokens")
	script, err := filepath.Abs("testdata/contexts.py")
	if err = errors.Join(err, os.WriteFile(tokens, []byte("admin:"+token+"\n"), 0o600)); err != nil {
		t.Fatal(err)
	}
	mesos := localmesos.ForTest(t, localmesos.Options{Addr: net.JoinHostPort(host, "0")})
	c := start(t, devcluster.Options{
		Binary: nodes, MesosURL: mesos.URL(), NodeArgs: []string{"--auth-tokens", tokens, jobsAsNodeUser}, Conf: []string{"spark.home=" + home},
		Place: func(int) (string, []string) { return host, nil },
	})
	leader := c.ready(t)
	cl, err := client.New(client.Config{Servers: []string{c.rest((leader + 1) % 3)}, Token: token, RetryFor: waitTimeout})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	options := fmt.Sprint("-XX:TieredStopAtLevel=1 -Djava.net.preferIPv6Addresses=", host == "::1")
	properties := map[string]string{
		"spark.app.name": "contexts", "spark.ui.enabled": "false", "spark.driver.memory": "512m", "spark.executor.memory": "512m",
		"spark.driver.extraJavaOptions": options, "spark.executor.extraJavaOptions": options,
	}
	for name, value := range map[string]string{
		"JAVA_HOME": spark.JavaHome(), "SPARK_HOME": home, "SPARK_LOCAL_IP": host, "SPARK_PREFER_IPV6": fmt.Sprint(host == "::1"),
	} {
		properties["spark.mesos.driverEnv."+name], properties["spark.executorEnv."+name] = value, value
	}
	driver, err := cl.Submit(t.Context(), api.CreateRequest{AppResource: script, AppArgs: append([]string{dir}, contexts...), SparkProperties: properties}, "")
	if err != nil {
		t.Fatal(err)
	}
	id := driver.SubmissionID

	notes := make([]contextNote, len(contexts))
	for n := range notes {
		eventually(t, fmt.Sprint("the job of context ", n), func() string {
			if d, err := cl.Get(t.Context(), id); err == nil && d.State == "FAILED" {
				var output strings.Builder
				_ = cl.Logs(t.Context(), &output, id, client.LogOptions{})
				t.Fatalf("the driver has failed: %s\n%s", d.Reason, &output)
			}
			raw, err := os.ReadFile(filepath.Join(dir, fmt.Sprint("done-", n)))
			if err != nil {
				return err.Error()
			}
			return text(json.Unmarshal(raw, &notes[n]))
		})
		if want := fmt.Sprintf("%s-%04d", notes[0].ApplicationID, n); notes[n].Count != 10 {
			t.Errorf("the count of context %d: got %v, want 10", n, notes[n].Count)
		} else if n > 0 && notes[n].ApplicationID != want {
			t.Errorf("the application ID of context %d: got %q, want %q", n, notes[n].ApplicationID, want)
		}
		if n == 0 {
			err = c.Kill(leader)
		}
		if n < len(notes)-1 {
			err = errors.Join(err, os.WriteFile(filepath.Join(dir, fmt.Sprint("go-", n)), nil, 0o600))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if _, err := cl.Kill(t.Context(), id, ""); err != nil {
		t.Fatal(err)
	}
	eventually(t, "all applications of the driver to end", func() string {
		list, err := cl.Apps(t.Context())
		if err != nil || len(list.Applications) != len(notes) {
			return fmt.Sprint(list, err)
		}
		for _, a := range list.Applications {
			if !a.Over() || a.Expired || a.DriverID != id {
				return fmt.Sprintf("%+v", a)
			}
		}
		return ""
	})
	return notes
}

// withGPUs is an agent that announces GPUs and an FPGA. Mesos accepts that without the hardware
// unless it is to isolate GPUs.
const withGPUs = "cpus:16;mem:16384;disk:8192;ports:[31000-31999];gpus:2;fpga:1"

func TestRealSpark3GetsWhatItsStagesNeedFromARealMesos(t *testing.T) {
	t.Parallel()
	spark := sparkfixture.Require(t)
	m := realmesos.Require(t, realmesos.Options{Separate: true, PerAgent: []realmesos.AgentOptions{{Resources: withGPUs}, {Resources: "cpus:4;mem:4096"}}})
	stagesGetWhatTheyNeed(t, spark, devcluster.Options{MesosURL: m.URL()})
}

func TestRealSpark4GetsWhatItsStagesNeed(t *testing.T) {
	t.Parallel()
	stagesGetWhatTheyNeed(t, sparkfixture.Require4(t), devcluster.Options{Resources: withGPUs, Agents: 1})
}

// Stages with resource profiles of their own get the executors that they need, and no more. A stage that never can start
// fails, and users see what another one waits for, and why executors fail at their start. GPUs need no setting of Mesos.
func stagesGetWhatTheyNeed(t *testing.T, spark *sparkfixture.Spark, opts devcluster.Options) {
	t.Helper()
	scripts := t.TempDir()
	for name, address := range map[string]string{"gpu": "GPU-7", "fpga": "f1"} {
		script := fmt.Sprintf("#!/bin/sh\necho '{\"name\": %q, \"addresses\": [%q]}'\n", name, address)
		if err := os.WriteFile(filepath.Join(scripts, name), []byte(script), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	c := start(t, opts)
	c.ready(t)
	run := func(stages string, conf ...string) *pySpark {
		return runSpark(t, c, spark, t.TempDir(), conf, append([]string{"testdata/resources.py", scripts}, strings.Fields(stages)...)...)
	}

	job := run("overhead custom then huge gpus",
		"spark.dynamicAllocation.enabled=true", "spark.dynamicAllocation.shuffleTracking.enabled=true", "spark.cores.max=20")
	for _, text := range []string{"overhead:", "custom:", "huge failed:", "have 9 gpus free"} {
		eventually(t, text, func() string {
			if !job.out.Contains(text) {
				return "the driver does not say so"
			}
			return ""
		})
	}
	const gpu = `\('gpu', \['GPU-7'\]\)`
	expect(t, job.out.String(), `^overhead: \[\[\]\]$`, `^custom: (.*`+gpu+`){4}\]\]$`, `The cluster refused its resource profile: .*spark\.cores\.max`)
	app := c.application(t, "the application", func(*api.AppStatus) bool { return true })
	var list api.AppExecutors
	if err := newUser(t).get(t.Context(), c.rest(0)+"/v1/apps/"+app.ID+"/executors", &list); err != nil {
		t.Fatal(err)
	}
	shapes := make(map[string]int)
	for _, e := range list.Executors {
		shapes[fmt.Sprintf("%d cores, %d MiB, %d gpus", e.Cores, e.MemMiB, e.GPUs)]++
	}
	if len(list.Executors) != 2 {
		t.Errorf("the executors: got %v, want 2", shapes)
	} else if shapes["1 cores, 1100 MiB, 0 gpus"] != 1 {
		t.Errorf("the executors: got %v, want one with 1 core, 1100 MiB and no GPU", shapes)
	} else if shapes["4 cores, 984 MiB, 1 gpus"] != 1 {
		t.Errorf("the executors: got %v, want one with 4 cores, 984 MiB and 1 GPU", shapes)
	}
	job.kill()

	lacking := run("default", "spark.executor.resource.gpu.amount=1", "spark.task.resource.gpu.amount=1")
	job = run("default then reuse", "spark.executor.instances=1", "spark.executor.cores=2", "spark.executor.resource.gpu.amount=1",
		"spark.executor.resource.gpu.discoveryScript="+scripts+"/gpu", "spark.task.resource.gpu.amount=0.5")
	code, output := job.ended()
	if expect(t, output, `^default: (.*`+gpu+`){2}\]\]$`, `^reuse: .*`+gpu); code != 0 {
		t.Errorf("exit code %d", code)
	}
	code, output = lacking.ended()
	if expect(t, output, `Executors cannot start\. .*: gpu, but didn't specify a discovery script`); code == 0 {
		t.Error("it ended well without a discovery script")
	}
}
