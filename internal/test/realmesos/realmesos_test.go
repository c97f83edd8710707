package realmesos_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"go.uber.org/goleak"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/tasks"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestRealCloseEndsExecutorsAndTasks(t *testing.T) {
	m := realmesos.Require(t, realmesos.Options{Separate: true})
	file := filepath.Join(t.TempDir(), "pid")
	tasks.Subscribe(t, m.Addr()).Launch("long", mesos.TaskInfo{Command: &mesos.CommandInfo{Value: new("echo $$ > " + file + "; sleep 600")}})
	var pid int
	testutil.WaitUntil(t, "the task", func() bool {
		line, _ := os.ReadFile(file)
		_, err := fmt.Sscanf(string(line), "%d\n", &pid)
		return err == nil
	})
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	if testutil.IsAlive(pid) {
		t.Errorf("the task, process %d, outlived Close", pid)
	}
	if _, err := os.Stat(m.WorkDir()); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the work directory is still there: %v", err)
	}
}

func TestRealTasksInheritOnlyWhatSparkNeeds(t *testing.T) {
	t.Setenv("JAVA_HOME", "/of/the/test")
	t.Setenv("SPARK_LOCAL_IP", "127.0.0.2")
	m := realmesos.Require(t, realmesos.Options{Env: []string{"SPARK_LOCAL_IP=127.0.0.1", "OTHER=of the agent"}})
	file := filepath.Join(t.TempDir(), "variables")
	command := `echo "$JAVA_HOME,$SPARK_LOCAL_IP,$OTHER" > ` + file
	tasks.Subscribe(t, m.Addr()).Launch("echo", mesos.TaskInfo{Command: &mesos.CommandInfo{Value: &command}})
	var line []byte
	testutil.WaitUntil(t, "the task", func() bool {
		line, _ = os.ReadFile(file)
		return len(line) > 0
	})
	assert.Equal(t, "the task's variables", string(line), "/of/the/test,127.0.0.1,\n")
}

func TestStartShowsTheLogOfARealMesosThatEnds(t *testing.T) {
	fixture.Require(t, func() (*realmesos.Programs, error) { return realmesos.Build(t.Context()) })
	m, err := realmesos.Start(t.Context(), realmesos.Options{Resources: "nonsense"})
	if err == nil {
		_ = m.Close()
		t.Fatal("nonsense resources were taken")
	}
	if !strings.Contains(err.Error(), "nonsense") {
		t.Errorf("the log is not in the error: %v", err)
	}
}
