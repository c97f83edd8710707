package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
)

// There are as many jobs as cores, and one of them is fine-grained. The leader dies while the first ones start.
func TestABurstOfRealSparkJobsFinishesOnARealMesos(t *testing.T) {
	const cores = 4
	spark := sparkfixture.Require(t)
	mesos := realmesos.Require(t, realmesos.Options{Agents: 2, Resources: fmt.Sprintf("cpus:%d;mem:8192;disk:8192;ports:[31000-31999]", cores/2)})
	c := start(t, devcluster.Options{MesosURL: mesos.URL(), Conf: []string{"spark.home=" + spark.Home()}})
	leader := c.ready(t)
	cl, err := client.New(client.Config{Servers: []string{c.rest((leader + 1) % 3)}, RetryFor: waitTimeout})
	assert.NoError(t, err)
	t.Cleanup(cl.Close)
	script := filepath.Join(shortDir(t), "job.py")
	assert.NoError(t,
		os.WriteFile(script,
			[]byte("from pyspark import SparkContext\nsc = SparkContext()\nassert sc.range(10, numSlices=2).count() == 10\nsc.stop()\n"), 0o644))

	var ids []string
	for i := range cores {
		const quick = "-XX:TieredStopAtLevel=1"
		properties := map[string]string{
			"spark.app.name": fmt.Sprint("job", i), "spark.ui.enabled": "false", "spark.mesos.coarse": fmt.Sprint(i != cores-1),
			"spark.driver.extraJavaOptions": quick, "spark.executor.extraJavaOptions": quick,
		}
		for name, value := range map[string]string{"JAVA_HOME": spark.JavaHome(), "SPARK_HOME": spark.Home(), "SPARK_LOCAL_IP": "127.0.0.1"} {
			properties["spark.mesos.driverEnv."+name], properties["spark.executorEnv."+name] = value, value
		}
		d, err := cl.Submit(t.Context(), api.CreateRequest{AppResource: script, SparkProperties: properties}, "")
		assert.NoError(t, err)
		ids = append(ids, d.SubmissionID)
	}
	eventually(t, "the last driver to wait for room for its executor", func() string {
		d, err := cl.Get(t.Context(), ids[cores-1])
		if err != nil || d.Waiting == nil || !strings.Contains(d.Waiting.Reason, "room for an executor") {
			return fmt.Sprint(d.State, d.Waiting, err)
		}
		return ""
	})
	assert.NoError(t, c.Kill(leader))
	for _, id := range ids {
		eventually(t, id, func() string {
			switch d, err := cl.Get(t.Context(), id); {
			case err != nil:
				return err.Error()
			case d.State == "FAILED":
				var output strings.Builder
				_ = cl.Logs(t.Context(), &output, id, client.LogOptions{})
				t.Fatalf("the driver has failed: %s\n%s", d.Reason, &output)
			case d.State != "FINISHED":
				return fmt.Sprint(d.State, d.Waiting)
			}
			return ""
		})
	}
}

// A notebook holds every core, with tasks that must not fail even once. The nightly job runs all the same, although
// the leader dies between the notice and the kill.
func TestARealSparkNotebookGivesWayToAGuaranteedJob(t *testing.T) {
	t.Parallel()
	spark := sparkfixture.Require(t)
	mesos := realmesos.Require(t, realmesos.Options{Agents: 2, Resources: "cpus:2;mem:8192;disk:8192;ports:[31000-31999]"})
	c := start(t, devcluster.Options{MesosURL: mesos.URL(), Conf: []string{
		"spark.home=" + spark.Home(), "spark.mesos.dispatcher.queue.etl=0", "spark.mesos.dispatcher.preemptAfter=2s", "spark.mesos.dispatcher.preemptGrace=5s",
	}})
	c.ready(t)
	c.shell(t, "ha-dispatcher queue limit etl --guaranteed-cores 2", true)
	dir := t.TempDir()
	n := &notebook{pySpark: runSpark(t, c, spark, dir, []string{"spark.task.maxFailures=1", "spark.task.cpus=2", "spark.executor.cores=2"}, "testdata/notebook.py", dir)}
	result := n.begin("sc.parallelize([1, 2], 2).map(occupy).sum()")
	eventually(t, "a task on each executor", func() string {
		return missing(filepath.Join(dir, "occupied-1")) + missing(filepath.Join(dir, "occupied-2"))
	})
	app := c.application(t, "the notebook", func(a *api.AppStatus) bool { return a.Running == 2 })

	cl, err := client.New(client.Config{Servers: []string{c.rest(0), c.rest(1), c.rest(2)}, RetryFor: waitTimeout})
	assert.NoError(t, err)
	t.Cleanup(cl.Close)
	script := filepath.Join(shortDir(t), "nightly.py")
	assert.NoError(t,
		os.WriteFile(script,
			[]byte("from pyspark import SparkContext\nsc = SparkContext()\nassert sc.range(10, numSlices=1).count() == 10\nsc.stop()\n"), 0o644))
	const quick = "-XX:TieredStopAtLevel=1"
	properties := map[string]string{
		"spark.app.name": "nightly", "spark.mesos.dispatcher.queue": "etl", "spark.ui.enabled": "false",
		"spark.driver.extraJavaOptions": quick, "spark.executor.extraJavaOptions": quick,
	}
	for name, value := range map[string]string{"JAVA_HOME": spark.JavaHome(), "SPARK_HOME": spark.Home(), "SPARK_LOCAL_IP": "127.0.0.1"} {
		properties["spark.mesos.driverEnv."+name], properties["spark.executorEnv."+name] = value, value
	}
	nightly, err := cl.Submit(t.Context(), api.CreateRequest{AppResource: script, SparkProperties: properties}, "")
	assert.NoError(t, err)
	eventually(t, "the notebook to log who takes its executor", func() string {
		if !strings.Contains(n.out.String(), "Executor 1 must leave: preempted for "+nightly.SubmissionID) {
			return "it has not"
		}
		return ""
	})
	assert.NoError(t, c.Kill(c.ready(t)))
	eventually(t, "the nightly job to finish", func() string {
		if d, err := cl.Get(t.Context(), nightly.SubmissionID); err != nil || d.State != "FINISHED" {
			return fmt.Sprint(d.State, d.Reason, d.Waiting, err)
		}
		return ""
	})
	n.note("go")
	if got := result(); got != "3" {
		t.Errorf("the notebook's job returned %s, want 3", got)
	}
	eventually(t, "the notebook to grow again", func() string {
		if a, err := cl.App(t.Context(), app.ID); err != nil || a.Running != 2 {
			return fmt.Sprint(a.Running, a.Waiting, err)
		}
		return ""
	})
}
