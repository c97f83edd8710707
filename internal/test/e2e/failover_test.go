package e2e_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/backend/sparkplugin"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
)

// The leader is killed three times in a row while four clients submit, and
// restarted each time: first in dev, then installed as documented. Everything acknowledged is there, and has run exactly as
// often as it reports.
func TestNoSubmissionIsLostWhenTheLeaderIsKilledOnEachMesos(t *testing.T) {
	onEachMesos(t, func(t *testing.T, opts devcluster.Options) {
		opts.DataDir = shortDir(t)
		s := &story{journal: newJournal(opts.DataDir), think: 60 * time.Millisecond, spark: installSpark(t, opts.DataDir)}
		if opts.MesosURL != "" { // as users who have one
			opts.Conf = append(opts.Conf, "spark.home="+s.spark)
			opts = byTheDocuments(t, opts, "127.0.0.0/8")
			s.think *= 3 // its executors are Python programs, which are slow
		}
		s.cluster = start(t, opts)
		whileClientsSubmit(t, s, []int{0, 1, 2}, func(ctx context.Context) {
			for n := range kills {
				s.killLeader(t, n)
			}
		})
		s.check(t)
	})
}

// killLeader kills the leader, waits until another node acknowledges a
// submission, and restarts the killed node.
func (s *story) killLeader(t *testing.T, n int) {
	t.Helper()
	leader := s.cluster.ready(t)
	pause(t.Context(), 300*time.Millisecond) // let the clients continue for a while
	if err := s.cluster.Signal(leader, syscall.SIGKILL, false); err != nil {
		t.Fatal(err)
	}
	s.nextAcceptance(t, fmt.Sprintf("after-kill-%d", n), (leader+1)%s.cluster.nodes())
	eventually(t, "the killed process to end", func() string {
		if s.cluster.Running(leader) {
			return "it runs"
		}
		return ""
	})
	s.cluster.restart(t, leader)
}

// A leader that is told to stop hands over first: clients of the other nodes
// notice a delay, but no failure. An unplanned election could cost them a
// response, so this test uses timers that are suitable for a busy machine.
func TestPlannedHandoverFailsNoRequest(t *testing.T) {
	c := start(t, devcluster.Options{})
	s := &story{cluster: c, journal: newJournal(c.dir), think: 60 * time.Millisecond}
	leader := c.ready(t)
	others := []int{(leader + 1) % 3, (leader + 2) % 3}
	whileClientsSubmit(t, s, others, func(ctx context.Context) {
		pause(ctx, 300*time.Millisecond)
		if err := c.Signal(leader, syscall.SIGTERM, false); err != nil {
			t.Fatal(err)
		}
		s.submitUntil(t, others[0], func() bool { return !c.Running(leader) })
	})
	for _, sub := range s.subs {
		if sub.outcome != acknowledged {
			t.Errorf("outcome of submission %s = %s (%v), want it acknowledged", sub.name, sub.outcome, sub.err)
		}
	}
	c.restart(t, leader)
	c.ready(t)
	s.check(t)
}

// submitUntil submits one driver after another.
func (s *story) submitUntil(t *testing.T, node int, done func() bool) {
	t.Helper()
	u := s.cluster.user(t)
	for n, rest := 0, 20; rest > 0; n++ {
		if done() {
			rest-- // a few more after done
		}
		sub := &submission{command: s.journal.runs(fmt.Sprintf("hand-over-%d", n), "0"), kind: runs}
		sub.id, sub.outcome, sub.err = u.submit(t.Context(), s.cluster.rest(node), sub.command, "")
		s.add(sub)
		pause(t.Context(), 5*time.Millisecond)
	}
}

// A firewall on the leader's host drops connections in one direction, and stays. Submissions through
// the other nodes are accepted nevertheless, and their drivers run.
func TestRealLeaderBehindAFirewallIsReplaced(t *testing.T) {
	net := fixture.RequireNamespaceNetwork(t, 3)
	dir := shortDir(t)
	spark := installSpark(t, dir)
	mesos := localmesos.ForTest(t, localmesos.Options{Agents: 2, Resources: agentResources, WorkDir: dir + "/mesos"})
	forward, err := fixture.Forward(net.Gateway(), address(mesos.URL()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(forward.Close)
	c := start(t, byTheDocuments(t, devcluster.Options{
		DataDir: dir, MesosURL: "http://" + forward.Addr(),
		Place: func(k int) (string, []string) { return net.Addr(k), net.Command(k) },
	}, net.Prefix()))
	s := &story{cluster: c, journal: newJournal(dir), spark: spark}
	for _, which := range []fixture.Connections{fixture.Incoming, fixture.Outgoing} {
		leader := c.ready(t)
		unblock, err := net.Block(leader, which)
		if err != nil {
			t.Fatal(err)
		}
		for k := range 2 {
			s.nextAcceptance(t, string(which[:2])+string(rune('a'+k)), (leader+1+k)%3)
		}
		if err := unblock(); err != nil {
			t.Fatal(err)
		}
	}
	c.ready(t)
	s.check(t)
}

// pluginRig runs drivers whose Spark only keeps a copy of the plug-in that it is given. Their agents
// cannot finish fetching the application before release is called.
type pluginRig struct {
	*cluster
	client   *client.Client
	home     string
	app      string
	fetching chan struct{}
	release  func()
}

func startPluginRig(t *testing.T, opts devcluster.Options) *pluginRig {
	r := &pluginRig{home: t.TempDir(), fetching: make(chan struct{}, 1000)}
	for name, content := range map[string]string{
		"bin/spark-submit":  "#!/bin/sh\nname=$2\nwhile [ \"$1\" != --jars ]; do shift; done\ncat \"$2\" >> " + r.home + "/$name.jar\n",
		"conf/spark-env.sh": "JAVA_HOME=" + sparkfixture.Require(t).JavaHome() + "\n",
	} {
		assert.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(r.home, name)), 0o755))
		assert.NoError(t, os.WriteFile(filepath.Join(r.home, name), []byte(content), 0o755))
	}
	open := make(chan struct{})
	r.release = sync.OnceFunc(func() { close(open) })
	files := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, req *http.Request) {
		r.fetching <- struct{}{}
		select {
		case <-open:
		case <-req.Context().Done():
		}
	}))
	t.Cleanup(files.Close)
	t.Cleanup(r.release)
	r.app = files.URL + "/app.jar"
	opts.Conf = []string{"spark.home=" + r.home}
	r.cluster = start(t, opts)
	r.ready(t)
	var err error
	r.client, err = client.New(client.Config{Servers: []string{r.rest(0), r.rest(1), r.rest(2)}})
	assert.NoError(t, err)
	t.Cleanup(r.client.Close)
	return r
}

// launch submits a driver, and waits until its agent fetches the application.
func (r *pluginRig) launch(t *testing.T, name string, args ...string) string {
	t.Helper()
	before := len(r.fetching)
	d, err := r.client.Submit(t.Context(), api.CreateRequest{AppResource: r.app, MainClass: "Main", AppArgs: args, SparkProperties: map[string]string{
		"spark.app.name": name, "spark.driver.memory": "64m", "spark.driver.cores": "0.5",
	}}, "")
	assert.NoError(t, err)
	eventually(t, "the agent of "+name, func() string {
		if len(r.fetching) == before {
			return "it fetches nothing"
		}
		return ""
	})
	return d.SubmissionID
}

// finished waits for a driver. It returns its attempts, and whether it has run exactly once with a
// downloaded plug-in. One that a task carries has fewer classes.
func (r *pluginRig) finished(t *testing.T, id string) (attempts []api.Attempt, downloaded bool) {
	t.Helper()
	u, name := newUser(t), ""
	eventually(t, id, func() string {
		d, err := u.driver(t.Context(), r.up(), id)
		switch {
		case err != nil:
			return err.Error()
		case d.State == "FINISHED":
			attempts, name = d.Attempts, d.Name
			return ""
		case d.State == "FAILED" || d.State == "LOST":
			t.Fatalf("%s after %d attempts: %s", d.State, len(d.Attempts), strings.TrimSpace(d.Reason))
		}
		return d.State
	})
	jar, err := os.ReadFile(filepath.Join(r.home, name+".jar"))
	if !bytes.HasPrefix(jar, []byte("PK")) {
		t.Fatalf("%s has got no jar: %v", name, err)
	}
	return attempts, bytes.Equal(jar, sparkplugin.Jar)
}

// The leader is killed while agents still fetch the applications of drivers that it has launched.
func TestDriversStartWithoutTheirLeaderOnEachMesos(t *testing.T) {
	t.Parallel()
	onEachMesos(t, func(t *testing.T, opts devcluster.Options) {
		r := startPluginRig(t, opts)
		var ids []string
		for i := range 10 {
			ids = append(ids, r.launch(t, fmt.Sprint("d", i), strings.Repeat("x", 100<<10)))
		}
		assert.NoError(t, r.Kill(r.ready(t)))
		r.release()
		for _, id := range ids {
			attempts, downloaded := r.finished(t, id)
			assert.Equal(t, id+": the number of attempts", len(attempts), 1)
			assert.Equal(t, id+": whether the file was downloaded", downloaded, true)
		}
	})
}

// All nodes are away for longer than the bootstrap waits. The driver is not supervised.
func TestADriverOutlastsAnOutageOnRealMesos(t *testing.T) {
	t.Parallel()
	r := startPluginRig(t, requireRealMesos(t))
	id := r.launch(t, "d")
	for i := range r.nodes() {
		assert.NoError(t, r.Kill(i))
	}
	r.release()
	for _, running := range []bool{true, false} {
		eventually(t, "the bootstrap", func() string {
			if found := len(processesOf(t, r.home)) > 0; found != running {
				return fmt.Sprint("running: ", found)
			}
			return ""
		})
	}
	for i := range r.nodes() {
		r.restart(t, i)
	}
	attempts, downloaded := r.finished(t, id)
	if len(attempts) != 2 {
		t.Fatalf("the attempts: got %+v, want 2", attempts)
	}
	assert.Equal(t, "whether the first attempt was dropped", attempts[0].Dropped, true)
	assert.Equal(t, "whether the file was downloaded", downloaded, true)
}

// The nodes of two releases may serve different plug-ins, and a driver must accept either.
func TestDriversStartDuringAnUpgradeFromARealRelease(t *testing.T) {
	t.Parallel()
	r := startPluginRig(t, devcluster.Options{Binary: releasedBinary(t)})
	upgrade := func(i int) {
		assert.NoError(t, r.Kill(i))
		r.SetBinary(i, binary(t))
		r.restart(t, i)
	}
	upgrade(0)
	upgrade(1)
	for r.ready(t) == 2 {
		assert.NoError(t, r.Kill(2))
		r.restart(t, 2)
	}
	during := r.launch(t, "during")
	assert.NoError(t, errors.Join(r.Kill(0), r.Kill(1)))
	r.release()
	want := releasedPlugin(t)
	eventually(t, "the driver to get the plug-in from the old node", func() string {
		jar, err := os.ReadFile(filepath.Join(r.home, "during.jar"))
		if err != nil || !bytes.Equal(jar, want) {
			return fmt.Sprintf("it has %d of %d bytes: %v", len(jar), len(want), err)
		}
		return ""
	})
	r.restart(t, 0)
	r.restart(t, 1)
	attempts, _ := r.finished(t, during)
	assert.Equal(t, "the number of attempts", len(attempts), 1)

	upgrade(2)
	r.ready(t)
	attempts, downloaded := r.finished(t, r.launch(t, "after"))
	assert.Equal(t, "the number of attempts after the upgrade", len(attempts), 1)
	assert.Equal(t, "whether today's plug-in was downloaded", downloaded, true)
}

// An operator drains an agent. Mesos reports its tasks as killed, though nobody wanted the
// drivers to end.
func TestSupervisedDriversLeaveADrainedAgentOnEachMesos(t *testing.T) {
	t.Parallel()
	onEachMesos(t, func(t *testing.T, opts devcluster.Options) {
		c := start(t, opts)
		c.ready(t)
		u, j := newUser(t), newJournal(c.dir)
		driver := j.runs("supervised", "3600")
		driver.props = map[string]string{"spark.driver.supervise": "true"}
		id, _, err := u.submit(t.Context(), c.rest(0), driver, "")
		if err != nil {
			t.Fatal(err)
		}
		drained := c.waitState(t, u, id, "RUNNING").Attempts[0].AgentID
		if err := realmesos.DrainAgent(t.Context(), c.Info().Mesos.URL, drained); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the driver to run elsewhere", func() string {
			d, err := u.driver(t.Context(), c.rest(0), id)
			switch {
			case err != nil:
				return err.Error()
			case d.State != "RUNNING" || len(d.Attempts) != 2 || d.Attempts[1].AgentID == drained:
				return d.State + " " + d.Reason
			}
			return ""
		})
		eventually(t, "the list of agents to say so", func() string {
			list, seen := c.shell(t, "ha-dispatcher agents -o wide", true), 0
			for line := range strings.Lines(list) {
				if onDrained := strings.Contains(line, drained); onDrained && strings.Contains(line, "DRAINED") || !onDrained && strings.Contains(line, "ACTIVE") && strings.Contains(line, id) {
					seen++
				}
			}
			if seen != 2 {
				return list
			}
			return ""
		})
		if err := u.kill(t.Context(), c, id); err != nil {
			t.Fatal(err)
		}
		c.in(t, u, id, "KILLED")
	})
}

// A backup is restored in which a driver waits that has been launched since. Its agent is the
// last to register with the restarted Mesos master.
func TestNoDriverFromABackupRunsTwiceOnARealMesos(t *testing.T) {
	t.Parallel()
	m := realmesos.Require(t, realmesos.Options{Separate: true, Agents: 2, Resources: agentResources})
	c := start(t, devcluster.Options{MesosURL: m.URL()})
	c.ready(t)
	u, j := newUser(t), newJournal(c.dir)
	submit := func(name, cores, state string) string {
		driver := j.runs(name, "3600")
		driver.props = map[string]string{"spark.driver.cores": cores}
		id, _, err := u.submit(t.Context(), c.rest(0), driver, "")
		if err != nil {
			t.Fatal(err)
		}
		c.in(t, u, id, state)
		return id
	}
	ended := []string{submit("large", "40", "RUNNING"), submit("large-too", "40", "RUNNING")}
	waiting := submit("waiting", "40", "QUEUED") // the agents have 64 cpus
	c.runbook(t, "Back up", 1)
	for _, id := range ended {
		if err := u.kill(t.Context(), c, id); err != nil {
			t.Fatal(err)
		}
		c.in(t, u, id, "KILLED")
	}
	agent := c.waitState(t, u, waiting, "RUNNING").Attempts[0].AgentID
	late := 0
	if found, _ := filepath.Glob(filepath.Join(m.WorkDir(), "agent-1", "agents", "*", "work", "slaves", agent)); len(found) > 0 {
		late = 1
	}

	m.KillMaster()
	if err := m.PauseAgent(late); err != nil {
		t.Fatal(err)
	}
	if err := m.RestartMaster(context.Background()); err != nil {
		t.Fatal(err)
	}
	c.onHost(t, 1, commands(t, "Restore a backup")[1])
	c.ready(t)
	c.shell(t, "ha-dispatcher cluster resume --yes", true)
	added := submit("new", "1", "RUNNING") // the drivers from the backup would have come first
	if d := c.waitState(t, u, waiting, "QUEUED"); d.Waiting == nil || !strings.Contains(d.Waiting.Reason, "may still run") {
		t.Errorf("the reason to wait: got %+v, want one that contains \"may still run\"", d.Waiting)
	}
	if err := m.ResumeAgent(late); err != nil {
		t.Fatal(err)
	}
	c.in(t, u, waiting, "RUNNING")
	for _, id := range []string{waiting, added} {
		if err := u.kill(t.Context(), c, id); err != nil {
			t.Fatal(err)
		}
		c.in(t, u, id, "KILLED")
	}
	for name, runs := range j.read(t) {
		if len(runs) != 1 {
			t.Errorf("%s ran %d times", name, len(runs))
		}
	}
}

// A framework without a principal gets one if it subscribes to a restarted master before its agents return.
// The agents then store the principal, so later restarts need no special order.
func TestDriversKeepRunningWhenARealMesosTurnsOnAuthentication(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		assert.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		return path
	}
	m := realmesos.Require(t, realmesos.Options{Separate: true, Resources: agentResources, Env: []string{
		"MESOS_AUTHENTICATE_HTTP_FRAMEWORKS=file://" + write("authenticate", "false"),
		"MESOS_HTTP_FRAMEWORK_AUTHENTICATORS=basic",
		"MESOS_CREDENTIALS=" + write("credentials", `{"credentials": [{"principal": "spark", "secret": "one"}]}`),
	}})
	c := start(t, devcluster.Options{MesosURL: m.URL(), Nodes: 1, PropertiesFile: write("properties", "")})
	c.ready(t)
	u, j := newUser(t), newJournal(c.dir)
	submit := func(name string) string {
		id, _, err := u.submit(t.Context(), c.rest(0), j.runs(name, "3600"), "")
		assert.NoError(t, err)
		c.in(t, u, id, "RUNNING")
		return id
	}
	first := submit("first")
	processes := func() []string { return processesOf(t, "/executors/"+first+"/") }
	var before []string
	eventually(t, "the driver to start its last process", func() string {
		before = processes()
		if !slices.ContainsFunc(before, regexp.MustCompile(`^\d+ sleep 3600`).MatchString) {
			return fmt.Sprintf("it has %q", before)
		}
		return ""
	})

	m.KillMaster()
	assert.NoError(t, c.Kill(0))
	write("properties", "spark.mesos.principal spark\nspark.mesos.secret.file "+write("secret", "one")+"\n")
	c.restart(t, 0)
	assert.NoError(t, m.KillAgent(0))
	write("authenticate", "true")
	assert.NoError(t, m.RestartMaster(t.Context()))
	log, err := os.ReadFile(filepath.Join(m.WorkDir(), "master.log"))
	assert.NoError(t, err)
	if !strings.Contains(string(log), "only allowing authenticated HTTP frameworks") {
		t.Fatal("the master does not authenticate frameworks")
	}
	c.ready(t)
	assert.NoError(t, m.RestartAgent(t.Context(), 0))
	second := submit("second")

	// This time, the agent reaches the master first.
	assert.NoError(t, c.Kill(0))
	m.KillMaster()
	assert.NoError(t, m.RestartMaster(t.Context()))
	c.restart(t, 0)
	c.ready(t)

	c.in(t, u, first, "RUNNING")
	if after := processes(); !slices.Equal(before, after) {
		t.Errorf("the driver's processes were %q, and are now %q", before, after)
	}
	for _, id := range []string{first, second} {
		assert.NoError(t, u.kill(t.Context(), c, id))
		c.in(t, u, id, "KILLED")
	}
}
