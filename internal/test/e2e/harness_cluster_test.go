package e2e_test

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/released"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// agentResources are enough for all drivers of a story at once.
const agentResources = "cpus:64;mem:131072;disk:131072;ports:[31000-31999]"

// cluster is a running cluster and the directory with all its files.
type cluster struct {
	*devcluster.Cluster
	uplinks map[int]string // by which drivers reach the nodes, if not directly
	dir     string
	ca      string // of docs/installation.md; empty: plain HTTP, without tokens
	// elsewhere lists addresses in the runbooks that no node had at the start,
	// each followed by the real one.
	elsewhere []string
}

// profile is that of `ha-dispatcher dev`.
const profile = "wan"

// start starts three nodes with the defaults of `ha-dispatcher dev`, unless opts are from
// byTheDocuments, and the embedded Mesos, or the one in opts. At the end of the test, it stops
// them, and fails the test if the nodes' logs report a data race or a panic, or if anything
// is still running.
func start(t *testing.T, opts devcluster.Options) *cluster {
	t.Helper()
	if opts.Binary == "" {
		opts.Binary = binary(t)
	}
	if opts.DataDir == "" {
		opts.DataDir = shortDir(t)
	}
	if opts.Resources == "" {
		opts.Resources = agentResources
	}
	if opts.CA == "" {
		opts.Conf = append([]string{"spark.mesos.dispatcher.driverMaster=spark+mesos://"}, opts.Conf...)
		opts.NodeArgs = append([]string{"--profile", profile}, opts.NodeArgs...)
	}
	if i := slices.Index(opts.NodeArgs, "--auth-tokens"); i >= 0 {
		opts.TokenFile = opts.NodeArgs[i+1]
	}
	// A killed process that has found a race can still log it, but not exit
	// with this code.
	opts.Env = append(opts.Env, "GORACE=exitcode=66 "+os.Getenv("GORACE"))
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	c, err := devcluster.Start(ctx, opts)
	if err != nil {
		t.Fatal("start the cluster:", err)
	}
	t.Cleanup(func() {
		c.Close()
		nothingLeft(t, opts.DataDir)
		checkLogs(t, filepath.Join(opts.DataDir, "log"))
	})
	return &cluster{Cluster: c, dir: opts.DataDir, ca: opts.CA}
}

// shortDir returns a temporary directory that is kept if the test fails.
func shortDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "e2e-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log("files are kept in", dir)
			return
		}
		os.RemoveAll(dir)
	})
	return dir
}

var alarming = regexp.MustCompile(`WARNING: DATA RACE|(?m:^panic: )|(?m:^fatal error: )|%!\w?\(`)

func checkLogs(t *testing.T, dir string) {
	t.Helper()
	logs, err := filepath.Glob(filepath.Join(dir, "*.log"))
	if err != nil {
		t.Errorf("the logs in %s: got the error %v, want none", dir, err)
	} else if len(logs) == 0 {
		t.Errorf("the logs in %s: got none, want some", dir)
	}
	for _, path := range logs {
		raw, err := os.ReadFile(path)
		if err != nil {
			t.Error(err)
			continue
		}
		if at := alarming.FindIndex(raw); at != nil {
			t.Errorf("%s reports a data race, a crash or a bad format verb:\n%s", path, raw[at[0]:min(len(raw), at[0]+6000)])
		}
	}
}

// onEachMesos runs a test with the embedded Mesos and with a real one.
func onEachMesos(t *testing.T, test func(t *testing.T, opts devcluster.Options)) {
	t.Run("embedded", func(t *testing.T) { test(t, devcluster.Options{}) })
	t.Run("real", func(t *testing.T) { test(t, requireRealMesos(t)) })
}

func requireRealMesos(t *testing.T) devcluster.Options {
	t.Helper()
	m := realmesos.Require(t, realmesos.Options{Agents: 2, Resources: agentResources})
	return devcluster.Options{MesosURL: m.URL()}
}

func (c *cluster) rest(i int) string { return c.Info().Nodes[i].REST }

// up returns a running node.
func (c *cluster) up() string {
	for i := range c.nodes() {
		if c.Running(i) {
			return c.rest(i)
		}
	}
	return c.rest(0)
}

func (c *cluster) nodes() int { return len(c.Info().Nodes) }

// ready waits until the cluster is ready, and returns its leader.
func (c *cluster) ready(t *testing.T) int {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	leader, err := c.WaitReady(ctx)
	if err != nil {
		t.Fatal(err)
	}
	return leader
}

func (c *cluster) restart(t *testing.T, i int) {
	t.Helper()
	if err := c.StartNode(i); err != nil {
		t.Fatal(err)
	}
}

// serving waits until node i has started, which "cluster join" requires. The node need not have a leader.
func (c *cluster) serving(t *testing.T, i int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	assert.NoError(t, c.WaitServing(ctx, i))
}

func address(url string) string { return strings.TrimPrefix(url, "http://") }

// tokens is the file with the token of docs/installation.md.
func (c *cluster) tokens() string { return filepath.Join(c.dir, "certs", "tokens") }

// log returns the log of node i.
func (c *cluster) log(t *testing.T, i int) string {
	t.Helper()
	raw, err := os.ReadFile(c.LogFile(c.Info().Nodes[i].ID))
	if err != nil {
		t.Fatal(err)
	}
	return string(raw)
}

// clockEnv names the file with the number of seconds by which a process' clock is
// ahead.
const clockEnv = "E2E_CLOCK"

// clockReader is added to the program by buildWithClock.
const clockReader = `package main

import (
	"fmt"
	"os"
	"time"
)

func init() {
	go func() {
		for ; ; time.Sleep(10 * time.Millisecond) {
			var seconds int64
			raw, _ := os.ReadFile(os.Getenv("` + clockEnv + `"))
			_, _ = fmt.Sscan(string(raw), &seconds)
			time.Ahead.Store(seconds)
		}
	}()
}
`

// buildWithClock builds the program with an adjustable time.Now, because tests
// must not set the clock of this machine. As with a real clock, measured durations
// stay correct.
var buildWithClock = sync.OnceValues(func() (string, error) {
	paths, err := exec.Command("go", "list", "-f", "{{.Dir}}", "time", "github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher").Output()
	if err != nil {
		return "", err
	}
	var timeDir, mainDir string
	if _, err := fmt.Sscan(string(paths), &timeDir, &mainDir); err != nil {
		return "", err
	}
	source, err := os.ReadFile(filepath.Join(timeDir, "time.go"))
	if err != nil {
		return "", err
	}
	text := string(source)
	for _, edit := range [][2]string{
		{"\t\"math/bits\"\n", "\t\"math/bits\"\n\t\"sync/atomic\"\n"},
		{"\nfunc Now() Time {\n\tsec, nsec, mono := runtimeNow()\n", "\nfunc Now() Time {\n\tsec, nsec, mono := runtimeNow()\n\tsec += Ahead.Load()\n"},
	} {
		if strings.Count(text, edit[0]) != 1 {
			return "", fmt.Errorf("package time of this Go has changed: its time.go lacks %q", edit[0])
		}
		text = strings.Replace(text, edit[0], edit[1], 1)
	}
	// Always use the same directory, because go build caches overlays by their
	// path.
	dir, err := fixture.CacheDir("clock")
	if err != nil {
		return "", err
	}
	replace := map[string]string{}
	for path, content := range map[string]string{
		filepath.Join(timeDir, "time.go"):         text + "\nvar Ahead atomic.Int64\n",
		filepath.Join(mainDir, "clock_reader.go"): clockReader,
	} {
		replace[path] = filepath.Join(dir, filepath.Base(path))
		if err := os.WriteFile(replace[path], []byte(content), 0o600); err != nil {
			return "", err
		}
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "overlay.json")
	if err := os.WriteFile(path, overlay, 0o600); err != nil {
		return "", err
	}
	return build("with-clock/ha-dispatcher", "-overlay", path)
})

// startDev starts `ha-dispatcher dev`.
func startDev(t *testing.T) (cmd *exec.Cmd, info devcluster.Info, dir string) {
	t.Helper()
	dir = shortDir(t)
	cmd = exec.Command(binary(t), "dev", "--port", "0", "--webui-port", "0", "--data-dir", dir, "--resources", agentResources)
	cmd.SysProcAttr = testutil.EndWithParent(&syscall.SysProcAttr{}, syscall.SIGTERM)
	cmd.Stderr = new(testutil.LogBuffer)
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
		if t.Failed() {
			t.Logf("dev has written:\n%s", cmd.Stderr)
		}
	})
	lines := bufio.NewScanner(out)
	for lines.Scan() {
		if lines.Text() != "ready" {
			continue
		}
		raw, err := os.ReadFile(filepath.Join(dir, "dev.json"))
		if err != nil {
			t.Fatal(err)
		}
		if err := json.Unmarshal(raw, &info); err != nil {
			t.Fatal(err)
		}
		return cmd, info, dir
	}
	t.Fatal("dev ended before it was ready")
	return nil, info, ""
}

var buildRelease = sync.OnceValues(func() (string, error) {
	dir := filepath.Join(binaryDir(), "release")
	built, err := released.Build(dir, released.Last.Commit, "./cmd/ha-dispatcher")
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "ha-dispatcher") // the name by which the manual's commands call it
	return path, os.Rename(built, path)
})

// releasedBinary returns the program of the last release.
func releasedBinary(t *testing.T) string {
	t.Helper()
	return fixture.Require(t, buildRelease)
}
