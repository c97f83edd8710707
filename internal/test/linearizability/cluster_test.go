package linearizability_test

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

const (
	clusterSize = 5
	// patience limits a request that must succeed. It is reached only if something is wrong.
	patience = 4 * time.Minute
)

// cluster runs each node as a process in a network namespace of its own. Only the test's goroutine uses it.
type cluster struct {
	t       *testing.T
	network *fixture.NamespaceNetwork
	nodes   []*node
	dataDir string
	logDir  string
	http    *http.Client
}

type node struct {
	id      string
	host    int    // in the network
	addr    string // without a port
	process *exec.Cmd
	exited  chan struct{} // closed once process has a ProcessState
}

func (n *node) String() string { return n.id }

func (n *node) httpAddr() string { return n.addr + ":8301" }

func (n *node) url() string { return "http://" + n.httpAddr() }

func (n *node) listens() bool {
	conn, err := net.Dial("tcp", n.httpAddr())
	if err == nil {
		conn.Close()
	}
	return err == nil
}

func (n *node) hasExited() bool {
	select {
	case <-n.exited:
		return true
	default:
		return false
	}
}

// startCluster starts the nodes, and kills them at the end of the test. They write their logs to logDir.
func startCluster(t *testing.T, network *fixture.NamespaceNetwork, logDir string) *cluster {
	c := &cluster{
		t: t, network: network, dataDir: t.TempDir(), logDir: logDir,
		http: &http.Client{Timeout: patience, Transport: &http.Transport{DisableKeepAlives: true}},
	}
	for host := range clusterSize {
		c.nodes = append(c.nodes, &node{id: fmt.Sprint("n", host+1), host: host, addr: network.Addr(host)})
	}
	t.Cleanup(func() {
		for _, n := range c.nodes {
			if n.process != nil {
				_ = n.process.Process.Kill() // it may have exited
				<-n.exited
			}
		}
	})
	c.start(c.nodes...)
	return c
}

// start starts nodes, and does not wait for them.
func (c *cluster) start(nodes ...*node) {
	var peers []string
	for _, n := range c.nodes {
		peers = append(peers, n.id+"="+n.addr+":7301")
	}
	for _, n := range nodes {
		log, err := os.OpenFile(filepath.Join(c.logDir, n.id+".log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
		assert.NoError(c.t, err)
		words := append(c.network.Command(n.host), assert.Must(os.Executable()), serveCommand, "-insecure", "-node-id", n.id,
			"-data-dir", filepath.Join(c.dataDir, n.id), "-peers", strings.Join(peers, ","), "-http-addr", n.httpAddr())
		process := exec.Command(words[0], words[1:]...)
		process.Stdout, process.Stderr = log, log
		process.SysProcAttr = testutil.EndWithParent(&syscall.SysProcAttr{}, syscall.SIGKILL)
		assert.NoError(c.t, process.Start())
		exited := make(chan struct{})
		go func() {
			defer close(exited)
			defer log.Close()
			_ = process.Wait() // ProcessState has the result
		}()
		n.process, n.exited = process, exited
	}
}

// await waits for a condition. It fails the test at once if a node has exited by itself.
func (c *cluster) await(what string, ok func() bool) {
	c.t.Helper()
	testutil.WaitUntil(c.t, what, func() bool {
		for _, n := range c.nodes {
			if n.process != nil && n.hasExited() {
				c.t.Fatalf("%s has exited by itself (%v); see its log", n, n.process.ProcessState)
			}
		}
		return ok()
	})
}

// stop sends a signal to nodes, and waits until they have exited.
func (c *cluster) stop(signal syscall.Signal, nodes ...*node) {
	for _, n := range nodes {
		assert.NoError(c.t, n.process.Process.Signal(signal))
	}
	for _, n := range nodes {
		testutil.WaitUntil(c.t, n.id+" to exit", n.hasExited)
		n.process = nil
	}
}

// freeze suspends a node's process until resume is called.
func (c *cluster) freeze(n *node) (resume func()) {
	process := n.process.Process
	assert.NoError(c.t, process.Signal(syscall.SIGSTOP))
	c.await(n.id+" to be frozen", func() bool { return testutil.IsStopped(process.Pid) })
	return func() { assert.NoError(c.t, process.Signal(syscall.SIGCONT)) }
}

// isolate drops all packets between a minority and the other nodes until reconnect is called. Clients still reach all nodes.
func (c *cluster) isolate(minority ...*node) (reconnect func()) {
	eachLink := func(change func(host int, addr string) error) {
		for _, inside := range minority {
			for _, outside := range c.except(minority...) {
				assert.NoError(c.t, change(inside.host, outside.addr))
				assert.NoError(c.t, change(outside.host, inside.addr))
			}
		}
	}
	eachLink(c.network.DropPackets)
	return func() { eachLink(c.network.Deliver) }
}

// except returns all nodes but the given ones.
func (c *cluster) except(nodes ...*node) []*node {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return slices.Contains(nodes, n) })
}

// control calls one of controlRoutes on a node that is serving.
func (c *cluster) control(n *node, path string) (s status) {
	c.t.Helper()
	response, err := c.http.Post(n.url()+"/control/"+path, "", nil)
	assert.NoError(c.t, err)
	defer response.Body.Close()
	assert.NoError(c.t, json.NewDecoder(response.Body).Decode(&s))
	return s
}

// leaderAmong returns a node that leads in a term later than the given one, and its term. The node is nil if there is none.
func (c *cluster) leaderAmong(nodes []*node, after uint64) (leader *node, term uint64) {
	term = after
	for _, n := range nodes {
		if s := c.control(n, "status"); s.Leads && s.Term > term {
			leader, term = n, s.Term
		}
	}
	return leader, term
}
