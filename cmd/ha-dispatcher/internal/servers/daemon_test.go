package servers

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

func daemonArgs(name, dir string) []string {
	args := []string{name, "--host", "127.0.0.1", "--port", "0", "--webui-port", "0", "--data-dir", filepath.Join(dir, "data")}
	if name == "serve" {
		args = append(args, "--master", "mesos://127.0.0.1:1", "--raft-addr", "127.0.0.1:0")
	}
	return args
}

// The test runs itself as a daemon, and crashes that once it is ready.
func TestACrashIsNotTakenForAUsageError(t *testing.T) {
	const variable = "HA_DISPATCHER_TEST_CRASH"
	crashes := map[string]func(){
		"panic":   func() { panic("on purpose") },
		"fatal":   func() { new(sync.Mutex).Unlock() }, // like concurrent map writes, or running out of memory
		"SIGQUIT": func() { _ = syscall.Kill(os.Getpid(), syscall.SIGQUIT) },
	}
	if daemon, crash, child := strings.Cut(os.Getenv(variable), " "); child {
		go cli.Run(t.Context(), newRoot, append(daemonArgs(daemon, "."), "--ready-file", "ready"), os.Stderr)
		testutil.WaitUntil(t, "the daemon is ready", func() bool {
			_, err := os.Stat("ready")
			return err == nil
		})
		go crashes[crash]()
		select {}
	}
	cases := []string{"serve panic", "serve fatal", "serve SIGQUIT"}
	if runtime.GOOS == "linux" {
		cases = append(cases, "shuffle-service panic")
	}
	self, err := os.Executable()
	assert.NoError(t, err)
	for _, c := range cases {
		cmd := exec.CommandContext(t.Context(), self, "-test.run=^"+t.Name()+"$")
		cmd.Dir, cmd.Env = t.TempDir(), append(os.Environ(), variable+"="+c, "GOTRACEBACK=")
		out, err := cmd.CombinedOutput()
		if cmd.ProcessState == nil {
			t.Fatal(err)
		}
		if status, _ := cmd.ProcessState.Sys().(syscall.WaitStatus); status.Signal() != syscall.SIGABRT || !bytes.Contains(out, []byte("goroutine ")) {
			t.Errorf("%s: got %v, want SIGABRT and the stacks\n%.2000s", c, err, out)
		}
	}
}

func TestGarbageGrowsWithTheState(t *testing.T) {
	last := 0
	for _, c := range []struct{ live, garbage int }{
		{1, 14}, {4, 14}, {14, 14}, {20, 26}, {32, 50}, {64, 114}, {100, 128}, {200, 200}, {1000, 1000},
	} {
		percent := gcPercent(uint64(c.live) << 20)
		if got := c.live * percent / 100; got < c.garbage-c.live/50-1 || got > c.garbage || got < last {
			t.Errorf("%d MiB live: GOGC=%d leaves %d MiB, want %d", c.live, percent, got, c.garbage)
		}
		last = c.live * percent / 100
	}
}
