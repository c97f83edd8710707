package bench_test

import (
	"bufio"
	"bytes"
	_ "embed"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

//go:embed EmptyTasks.java
var emptyTasks []byte

var modes = flag.String("modes", "fine,coarse,upstream,bare,dev", "which backends TestRealTasks measures; only all of them make a table")

const (
	// cores of each of two agents. This machine has fewer, but the tasks do nothing.
	cores = 60
	// slots is how many tasks run at once: a fine-grained executor keeps a core for itself.
	slots = 2 * (cores - 1)
)

// session is a Spark driver that runs jobs of empty tasks.
type session struct {
	name string
	jobs io.Writer
	out  *bufio.Reader
	dir  string // of its notes; the driver and its executors have it in their environment

	bare *bareFramework // instead of Spark; it only runs the job with many tasks

	mesos, nodes []int // processes
	many         int   // tasks in the job that measures the rate

	figures [6][]float64 // of each turn, in the order of the table
}

// TestRealTasks measures how fast tasks start on executors that run already. Each backend has a Mesos of its own.
func TestRealTasks(t *testing.T) {
	table := newTable(t, "tasks")
	spark := sparkfixture.Require(t)
	table.note("Spark " + spark.Version())
	jar := compile(t, spark)
	const fine = "spark.mesos.coarse=false"
	backends := map[string]func() *session{
		"fine": func() *session { return ourTasks(t, spark, jar, "fine-grained", manyCores(t), fine) },
		"coarse": func() *session {
			return ourTasks(t, spark, jar, "coarse-grained", manyCores(t), "spark.executor.instances=2", fmt.Sprint("spark.executor.cores=", cores-1))
		},
		"upstream": func() *session {
			mesos := manyCores(t)
			env := fixture.Require(t, func() ([]string, error) { return sparkfixture.DriverEnv(t.Context()) })
			s := &session{name: "Spark's own fine-grained backend", mesos: processesWith(mesos.WorkDir())}
			s.submit(t, spark, jar, env, "mesos://"+mesos.Addr(), fine)
			return s
		},
		"bare": func() *session {
			mesos := manyCores(t)
			table.note(mesosVersion(t, mesos))
			return &session{name: "bare framework", dir: t.TempDir(), mesos: processesWith(mesos.WorkDir()), bare: startBareFramework(t, mesos)}
		},
		"dev": func() *session { return ourTasks(t, spark, jar, "fine-grained, on the Mesos of `dev`", nil, fine) },
	}
	var all []*session
	for name := range strings.SplitSeq(*modes, ",") {
		if backends[name] == nil {
			t.Fatalf("-modes takes some of %s", flag.Lookup("modes").DefValue)
		}
		s := backends[name]()
		s.warmUp(t)
		all = append(all, s)
	}
	for turn := range *turns {
		for k := range all {
			all[(k+turn)%len(all)].turn(t)
		}
	}
	rows := [][]any{{
		"backend", "a task starts after, ms", "a freed core is used after, ms", "tasks per second",
		"CPU time per task, µs: Spark", "Mesos", "the nodes",
	}}
	for _, s := range all {
		row := []any{s.name}
		for _, f := range s.figures {
			cell := "–"
			if len(f) > 0 {
				cell = fmt.Sprintf("%.0f", median(f))
			}
			row = append(row, cell)
		}
		rows = append(rows, row)
	}
	if len(all) < len(backends) {
		table.files = nil
	}
	table.publish(rows)
}

// scaled returns a number of tasks or jobs for each second of -time.
func scaled(n float64) int { return int(n*length.Seconds()) + 1 }

// warmUp starts both executors, lets the JVMs compile their code, and finds the size of the job with many tasks.
func (s *session) warmUp(t *testing.T) {
	t.Helper()
	s.many = scaled(400)
	limit := time.Duration(*turns-1) * *length
	if s.bare != nil {
		s.bare.run(slots)
	} else {
		limit *= 6
		s.job(t, slots, slots-1)
		for range scaled(50) {
			s.job(t, 1, 0)
		}
	}
	for end := time.Now().Add(limit); time.Now().Before(end); {
		s.many = max(scaled(400), scaled(1.5*s.rate(t)))
	}
}

// rate runs the job with many tasks, and returns how many ran per second.
func (s *session) rate(t *testing.T) float64 {
	t.Helper()
	began := time.Now()
	if s.bare != nil {
		s.bare.run(s.many)
	} else {
		s.job(t, s.many, 0)
	}
	return float64(s.many) / time.Since(began).Seconds()
}

// turn measures each figure once.
func (s *session) turn(t *testing.T) {
	t.Helper()
	if s.bare == nil {
		s.delays(t)
	}
	before := s.processorTimes()
	s.note(2, s.rate(t))
	for i, after := range s.processorTimes() {
		s.note(3+i, float64((after-before[i]).Microseconds())/float64(s.many))
	}
	t.Logf("%s: %.0f", s.name, s.figures)
}

// delays runs jobs with one task each, and then a job whose tasks have to share one core.
func (s *session) delays(t *testing.T) {
	t.Helper()
	var single, gaps []float64
	for range scaled(10) {
		time.Sleep(50 * time.Millisecond) // the session is idle before each
		single = append(single, s.job(t, 1, 0)[0])
	}
	chain := s.job(t, slots+scaled(2), slots-1)[slots-1:]
	for i := range chain[1:] {
		gaps = append(gaps, chain[i+1]-chain[i])
	}
	s.note(0, median(single))
	s.note(1, median(gaps))
}

func (s *session) note(column int, figure float64) {
	s.figures[column] = append(s.figures[column], figure)
}

// job returns after how many milliseconds each task ran. The first ones, holding, keep their cores until the last has.
func (s *session) job(t *testing.T, tasks, holding int) []float64 {
	t.Helper()
	_, err := fmt.Fprintln(s.jobs, tasks, holding)
	assert.NoError(t, err)
	ran := make([]float64, tasks)
	for i := range ran {
		if _, err = fmt.Fscan(s.out, &ran[i]); err != nil {
			t.Fatalf("%s: the driver ended: %v", s.name, err)
		}
		ran[i] /= 1e6
	}
	return ran
}

// ourTasks starts three nodes and a driver. Without a Mesos, they use the embedded one.
func ourTasks(t *testing.T, spark *sparkfixture.Spark, jar, name string, mesos *realmesos.Mesos, conf ...string) *session {
	t.Helper()
	s, opts := &session{name: name}, devcluster.Options{Resources: manyResources}
	if mesos != nil {
		opts.MesosURL, s.mesos = mesos.URL(), processesWith(mesos.WorkDir())
	}
	c := start(t, opts)
	if s.nodes = c.pids(); mesos == nil {
		s.mesos = []int{c.Info().Mesos.PID}
	}
	conf = append(conf, "spark.jars="+c.rest(0)+"/spark/ha-dispatcher-spark.jar")
	s.submit(t, spark, jar, spark.Env(), "spark+mesos://"+strings.TrimPrefix(c.rest(0), "http://"), conf...)
	return s
}

var manyResources = fmt.Sprintf("cpus:%d;mem:4096;disk:8192", cores)

func manyCores(t *testing.T) *realmesos.Mesos {
	t.Helper()
	return realmesos.Require(t, realmesos.Options{Agents: 2, Resources: manyResources, Env: []string{"MESOS_EXECUTOR_REGISTRATION_TIMEOUT=10mins"}})
}

// processorTimes returns the CPU time of Spark, Mesos and the nodes.
func (s *session) processorTimes() []time.Duration {
	return []time.Duration{processorTime(processesWith(s.dir)), processorTime(s.mesos), processorTime(s.nodes)}
}

// processesWith returns the processes that have a text in their environment.
func processesWith(text string) (pids []int) {
	all, _ := filepath.Glob("/proc/[0-9]*/environ")
	for _, path := range all {
		environ, _ := os.ReadFile(path)
		if pid, err := strconv.Atoi(filepath.Base(filepath.Dir(path))); err == nil && bytes.Contains(environ, []byte(text)) {
			pids = append(pids, pid)
		}
	}
	return pids
}

// submit starts the driver, which ends with the test.
func (s *session) submit(t *testing.T, spark *sparkfixture.Spark, jar string, env []string, master string, conf ...string) {
	t.Helper()
	s.dir = t.TempDir()
	words := []string{"--master", master, "--class", "EmptyTasks"}
	for _, c := range append(conf,
		"spark.executor.memory=600m", "spark.ui.enabled=false", "spark.log.level=WARN", "spark.mesos.executor.home="+spark.Home(),
		"spark.driver.host=127.0.0.1", "spark.driver.bindAddress=127.0.0.1", "spark.executorEnv.SPARK_LOCAL_IP=127.0.0.1",
		"spark.executorEnv.JAVA_HOME="+spark.JavaHome(), "spark.executorEnv.SESSION="+s.dir) {
		words = append(words, "--conf", c)
	}
	cmd := fixture.Command(t.Context(), spark.SubmitPath(), append(words, jar, s.dir)...)
	cmd.Env, cmd.Stderr = append(env, "SESSION="+s.dir), os.Stderr
	testutil.EndWithParent(cmd.SysProcAttr, syscall.SIGKILL)
	jobs, err := cmd.StdinPipe()
	assert.NoError(t, err)
	out, err := cmd.StdoutPipe()
	assert.NoError(t, err)
	assert.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = jobs.Close()
		_ = cmd.Wait()
	})
	s.jobs, s.out = jobs, bufio.NewReader(out)
}

// compile returns a jar with the class EmptyTasks.
func compile(t *testing.T, spark *sparkfixture.Spark) string {
	t.Helper()
	dir := t.TempDir()
	source, classes, jar := filepath.Join(dir, "EmptyTasks.java"), filepath.Join(dir, "classes"), filepath.Join(dir, "tasks.jar")
	assert.NoError(t, os.WriteFile(source, emptyTasks, 0o600))
	bin := filepath.Join(spark.JavaHome(), "bin")
	for _, words := range [][]string{
		{filepath.Join(bin, "javac"), "-cp", filepath.Join(spark.Home(), "jars", "*"), "-d", classes, source},
		{filepath.Join(bin, "jar"), "--create", "--file", jar, "-C", classes, "."},
	} {
		if out, err := fixture.Command(t.Context(), words[0], words[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%s failed: %v\n%s", words[0], err, out)
		}
	}
	return jar
}
