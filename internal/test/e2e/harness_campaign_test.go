package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

// campaign is a cluster with selectable faults: three nodes on their own hosts, and
// two spare hosts for new nodes.
type campaign struct {
	*story
	t           *testing.T
	net         *fixture.NamespaceNetwork
	mesos       *localmesos.Mesos
	program     string
	observer    *user
	began       time.Time
	api         *client.Client
	session     *session
	longDriver  string
	spent       *fsmpb.Cost      // by costlyApp
	usage       api.UsageAmounts // the latest total
	lastRelease string           // its program, if the cluster is held
	moves       atomic.Int64     // odd while the cluster is being moved

	mu       sync.Mutex    // guards the fields below
	uploads  []*submission // those that were acknowledged
	machines []machine
	problem  error // the first violation
}

// machine is the supervisor's state for one host. Like systemd, it restarts a node
// that has ended.
type machine struct {
	member  bool  // a node should run here
	held    int   // number of faults that keep it down
	damaged bool  // its files were modified
	logged  int64 // offset of the last start in the log
}

// setup describes the cluster of a campaign.
type setup struct {
	readme    bool          // installed by the manual, with TLS and tokens
	held      bool          // at the command set of the last release
	syncDelay time.Duration // by how much each sync takes longer
}

// newCampaign starts a cluster that waits for an import.
func newCampaign(t *testing.T, seed uint64, with setup) *campaign {
	t.Helper()
	fixture.RequireStrace(t)
	const nodes, reserve = 3, 2
	net := fixture.RequireNamespaceNetwork(t, nodes+reserve)
	program, err := buildWithClock()
	if err != nil {
		t.Fatal(err)
	}
	dir := shortDir(t)
	spark := installSpark(t, dir)
	here := localmesos.AgentOptions{Hostname: net.Gateway()} // where nodes reach the shuffle service
	var agentsCA string
	if with.readme {
		agentsCA = filepath.Join(dir, "certs", "ca.pem")
	}
	mesos := localmesos.ForTest(t, localmesos.Options{
		Resources: agentResources, WorkDir: dir + "/mesos", AgentOptions: []localmesos.AgentOptions{here, here},
		FetchCAFile: agentsCA,
	})
	forward, err := fixture.Forward(net.Second(), address(mesos.URL()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(forward.Close)
	c := &campaign{t: t, net: net, mesos: mesos, program: program, began: time.Now(), machines: make([]machine, nodes+reserve)}
	opts := devcluster.Options{
		Binary: program, DataDir: dir, MesosURL: "http://" + forward.Addr(), Nodes: nodes, SpareNodes: reserve,
		Place: func(k int) (string, []string) {
			return net.Addr(k), slices.Concat(net.Command(k), []string{"env", clockEnv + "=" + c.clock(dir, k)}, fixture.SlowSyncs(with.syncDelay))
		},
		PropertiesFile: propertiesIn(dir), AwaitMigration: true,
	}
	assert.NoError(t, writeProperties(dir, with.held))
	if with.held {
		c.lastRelease = releasedBinary(t)
	}
	if with.readme {
		opts = byTheDocuments(t, opts, net.Prefix())
	} else {
		opts.NodeArgs = openToAll() // unlike dev's, its hosts have a network
	}
	cl := start(t, opts)
	c.api = cl.client(t)
	c.observer = cl.user(t)
	c.observer.http.Timeout = 5 * time.Second // the node may be cut off
	t.Cleanup(func() {
		if t.Failed() {
			mesos.Close() // including running drivers
		}
	})
	c.story = &story{cluster: cl, journal: newJournal(dir), think: 60 * time.Millisecond, seed: seed, spark: spark, history: newHistory()}
	for i := range nodes {
		c.machines[i].member = true
	}
	ctx, stop := context.WithCancel(context.Background())
	var supervisor sync.WaitGroup
	supervisor.Go(func() { c.supervise(ctx) })
	t.Cleanup(func() {
		stop()
		supervisor.Wait()
	})
	return c
}

// supervise starts the nodes that should be running but are not.
func (c *campaign) supervise(ctx context.Context) {
	for ; ctx.Err() == nil; pause(ctx, 50*time.Millisecond) {
		c.mu.Lock()
		for i := range c.machines {
			if m := &c.machines[i]; m.member && m.held == 0 && !c.cluster.Running(i) {
				c.startAgain(ctx, i, m)
			}
		}
		c.mu.Unlock()
	}
}

func (c *campaign) startAgain(ctx context.Context, i int, m *machine) {
	file := c.cluster.LogFile(c.id(i))
	log, err := os.ReadFile(file)
	if err != nil {
		log = nil // the node has never run
	}
	if last := string(log[m.logged:]); strings.Contains(last, "cluster repair") {
		if !m.damaged {
			c.blame(fmt.Errorf("%s asks for a repair, but its files were not damaged:\n%s", c.id(i), last[max(0, len(last)-2000):]))
		}
		m.damaged = false
		out, err := c.operator(ctx, fmt.Sprintf("ha-dispatcher cluster repair --offline %s --node-id %s", c.data(i), c.id(i)))
		c.record("%s: repaired: %v %s", c.id(i), err, strings.TrimSpace(out))
	}
	m.logged = int64(len(log))
	c.record("%s: starts", c.id(i))
	if err := c.cluster.StartNode(i); err != nil {
		c.blame(err)
	}
}

// hold ends the node on a host with a signal, and keeps it down until release.
func (c *campaign) hold(i int, sig syscall.Signal) {
	c.mu.Lock()
	c.machines[i].held++
	running := c.cluster.Running(i)
	c.mu.Unlock()
	if running {
		_ = c.cluster.Signal(i, sig, true) // fails if it has ended meanwhile
	}
}

func (c *campaign) release(i int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.machines[i].held--
}

func (c *campaign) setMember(i int, member bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.machines[i].member = member
}

// use sets the program that a node runs from its next start.
func (c *campaign) use(i int, program string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cluster.SetBinary(i, program)
}

// join starts a node on a spare host, and adds it.
func (c *campaign) join(ctx context.Context, i int) error {
	c.setMember(i, true)
	return c.persist(ctx, "ha-dispatcher cluster join "+c.id(i)+" "+c.cluster.Info().Nodes[i].Raft)
}

// leave removes a node, and makes its host a spare one.
func (c *campaign) leave(ctx context.Context, i int) error {
	if err := c.persist(ctx, "ha-dispatcher cluster remove "+c.id(i)); err != nil {
		return err
	}
	c.setMember(i, false)
	c.hold(i, syscall.SIGTERM)
	defer c.release(i)
	return c.wipe(i)
}

func (c *campaign) id(i int) string { return fmt.Sprintf("n%d", i+1) }

func (c *campaign) data(i int) string { return filepath.Join(c.cluster.dir, c.id(i)) }

func (c *campaign) clock(dir string, i int) string { return filepath.Join(dir, "clock-"+c.id(i)) }

// wipe deletes the data of a host whose node is down.
func (c *campaign) wipe(i int) error { return os.RemoveAll(c.data(i)) }

// choose returns the leader, or a follower by its number. If no leader is known, it
// returns any member.
func (c *campaign) choose(ctx context.Context, which int) int {
	members := c.members()
	leader := c.leader(ctx, members)
	if which == 0 && leader >= 0 {
		return leader
	}
	for _, m := range members {
		if m != leader {
			if which--; which <= 0 {
				return m
			}
		}
	}
	return members[0]
}

func (c *campaign) members() (list []int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, m := range c.machines {
		if m.member {
			list = append(list, i)
		}
	}
	return list
}

// leader returns the node that claims to be the leader, or -1.
func (c *campaign) leader(ctx context.Context, members []int) int {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	found := make(chan int, len(members))
	for _, m := range members {
		go func() {
			var cl api.Cluster
			if err := c.observer.get(ctx, c.cluster.rest(m)+"/v1/cluster", &cl); err != nil || cl.Leader != c.id(m) {
				m = -1
			}
			found <- m
		}()
	}
	leader := -1
	for range members {
		leader = max(leader, <-found)
	}
	return leader
}

// operator runs a command with a time limit suitable for a broken cluster.
func (c *campaign) operator(ctx context.Context, command string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	return c.cluster.operate(ctx, c.program, command)
}

// persist repeats a command until it succeeds, like a patient operator.
func (c *campaign) persist(ctx context.Context, command string) error {
	return c.persistently(ctx, command, func(time.Duration, error) {})
}

// persistently is persist, but also reports each attempt and when it began in the
// history.
func (c *campaign) persistently(ctx context.Context, command string, tried func(began time.Duration, err error)) error {
	for first := time.Now(); ; pause(ctx, 200*time.Millisecond) {
		began := c.history.now()
		out, err := c.operator(ctx, command)
		tried(began, err)
		if err == nil {
			c.note("%s", command)
			return nil
		}
		if time.Since(first) > waitTimeout || ctx.Err() != nil {
			return fmt.Errorf("%s: %w: %s", command, err, out)
		}
	}
}

// note adds a line to the timeline.
func (c *campaign) note(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.record(format, args...)
}

func (c *campaign) record(format string, args ...any) {
	c.t.Logf("%6.1fs "+format, append([]any{time.Since(c.began).Seconds()}, args...)...)
}

func (c *campaign) blame(err error) { c.problem = errors.Join(c.problem, err) }

func (c *campaign) complaint() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.problem
}
