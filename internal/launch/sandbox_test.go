package launch

import (
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

// forms are the ways in which a driver finds the Spark of a sandbox.
var forms = map[string]props{
	"home":    {"spark.mesos.executor.home": "$MESOS_SANDBOX/spark-3"},
	"package": {"spark.executor.uri": "http://h/spark-3.tgz"},
	"files":   {"spark.executor.uri": "http://h/spark-3.tgz", "spark.files": "http://h/data.txt"},
	"PATH":    {},
	"wrapper": {"spark.mesos.executor.home": "$MESOS_SANDBOX/usr"},
	"Docker":  {"spark.mesos.executor.docker.image": "i", "spark.mesos.executor.home": "$MESOS_SANDBOX/spark-3"},
	"image":   {"spark.mesos.executor.docker.image": "i", "spark.mesos.executor.home": "$MESOS_SANDBOX/spark-3", "spark.mesos.containerizer": "mesos"},
}

// sandbox is a task's directory, with a Spark in spark-3.
type sandbox string

// newSandbox returns a sandbox whose spark-class runs a script.
func newSandbox(t *testing.T, script string) sandbox {
	t.Helper()
	s := sandbox(t.TempDir())
	s.write(t, "data.txt", "")
	s.write(t, "usr/bin/spark-submit", "#!/bin/sh\nexec \"$MESOS_SANDBOX\"/spark-3/bin/spark-submit \"$@\"\n")
	s.write(t, "spark-3/bin/spark-submit", `#!/usr/bin/env bash
export SPARK_HOME=$MESOS_SANDBOX/spark-3 # instead of find-spark-home
exec "$SPARK_HOME"/bin/spark-class org.apache.spark.deploy.SparkSubmit "$@"`)
	s.write(t, "spark-3/bin/spark-class", `#!/usr/bin/env bash
load_spark_env() {
  [ -z "$SPARK_ENV_LOADED" ] || return
  export SPARK_ENV_LOADED=1 SPARK_CONF_DIR=${SPARK_CONF_DIR:-$SPARK_HOME/conf}
  if [ -f "$SPARK_CONF_DIR/spark-env.sh" ]; then set -a; . "$SPARK_CONF_DIR/spark-env.sh" >&2; set +a; fi
}
load_spark_env
shift # instead of org.apache.spark.launcher.Main
`+script)
	return s
}

func (s sandbox) path(name string) string { return filepath.Join(string(s), name) }

func (s sandbox) has(name string) bool {
	_, err := os.Stat(s.path(name))
	return err == nil
}

func (s sandbox) write(t *testing.T, name, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(s.path(name)), 0o755); err != nil {
		t.Fatal(err)
	}
	syscall.ForkLock.RLock() // a process that inherited the open file would keep it from being executed
	defer syscall.ForkLock.RUnlock()
	write(t, s.path(name), text, 0o755)
}

// shell prepares a command as Mesos would, in a session of its own.
func (s sandbox) shell(t *testing.T, line string) *exec.Cmd {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "/bin/sh", "-c", line)
	cmd.Dir, cmd.SysProcAttr = string(s), &syscall.SysProcAttr{Setsid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.Env = []string{"MESOS_SANDBOX=" + string(s), "PATH=" + s.path("spark-3/bin") + ":" + os.Getenv("PATH"), "SPARK_SUBMIT_OPTS=-Dspark.of.agent=1"}
	cmd.Stderr = t.Output()
	return cmd
}

// driver prepares the command of a driver that runs app.py with all of these properties.
func (s sandbox) driver(t *testing.T, layers ...props) *exec.Cmd {
	t.Helper()
	sub := submission(nil)
	sub.AppResource, sub.MainClass, sub.Args = "http://h/app.py", "", []string{s.path("out")}
	for _, p := range layers {
		maps.Copy(sub.Properties, p)
	}
	c := conf(t, props{"spark.master": "m:1"})
	c.Plugin = zipped(t, "plugin")
	info := pluginTask(t, c, sub)
	cmd := s.shell(t, info.Command.GetValue())
	for _, v := range variables(info) {
		cmd.Env = append(cmd.Env, v[0]+"="+v[1])
	}
	return cmd
}

func output(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("the command failed: %v\n%s", err, out)
	}
	return string(out)
}
