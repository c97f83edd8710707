package backend

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// Spark's script starts a class that it does not know.
func TestFineGrainedExecutorStartsWithoutLibmesos(t *testing.T) {
	home, sandbox := t.TempDir(), t.TempDir()
	if err := os.Mkdir(filepath.Join(home, "bin"), 0o755); err != nil {
		t.Fatal(err)
	}
	const script = "#!/bin/sh\necho \"$1\n$SPARK_EXECUTOR_OPTS\n$SPARK_EXECUTOR_CLASSPATH\"; cat \"${SPARK_EXECUTOR_CLASSPATH%%:*}\"\n"
	if err := os.WriteFile(filepath.Join(home, "bin/spark-class"), []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	settings, err := parseSettings(Context{
		AppName: "app", SparkHome: home, TaskExecutor: []byte("the jar"),
		Conf: props("spark.executor.memory", "700m", "spark.executor.extraClassPath", "/my.jar"),
	}, fineGrained)
	if err != nil {
		t.Fatal(err)
	}
	info, err := settings.AgentExecutor(AgentExecutorSpec{AppID: "app", ExecutorID: "agent", Host: "host"})
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("/bin/sh", "-c", info.Command.GetValue())
	cmd.Dir, cmd.Env = sandbox, os.Environ()
	for _, v := range info.Command.Environment.Variables {
		cmd.Env = append(cmd.Env, v.Name+"="+v.GetValue())
	}
	out, err := cmd.CombinedOutput()
	lines := strings.Split(string(out), "\n")
	if err != nil || len(lines) != 4 {
		t.Fatalf("the executor's command ended with %v, want success and 4 lines of output:\n%s", err, out)
	}
	assert.Equal(t, "the class for the script", lines[0], executorClass)
	if !strings.HasSuffix(lines[1], " -XX:MaxHeapSize=700m "+taskExecutorClass) {
		t.Errorf("options = %s, want them to end in -XX:MaxHeapSize=700m %s", lines[1], taskExecutorClass)
	}
	if !strings.HasSuffix(lines[2], "/ha-dispatcher-executor.jar:/my.jar") {
		t.Errorf("class path %s", lines[2])
	}
	assert.Equal(t, "the jar", lines[3], "the jar")
	if len(info.Data) > 0 { // it would be part of each task
		t.Errorf("executor data = %q, want none", info.Data)
	}
}
