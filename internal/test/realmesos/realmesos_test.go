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

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/procs"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/tasks"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/wait"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestRealCloseEndsExecutorsAndTasks(t *testing.T) {
	m := realmesos.Require(t, realmesos.Options{Separate: true})
	file := filepath.Join(t.TempDir(), "pid")
	tasks.Subscribe(t, m.Addr()).Launch("long", mesos.TaskInfo{Command: &mesos.CommandInfo{Value: new("echo $$ > " + file + "; sleep 600")}})
	var pid int
	wait.Until(t, "the task", func() bool {
		line, _ := os.ReadFile(file)
		_, err := fmt.Sscanf(string(line), "%d\n", &pid)
		return err == nil
	})
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	if procs.Alive(pid) {
		t.Errorf("the task, process %d, outlived Close", pid)
	}
	if _, err := os.Stat(m.WorkDir()); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the work directory is still there: %v", err)
	}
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
