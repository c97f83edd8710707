package e2e_test

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/program/dev/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
)

func TestRealSparkEndsWithItsMainMethodOnRequest(t *testing.T) {
	t.Parallel()
	spark := sparkfixture.Require(t)
	c := start(t, devcluster.Options{Nodes: 1})
	c.ready(t)
	classes := t.TempDir()
	javac := exec.CommandContext(t.Context(), filepath.Join(spark.JavaHome(), "bin", "javac"),
		"-proc:none", "-cp", filepath.Join(spark.Home(), "jars", "*"), "-d", classes, "testdata/PoolJob.java")
	javac.Stderr = t.Output()
	check(t, javac.Run())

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
		{"start report", []string{exit}, 0, "only reported"},
		{"start-in-pool own-handler stop throw", []string{exit, fine}, 1, thrown},
		{"start-in-pool", []string{exit, fine}, 0, ""},
		{"start throw-7", []string{exit}, 7, ""},
		{"start outlive", nil, 9, ""},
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
