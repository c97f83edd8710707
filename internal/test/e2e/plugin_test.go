package e2e_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/port"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/dev/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/dev/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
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
		if code, output := lost.ended(); code == 0 || !strings.Contains(output, "Spark was not found there") {
			t.Errorf("without Spark on the agents the driver ended with %d:\n%s", code, output)
		}

		ui := port.Addr(t)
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

func TestRealSparkEndsWithItsMainMethodOnRequest(t *testing.T) {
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
		{"start outlive throw", nil, 9, thrown},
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
	m := realmesos.Require(t, realmesos.Options{Resources: agentResources, Env: []string{
		"JAVA_HOME=" + spark.JavaHome(), "SPARK_LOCAL_IP=127.0.0.1",
	}})
	c := start(t, devcluster.Options{Nodes: 1, MesosURL: m.URL(), Conf: []string{
		"spark.home=" + spark.Home(), "spark.mesos.dispatcher.driverMaster=spark+mesos://",
	}})
	c.ready(t)
	c.shell(t, "jar cfe job.jar PoolJob -C "+compilePoolJob(t, spark)+" .", true)
	assert.NoError(t, os.WriteFile(filepath.Join(c.dir, "job.py"), []byte(poolScript), 0o600))
	for job, want := range map[string]string{
		"--class PoolJob job.jar own-handler throw": "a table is missing",
		"--class PoolJob job.jar throw-7":           "status 7",
		"--class Missing job.jar":                   "Failed to load class Missing",
		"job.jar start-in-pool report":              "FINISHED",
		"job.py":                                    "FINISHED",
	} {
		t.Run(job, func(t *testing.T) {
			out := c.shell(t, "ha-dispatcher submit --upload --wait --driver-memory 512m -c spark.ui.enabled=false "+
				"-c spark.mesos.constraints=rack:none -c spark.submit.callSystemExitOnMainExit=true "+job, want == "FINISHED")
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
	notes := runContexts(t, spark, spark.Home(), host, fineContext,
		coarseContext+",spark.cores.max=1,spark.scheduler.minRegisteredResourcesRatio=1,spark.scheduler.maxRegisteredResourcesWaitingTime=1h")
	if notes[1].Executors != 1 {
		t.Errorf("the context did not wait for spark.cores.max: %+v", notes[1])
	}
}

// People have copied the plug-in to Spark's jars/. There, it hides the one that comes with the driver's task.
func TestRealReleasedPluginWorksFromSparksJarsDirectory(t *testing.T) {
	t.Parallel()
	for _, r := range released.Since("87dd0c1") {
		t.Run(r.Commit, func(t *testing.T) { pluginInSparksJars(t, r.Commit) })
	}
}

func pluginInSparksJars(t *testing.T, commit string) {
	spark := sparkfixture.Require(t)
	plugin := fixture.Require(t, func() ([]byte, error) { return released.Plugin(commit) })
	home := shortDir(t)
	jar := filepath.Join(home, "jars", "released.jar")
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
	for _, note := range runContexts(t, spark, home, "127.0.0.1", coarseContext+",spark.executor.instances=1", fineContext) {
		if filepath.Base(note.Plugin) != filepath.Base(jar) {
			t.Errorf("another plug-in was used: %+v", note)
		}
	}
}

// runContexts runs a driver in cluster mode, on nodes that require tokens, with one context for each list of
// properties. The leader dies before the first context stops, and the driver is killed during the last one.
func runContexts(t *testing.T, spark *sparkfixture.Spark, home, host string, contexts ...string) []contextNote {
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
		MesosURL: mesos.URL(), NodeArgs: []string{"--auth-tokens", tokens}, Conf: []string{"spark.home=" + home},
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
		if want := fmt.Sprintf("%s-%04d", notes[0].ApplicationID, n); notes[n].Count != 10 || n > 0 && notes[n].ApplicationID != want {
			t.Errorf("context %d: %+v", n, notes[n])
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

// dataJob compiles testdata/DataJob.java for a version of Spark, and returns its jar.
func dataJob(t *testing.T, spark *sparkfixture.Spark) string {
	t.Helper()
	classes := t.TempDir()
	jar, bin := filepath.Join(t.TempDir(), "job.jar"), filepath.Join(spark.JavaHome(), "bin")
	services := filepath.Join(classes, "META-INF", "services")
	if err := os.MkdirAll(services, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(services, "org.apache.spark.security.HadoopDelegationTokenProvider"), []byte("hadispatcher.DataJob$Provider\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{
		{"javac", "--release", "17", "-nowarn", "-proc:none", "-cp", filepath.Join(spark.Home(), "jars", "*"), "-d", classes, "testdata/DataJob.java"},
		{"jar", "--create", "--file", jar, "-C", classes, "."},
	} {
		if out, err := exec.Command(filepath.Join(bin, args[0]), args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%q failed: %v\n%s", args, err, out)
		}
	}
	return jar
}

func TestRealSpark3KeepsItsDataAndItsCredentials(t *testing.T) {
	t.Parallel()
	keepData(t, sparkfixture.Require(t))
}

func TestRealSpark4KeepsItsDataAndItsCredentials(t *testing.T) {
	t.Parallel()
	keepData(t, sparkfixture.Require4(t))
}

// A job with the settings of docs/shuffle.md gets its executors where its data is. One is killed, and
// the next stage reads its shuffle files all the same. When the application ends, nothing is left of it.
// Meanwhile, executors always have a valid delegation token, although their driver has only a keytab.
func keepData(t *testing.T, spark *sparkfixture.Spark) {
	t.Helper()
	k := requireKerberos(t)
	work := shortDir(t)
	mesos := localmesos.ForTest(t, localmesos.Options{
		Agents: 2, Resources: agentResources, WorkDir: work, AgentOptions: []localmesos.AgentOptions{{Hostname: "127.0.0.2"}, {Hostname: "127.0.0.1"}},
	})
	c := start(t, devcluster.Options{MesosURL: mesos.URL()})
	c.ready(t)
	service := startShuffleService(t)
	options := "-Djava.security.krb5.conf=" + k.config
	dir := t.TempDir()
	job := runSpark(t, c, spark, dir, append(documentedSettings(t, service.port),
		"spark.dynamicAllocation.maxExecutors=2", "spark.storage.blockManagerHeartbeatTimeoutMs=20s", "spark.network.timeoutInterval=10s",
		"spark.driver.extraJavaOptions="+options+" -Djava.io.tmpdir="+t.TempDir(), "spark.executor.extraJavaOptions=-XX:TieredStopAtLevel=1 "+options,
		"spark.driver.extraClassPath="+k.hadoop, "spark.kerberos.principal="+k.principal, "spark.kerberos.keytab="+k.keytab,
	), "--class", "hadispatcher.DataJob", dataJob(t, spark), dir, "127.0.0.1")

	c.application(t, "its registration", func(*api.AppStatus) bool { return true })
	app := c.application(t, "two executors", func(a *api.AppStatus) bool { return a.Running == 2 })
	job.wrote("read-1")
	var list api.AppExecutors
	if err := newUser(t).get(t.Context(), c.rest(0)+"/v1/apps/"+app.ID+"/executors", &list); err != nil {
		t.Fatal(err)
	}
	for _, e := range list.Executors {
		if e.Host != "127.0.0.1" {
			t.Errorf("executor %s runs on %s, without data", e.ID, e.Host)
		}
	}
	if left := blockManagers(t, work); len(left) > 0 {
		t.Error("shuffle files are in a sandbox:", left)
	}
	for _, pid := range c.executors(t) {
		if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
		break
	}
	c.application(t, "the end of an executor", func(a *api.AppStatus) bool { return a.Running == 1 })
	if err := os.Remove(filepath.Join(dir, "done-0")); err != nil {
		t.Fatal(err)
	}
	job.note("again")
	job.wrote("read-2")
	if _, err := os.Stat(filepath.Join(dir, "done-0")); err == nil {
		t.Error("a task ran again, because its output was missing")
	}
	code, output := job.ended()
	if code != 0 || strings.Count(output, "values 6") != 2 {
		t.Errorf("exit code %d:\n%s", code, output)
	}
	if !regexp.MustCompile(`tokens \[(ann@HA\.TEST#\d+ ann@HA\.TEST#\d+(, )?){2}\]`).MatchString(output) {
		t.Errorf("no tokens, or no new ones:\n%s", output)
	}
	eventually(t, "the files of the application to be deleted", func() string {
		left, err := filepath.Glob("/tmp/spark-" + app.ApplicationID + "-*")
		if err != nil {
			t.Fatal(err)
		}
		return strings.Join(left, " ")
	})
}

// documentedSettings are those that docs/shuffle.md tells the users of the service to set.
func documentedSettings(t *testing.T, port string) (conf []string) {
	t.Helper()
	text, err := os.ReadFile("../../../docs/shuffle.md")
	if err != nil {
		t.Fatal(err)
	}
	_, after, _ := strings.Cut(string(text), "Configure applications as you would for Spark's service:\n\n```\n")
	settings, _, found := strings.Cut(after, "\n```")
	if !found {
		t.Fatal("docs/shuffle.md has no settings for applications")
	}
	for line := range strings.Lines(settings) {
		pair := strings.Fields(line)
		if pair[0] == "spark.shuffle.service.port" {
			pair[1] = port
		}
		conf = append(conf, strings.Join(pair, "="))
	}
	return conf
}

// blockManagers returns the directories below top that contain blocks.
func blockManagers(t *testing.T, top string) (dirs []string) {
	t.Helper()
	err := filepath.WalkDir(top, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() && strings.HasPrefix(entry.Name(), "blockmgr-") {
			dirs = append(dirs, path)
		}
		return nil // what has just gone is no problem
	})
	if err != nil {
		t.Fatal(err)
	}
	return dirs
}

// wrote waits for a file of the job.
func (p *pySpark) wrote(name string) {
	p.t.Helper()
	eventually(p.t, name, func() string {
		select {
		case <-p.end:
			p.t.Fatalf("the driver has ended:\n%s", &p.out)
		default:
		}
		if _, err := os.Stat(filepath.Join(p.dir, name)); err != nil {
			return err.Error()
		}
		return ""
	})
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
	if len(list.Executors) != 2 || shapes["1 cores, 1100 MiB, 0 gpus"] != 1 || shapes["4 cores, 984 MiB, 1 gpus"] != 1 {
		t.Errorf("executors: %v", shapes)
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
