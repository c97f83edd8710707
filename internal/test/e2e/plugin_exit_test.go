package e2e_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/program/dev/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
)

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
