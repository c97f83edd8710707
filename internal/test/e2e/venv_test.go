package e2e_test

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/program/dev/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/logbuffer"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
)

// PySpark's manual ships a virtual environment like this: --archives venv.tar.gz#env.
func TestRealExecutorsRunThePythonOfAnArchiveWithARelativePath(t *testing.T) {
	t.Parallel()
	spark := sparkfixture.Require(t)
	app, dir := assert.Must(filepath.Abs("testdata/packedpython.py")), t.TempDir()
	pack := exec.CommandContext(t.Context(), "sh", "-c", `mkdir bin && printf '#!/bin/sh\nORIGIN=archive exec python3 "$@"\n' > bin/python && chmod +x bin/python && tar -czf venv.tar.gz bin`)
	pack.Dir = dir
	if out, err := pack.CombinedOutput(); err != nil {
		t.Fatalf("pack the Python environment: %v\n%s", err, out)
	}
	c := start(t, devcluster.Options{Nodes: 1})
	c.ready(t)
	node := address(c.rest(0))
	options := []string{"--archives", "venv.tar.gz#env"}
	for _, pair := range []string{
		"spark.mesos.executor.home=" + spark.Home(), "spark.ui.enabled=false", "spark.executor.instances=1", "spark.task.maxFailures=1",
		"spark.driver.extraJavaOptions=-XX:TieredStopAtLevel=1", "spark.executor.extraJavaOptions=-XX:TieredStopAtLevel=1",
		"spark.mesos.driverEnv.JAVA_HOME=" + spark.JavaHome(), "spark.executorEnv.JAVA_HOME=" + spark.JavaHome(),
		"spark.driver.host=127.0.0.1", "spark.executorEnv.SPARK_LOCAL_IP=127.0.0.1",
	} {
		options = append(options, "--conf", pair)
	}
	for name, command := range map[string][]string{
		"cluster mode": {binary(t), "submit", "--server", node, "--follow"},
		"client mode":  {spark.SubmitPath(), "--master", "spark+mesos://" + node, "--jars", c.plugin()},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cmd := exec.CommandContext(t.Context(), command[0], append(append(command[1:], options...), app)...)
			cmd.Dir, cmd.Env = dir, spark.Env()
			if out, err := logbuffer.Output(cmd); err != nil || !strings.Contains(out, "PYTHON archive") {
				t.Errorf("want the job to succeed and print 'PYTHON archive', got error %v and output:\n%s", err, out)
			}
		})
	}
}
