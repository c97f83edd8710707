package servers

import (
	"io"
	"log"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// fullPipe returns the writing end of a pipe that is full, and that nobody reads.
func fullPipe(t *testing.T) *os.File {
	r, w, err := os.Pipe()
	assert.NoError(t, err)
	t.Cleanup(func() { _, _ = r.Close(), w.Close() })
	fd := int(w.Fd())
	assert.NoError(t, syscall.SetNonblock(fd, true))
	for err == nil {
		_, err = syscall.Write(fd, []byte("\n"))
	}
	assert.ErrorIs(t, "the last write", err, syscall.EAGAIN)
	assert.NoError(t, syscall.SetNonblock(fd, false))
	return w
}

// daemonVariable holds the command line that runAsDaemon runs, one argument per line.
const daemonVariable = "HA_DISPATCHER_TEST_DAEMON"

// daemon returns a command that runs the current test in a new directory. The test must start with runAsDaemon.
func daemon(t *testing.T, name string, args ...string) *exec.Cmd {
	test, _, _ := strings.Cut(t.Name(), "/")
	cmd := fixture.Command(t.Context(), assert.Must(os.Executable()), "-test.run=^"+test+"$")
	cmd.Dir = t.TempDir()
	cmd.Env = append(os.Environ(), daemonVariable+"="+strings.Join(append(daemonArgs(name, "."), args...), "\n"))
	return cmd
}

// runAsDaemon does nothing unless daemon has started this process. Then it runs the command line, and exits. Once the
// file "ready" exists, it prints a line with package log, as net/http does, and stops the daemon with SIGTERM.
func runAsDaemon(t *testing.T, stderr io.Writer) {
	args := os.Getenv(daemonVariable)
	if args == "" {
		return
	}
	ctx, stop := signal.NotifyContext(t.Context(), syscall.SIGTERM)
	go func() {
		testutil.WaitUntil(t, "the daemon is ready", func() bool { return fixture.Exists("ready") })
		log.Print("from a dependency")
		slog.Debug("a detail")
		_ = syscall.Kill(os.Getpid(), syscall.SIGTERM)
	}()
	code := cli.Run(ctx, newRoot, strings.Split(args, "\n"), stderr)
	stop()
	os.Exit(code)
}

func TestADaemonWithABlockedLogStartsAndExits(t *testing.T) {
	testutil.Slow(t)
	runAsDaemon(t, os.Stderr)
	t.Parallel()
	for _, c := range []struct {
		name, command, readyFile string
		want                     int
	}{
		{"serve stops", "serve", "ready", cli.ExitOK},
		{"serve fails", "serve", filepath.Join("missing", "ready"), cli.ExitFailed},
		{"shuffle-service stops", "shuffle-service", "ready", cli.ExitOK},
	} {
		if c.command == "shuffle-service" && runtime.GOOS != "linux" {
			continue
		}
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			cmd := daemon(t, c.command, "--verbose", "--ready-file", c.readyFile)
			cmd.Stderr = fullPipe(t)
			assert.NoError(t, cmd.Start())
			var exited atomic.Bool
			go func() {
				_ = cmd.Wait() // the exit code is checked below
				exited.Store(true)
			}()
			testutil.WaitUntil(t, "the daemon exits", exited.Load)
			assert.Equal(t, "exit code", cmd.ProcessState.ExitCode(), c.want)
		})
	}
}

// slowStderr takes longer for a write than a line waits for it.
type slowStderr struct{}

func (slowStderr) Write(p []byte) (int, error) {
	time.Sleep(200 * time.Millisecond)
	return os.Stderr.Write(p)
}

func TestADaemonWithASlowLogWritesItsLastLines(t *testing.T) {
	runAsDaemon(t, slowStderr{})
	t.Parallel()
	out, err := daemon(t, "serve", "--ready-file", "ready", "--verbose", "--log-format", "json").CombinedOutput()
	assert.NoError(t, err)
	assert.Contains(t, string(out), "Using host: ", `"msg":"from a dependency"`, `"msg":"a detail"`, `"msg":"stopping"`)

	out, _ = daemon(t, "serve", "--ready-file", filepath.Join("missing", "ready")).CombinedOutput()
	before, failure, _ := strings.Cut(string(out), "\nError: ")
	assert.Contains(t, before, "msg=serving")
	assert.Contains(t, failure, "missing")

	if runtime.GOOS == "linux" {
		out, err = daemon(t, "shuffle-service", "--ready-file", "ready", "--verbose", "--log-format", "json").CombinedOutput()
		assert.NoError(t, err)
		assert.Contains(t, string(out), `"msg":"Starting shuffle service"`, `"msg":"from a dependency"`, `"msg":"a detail"`)
	}
}

func TestAnUnknownLogFormatIsAUsageError(t *testing.T) {
	cleanEnv(t)
	t.Setenv("MESOS_EXECUTOR_ID", "") // neither command can start, even if it accepts the format
	for _, line := range []string{"executor", "shuffle-service --conf malformed"} {
		var out strings.Builder
		code := cli.Run(t.Context(), newRoot, strings.Fields(line+" --log-format yaml"), &out)
		assert.Equal(t, "the exit code of "+line, code, cli.ExitUsage)
		assert.Contains(t, out.String(), "--log-format yaml: must be text or json")
	}
}
