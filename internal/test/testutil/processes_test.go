package testutil_test

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// The child is this program, because macOS may hide the environment of its own.
func TestMain(m *testing.M) {
	if os.Getenv("PROCS_CHILD") != "" {
		io.Copy(io.Discard, os.Stdin)
		return
	}
	m.Run()
}

func TestAProcessIsSeenUntilItEnds(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	self, err := os.Executable()
	must(err)
	child := exec.Command(self, "one", "two")
	child.Env = []string{"PROCS_CHILD=yes"}
	child.Dir, err = filepath.EvalSymlinks(t.TempDir())
	must(err)
	_, err = child.StdinPipe()
	must(err)
	must(child.Start())
	defer func() { child.Process.Kill(); child.Wait() }()
	pid := child.Process.Pid

	testutil.WaitUntil(t, "the child to be listed", func() bool {
		all, err := testutil.Processes()
		must(err)
		return slices.ContainsFunc(all, func(p testutil.Process) bool {
			return p.PID == pid && strings.TrimSpace(p.Command) == self+" one two" &&
				strings.Contains(p.Env, "PROCS_CHILD=yes") && p.Dir == child.Dir
		})
	})
	assert.Equal(t, "whether the child is alive", testutil.IsAlive(pid), true)
	assert.Equal(t, "whether the child is stopped", testutil.IsStopped(pid), false)
	must(child.Process.Signal(syscall.SIGSTOP))
	testutil.WaitUntil(t, "the child to stop", func() bool { return testutil.IsStopped(pid) })
	must(child.Process.Kill())
	testutil.WaitUntil(t, "the child to be a zombie", func() bool { return !testutil.IsAlive(pid) })
}
