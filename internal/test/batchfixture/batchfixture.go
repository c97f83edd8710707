// Package batchfixture runs examples/library/batch, or a program with its flags and routes, as three processes.
package batchfixture

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// Example is the directory of the batch runner.
const Example = "examples/library/batch"

// Build builds the program in a directory of the repository, and returns its path; see fixture.Require.
func Build(t fixture.TB, dir string) string {
	t.Helper()
	return fixture.Require(t, func() (string, error) {
		root, err := fixture.ModuleRoot(t.Context())
		if err != nil {
			return "", err
		}
		path := filepath.Join(t.TempDir(), filepath.Base(dir))
		cmd := fixture.Command(t.Context(), "go", "build", "-ldflags=-s -w", "-o", path, "./"+dir)
		cmd.Dir = root
		cmd.Env = append(os.Environ(), "GOWORK="+filepath.Join(root, "tools", "examples.work"))
		if out, err := cmd.CombinedOutput(); err != nil {
			return "", fmt.Errorf("%w\n%s", err, out)
		}
		return path, nil
	})
}

// Peers reserves ports for the three members of a log, and returns them in the format of -peers.
func Peers(t fixture.TB) string {
	return fmt.Sprintf("n0=%s,n1=%s,n2=%s", netutil.ReserveAddr(t), netutil.ReserveAddr(t), netutil.ReserveAddr(t))
}

// Cluster is a cluster of three processes, numbered from 0. They are killed when the test ends.
type Cluster struct {
	t       fixture.TB
	dir     string
	program string
	args    []string
	addrs   [3]string
	nodes   [3]*exec.Cmd // nil while killed
}

// Start starts the nodes, and waits until they serve clients.
func Start(t fixture.TB, program, master string, args ...string) *Cluster {
	t.Helper()
	c := &Cluster{
		t: t, dir: t.TempDir(), program: program, args: append([]string{"-master", master, "-peers", Peers(t)}, args...),
	}
	for i := range c.addrs {
		c.addrs[i] = netutil.ReserveAddr(t)
	}
	t.Cleanup(func() {
		for i := range c.nodes {
			if c.Kill(i); t.Failed() {
				log := c.log(i)
				t.Logf("the log of node %d ends with:\n%s", i, log[max(0, len(log)-4000):])
			}
		}
	})
	c.Restart()
	return c
}

// Restart starts the nodes that have been killed, and waits until all serve clients.
func (c *Cluster) Restart() {
	c.t.Helper()
	for i, addr := range c.addrs {
		if c.nodes[i] != nil {
			continue
		}
		log, err := os.Create(c.logPath(i))
		assert.NoError(c.t, err)
		cmd := fixture.Command(c.t.Context(), c.program, slices.Concat(c.args, []string{"-id", fmt.Sprint("n", i), "-listen", addr})...)
		cmd.Dir, cmd.Stderr = c.dir, log
		testutil.EndWithParent(cmd.SysProcAttr, syscall.SIGKILL)
		assert.NoError(c.t, cmd.Start())
		c.nodes[i] = cmd
		assert.NoError(c.t, log.Close())
	}
	for i := range c.nodes {
		c.Jobs(i)
	}
}

// Kill kills nodes with SIGKILL, all at once.
func (c *Cluster) Kill(nodes ...int) {
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(i int) bool { return c.nodes[i] == nil })
	for _, i := range nodes {
		_ = c.nodes[i].Process.Kill() // it may have ended with the test's context
	}
	for _, i := range nodes {
		_ = c.nodes[i].Wait() // the error only reports the kill
		c.nodes[i] = nil
	}
}

// PIDs returns the process IDs of the nodes, which must all be running.
func (c *Cluster) PIDs() (all []int) {
	for _, n := range c.nodes {
		all = append(all, n.Process.Pid)
	}
	return all
}

// leadingLine matches the log line of a node that has become the leader, and captures the term.
var leadingLine = regexp.MustCompile(`raftstore: leading .*term=(\d+)`)

// Leader returns the node that has won the latest election, according to what the nodes have logged.
func (c *Cluster) Leader() (leader int) {
	c.t.Helper()
	latestTerm := 0
	for i := range c.nodes {
		for _, match := range leadingLine.FindAllStringSubmatch(c.log(i), -1) {
			if term, _ := strconv.Atoi(match[1]); term > latestTerm {
				leader, latestTerm = i, term
			}
		}
	}
	if latestTerm == 0 {
		c.t.Fatalf("no node has logged %q", leadingLine)
	}
	return leader
}

// Job is what the runner knows about a script.
type Job struct {
	Output, Message string
	State           mesosutil.SparkTaskState
	Failures        int
}

// Add submits scripts, by job name, to node 0.
func (c *Cluster) Add(scripts map[string]string) {
	c.t.Helper()
	body, err := json.Marshal(scripts)
	assert.NoError(c.t, err)
	c.request(0, http.MethodPut, body)
}

// Jobs returns all jobs, as a node reports them.
func (c *Cluster) Jobs(node int) (jobs map[string]Job) {
	c.t.Helper()
	assert.NoError(c.t, json.Unmarshal(c.request(node, http.MethodGet, nil), &jobs))
	return jobs
}

// Unfinished describes one of the jobs that have not finished. It returns "" if there is none.
func Unfinished(jobs map[string]Job) string {
	for name, j := range jobs {
		if j.State != mesosutil.TaskFinished {
			return fmt.Sprintf("job %s is %+v", name, j)
		}
	}
	return ""
}

// request sends a request to a node's /jobs route and returns the response body. It retries until the status is 200,
// because the node may be starting or have no leader.
func (c *Cluster) request(node int, method string, body []byte) (response []byte) {
	c.t.Helper()
	client := http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true}}
	testutil.WaitUntil(c.t, fmt.Sprint("an answer from node ", node), func() bool {
		if !testutil.IsAlive(c.nodes[node].Process.Pid) {
			c.t.Fatalf("node %d has exited", node)
		}
		req, err := http.NewRequestWithContext(c.t.Context(), method, "http://"+c.addrs[node]+"/jobs", bytes.NewReader(body))
		assert.NoError(c.t, err)
		resp, err := client.Do(req)
		if err != nil {
			return false
		}
		defer resp.Body.Close()
		response, err = io.ReadAll(resp.Body)
		return err == nil && resp.StatusCode == http.StatusOK
	})
	return response
}

func (c *Cluster) logPath(node int) string { return filepath.Join(c.dir, fmt.Sprint(node, ".log")) }

func (c *Cluster) log(node int) string {
	text, _ := os.ReadFile(c.logPath(node)) // it may not have started
	return strings.TrimSpace(string(text))
}
