package bench_test

import (
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/spark"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

//go:embed firsttask.py
var firstTask []byte

// master is a cluster manager from which a driver gets executors.
type master struct {
	name    string
	env     []string
	command []string // spark-submit and its arguments

	task []float64 // seconds until the first one was finished
}

// TestRealExecutors runs the same small PySpark job, in turns, on our nodes, on the same Mesos
// with Spark's own backend, and on Spark's standalone master.
func TestRealExecutors(t *testing.T) {
	table := newTable(t, "executors")
	spark := sparkfixture.Require(t)
	mesos := realmesos.Require(t, realmesos.Options{})
	table.note("Spark "+spark.Version(), mesosVersion(t, mesos))
	libmesos := fixture.Require(t, func() ([]string, error) { return sparkfixture.DriverEnv(t.Context()) })
	node := start(t, devcluster.Options{MesosURL: mesos.URL()}).rest(0)
	job := filepath.Join(t.TempDir(), "firsttask.py")
	assert.NoError(t, os.WriteFile(job, firstTask, 0o600))
	submit := spark.SubmitPath()
	masters := []*master{
		{name: "ha-dispatcher", env: spark.Env(), command: []string{program, "spark", "--server", node, submit}},
		{name: "Spark's own backend, through libmesos", env: libmesos, command: []string{submit, "--master", "mesos://" + mesos.Addr()}},
		{name: "Spark's standalone master", env: spark.Env(), command: []string{submit, "--master", standalone(t, spark)}},
	}
	if *write != "" {
		archive(t, func() { masters[0].run(t, spark, job) })
		masters[0].task = nil
	}
	for turn := range *turns {
		for k := range masters {
			masters[(k+turn)%len(masters)].run(t, spark, job)
		}
	}
	rows := [][]any{{"executors from", "first task done after, s", "this ÷ ha-dispatcher's"}}
	for i, m := range masters {
		slower := "–"
		if i > 0 {
			slower = ratio(m.task, masters[0].task)
		}
		rows = append(rows, []any{m.name, figure(median(m.task)), slower})
	}
	table.publish(rows)
}

// archive waits until the first driver has led to an archive of its classes.
func archive(t *testing.T, first func()) {
	t.Helper()
	first()
	dir, err := spark.ClassDataDir()
	assert.NoError(t, err)
	for exec.Command("pgrep", "-f", "ArchiveClassesAtExit="+dir).Run() == nil { // a whole Spark job in the background
		time.Sleep(time.Second)
	}
}

// run measures one job.
func (m *master) run(t *testing.T, spark *sparkfixture.Spark, job string) {
	t.Helper()
	words := m.command[:len(m.command):len(m.command)]
	for _, conf := range []string{
		"spark.cores.max=1", "spark.executor.cores=1", "spark.executor.memory=600m", "spark.ui.enabled=false", "spark.log.level=ERROR",
		"spark.driver.host=127.0.0.1", "spark.driver.bindAddress=127.0.0.1", "spark.executorEnv.SPARK_LOCAL_IP=127.0.0.1",
		"spark.executorEnv.JAVA_HOME=" + spark.JavaHome(), "spark.mesos.executor.home=" + spark.Home(),
	} {
		words = append(words, "--conf", conf)
	}
	cmd := fixture.Command(t.Context(), words[0], append(words[1:], job)...)
	cmd.Env = m.env
	began := time.Now()
	out, err := testutil.CombinedOutput(cmd)
	_, line, _ := strings.Cut(out, "finished at ")
	var finished float64
	if err != nil {
		t.Fatalf("%s: the job: got the error %v, want none\n%s", m.name, err, out)
	}
	if _, err := fmt.Sscan(line, &finished); err != nil {
		t.Fatalf("%s: the job's output: got %v, want a time after \"finished at\"\n%s", m.name, err, out)
	}
	m.task = append(m.task, finished-float64(began.UnixMicro())/1e6)
	t.Logf("%s: first task after %.1f s", m.name, m.task[len(m.task)-1])
}

// standalone starts Spark's own master with one worker, and returns its URL.
func standalone(t *testing.T, spark *sparkfixture.Spark) string {
	t.Helper()
	at := netutil.ReserveAddr(t)
	_, number, _ := strings.Cut(at, ":")
	class, env := filepath.Join(spark.Home(), "bin", "spark-class"), append(spark.Env(), "SPARK_DAEMON_MEMORY=256m")
	run(t, env, class, "org.apache.spark.deploy.master.Master", "--host", "127.0.0.1", "--port", number, "--webui-port", "0")
	run(t, env, class, "org.apache.spark.deploy.worker.Worker", "--host", "127.0.0.1", "--cores", "4", "--memory", "4g", "--webui-port", "0",
		"--work-dir", t.TempDir(), "spark://"+at)
	return "spark://" + at
}
