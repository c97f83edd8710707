// Package bench_test measures: `make bench`. Each test starts systems as processes on this
// machine, loads them in turns, because the speed of a shared machine changes from minute to
// minute, and prints a table. `make test-real` runs the same tests briefly, to check that
// they work.
package bench_test

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

var (
	turns   = flag.Int("turns", 1, "measurements of each figure; the median counts")
	length  = flag.Duration("time", 200*time.Millisecond, "duration of each load")
	against = flag.String("against", "etcd,raft,spark", "systems to compare requests with, or absolute paths of other builds")
	drivers = flag.Int("drivers", 1200, "the largest number of drivers in TestRealScale")
	others  = flag.Float64("others", 10, "the largest share of the processors, in percent, that other work may take if a table is to be written")
	write   = flag.String("write", "", "Markdown files with the tables, separated by commas; the chart is drawn from the first")
	program string
)

func TestMain(m *testing.M) {
	if os.Getenv(twoLogsNode) != "" { // before flag.Parse, because it has flags of its own
		serveTwoLogs()
		return
	}
	flag.Parse()
	if os.Getenv(bareRaft) != "" {
		serveBareRaft()
	}
	if os.Getenv(bareExecutor) != "" {
		serveBareExecutor()
	}
	if os.Getenv(libraryNode) != "" {
		serveLibrary()
	}
	if os.Getenv(apiNode) != "" {
		serveAPI()
		return
	}
	if os.Getenv(counterSystem) != "" {
		serveCounters()
	}
	supervise()
	os.Exit(func() int {
		dir, err := os.MkdirTemp("", "bench-")
		if err != nil {
			panic(err)
		}
		defer os.RemoveAll(dir)
		program = filepath.Join(dir, "ha-dispatcher")
		if os.Getenv(fixture.RealEnv) == "" {
			return m.Run() // the tests that need the program are skipped
		}
		build := exec.Command("go", "build", "-o", program, "../../../cmd/ha-dispatcher") // with the Makefile's GOFLAGS
		if out, err := build.CombinedOutput(); err != nil {
			panic(string(out))
		}
		return m.Run()
	}())
}

// cluster is three nodes of this project. Nothing is refused or forgotten.
type cluster struct {
	*devcluster.Cluster
	t   *testing.T
	dir string
}

// tooSmall describes an agent on which no driver fits. All submissions stay in the queue,
// so that a benchmark measures their path and not how fast this machine starts processes.
const tooSmall = "cpus:0.1;mem:16;disk:64"

func start(t *testing.T, opts devcluster.Options) cluster {
	t.Helper()
	fixture.Require(t, func() (string, error) { return program, nil })
	opts.Binary, opts.DataDir = cmp.Or(opts.Binary, program), t.TempDir()
	opts.Conf = append(opts.Conf, "spark.mesos.maxDrivers=10000000", "spark.mesos.retainedDrivers=10000000", "spark.mesos.dispatcher.driverMaster=local[1]")
	if opts.Resources == "" {
		opts.Resources = tooSmall
	}
	c, err := devcluster.Start(t.Context(), opts)
	assert.NoError(t, err)
	t.Cleanup(c.Close)
	return cluster{c, t, opts.DataDir}
}

// leader waits until all nodes are healthy.
func (c cluster) leader() int {
	c.t.Helper()
	leader, err := c.WaitReady(c.t.Context())
	assert.NoError(c.t, err)
	return leader
}

func (c cluster) rest(i int) string { return c.Info().Nodes[i%3].REST }

func (c cluster) pids() (all []int) {
	for _, n := range c.Info().Nodes {
		all = append(all, n.PID)
	}
	return all
}

// run starts another program, which ends with the test, and returns its process id.
func run(t *testing.T, env []string, words ...string) int {
	t.Helper()
	cmd := fixture.Command(t.Context(), words[0], words[1:]...)
	cmd.Env = append(os.Environ(), env...)
	testutil.EndWithParent(cmd.SysProcAttr, syscall.SIGKILL)
	assert.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // it was killed
	return cmd.Process.Pid
}

// until waits for a condition.
func until(t *testing.T, what string, done func() bool) {
	t.Helper()
	for end := time.Now().Add(max(2*time.Minute, 150**length)); !done(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("waiting for %s: the time is up, want it to happen sooner", what)
		} else if t.Context().Err() != nil {
			t.Fatalf("waiting for %s: got %v, want the test to go on", what, t.Context().Err())
		}
	}
}

// processorTime returns the CPU time that processes have used. It hardly depends on what
// else the machine does.
func processorTime(pids []int) (sum time.Duration) {
	for _, pid := range pids {
		sum += cpuClock(pid)
	}
	return sum
}

// memory returns the resident memory of a process in MiB.
func memory(pid int) int { return mebibytes(pid, "VmRSS") }

func mebibytes(pid int, key string) int {
	kib, _ := strconv.Atoi(strings.TrimSuffix(field(fmt.Sprintf("/proc/%d/status", pid), key), " kB"))
	return (kib + 512) / 1024
}

func field(path, key string) string {
	text, _ := os.ReadFile(path)
	for line := range strings.Lines(string(text)) {
		if k, v, _ := strings.Cut(line, ":"); strings.TrimSpace(k) == key {
			return strings.TrimSpace(v)
		}
	}
	return ""
}
