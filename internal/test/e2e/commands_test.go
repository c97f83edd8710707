package e2e_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/backend/executor"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/loadgen"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/tasks"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// Drivers can be selected by flags. Nothing is killed without a confirmation, or by a
// command that selects nothing.
func TestDriversAreSelectedByFlags(t *testing.T) {
	t.Parallel()
	c := start(t, devcluster.Options{Nodes: 1})
	c.ready(t)
	c.shell(t, `ha-dispatcher submit --command 'sleep 1000' --name batch-1
ha-dispatcher submit --command 'sleep 1000' --name batch-2
ha-dispatcher submit --command 'sleep 1000' --name other
! ha-dispatcher submit --wait --command false --name batch-3`, true)
	count := func(flags string) int {
		return strings.Count(c.shell(t, "ha-dispatcher list -q "+flags, true), "driver-")
	}
	for flags, want := range map[string]int{
		"": 4, "--failed": 1, "--search batch": 3, "--search batch --state FAILED": 1, "--since 1h": 4, "--since 1ns": 0, "--user nobody": 0, "--limit 2": 2,
	} {
		if n := count(flags); n != want {
			t.Errorf("list %s: %d drivers, want %d", flags, n, want)
		}
	}
	if out := c.shell(t, `ha-dispatcher list -q --user "" 2>&1`, false); !strings.Contains(out, "--user is empty") {
		t.Errorf("no refusal of an empty filter: %s", out)
	}
	for _, wrong := range []string{
		"kill", "kill --search batch driver-1", "kill --search batch < /dev/null", "kill --search batch <<< no", "kill --yes --search nothing",
	} {
		c.shell(t, "ha-dispatcher "+wrong, false)
	}
	if n := count("--state KILLED,KILLING"); n != 0 {
		t.Errorf("%d drivers were killed without a confirmation", n)
	}
	c.shell(t, "ha-dispatcher kill --search batch <<< y", true)
	eventually(t, "two drivers to be killed", func() string {
		return c.shell(t, `[ "$(ha-dispatcher list -q --state KILLED | wc -l)" -eq 2 ] || ha-dispatcher list`, true)
	})
	c.shell(t, "ha-dispatcher kill --yes --search other", true)
	groups := c.shell(t, "ha-dispatcher resubmit --yes --failed; ha-dispatcher list --group", true)
	assert.Contains(t, groups, "Command exited with status 1")
	assert.Equal(t, "drivers after the resubmission of what failed", count(""), 5)
	failures := func(n int) {
		eventually(t, "the resubmission to fail", func() string {
			return c.shell(t, fmt.Sprintf(`[ "$(ha-dispatcher list -q --failed | wc -l)" -eq %d ] || ha-dispatcher list`, n), true)
		})
	}
	failures(2)
	assert.Contains(t, c.shell(t, "ha-dispatcher resubmit --yes --failed 2>&1", true), "skipped 1 driver")
	assert.Equal(t, "drivers after the resubmission of a job that has failed twice", count(""), 6)
	failures(3)
	bothDirections := c.shell(t, "ha-dispatcher status $(ha-dispatcher list -q --failed | sed -n 2p)", true)
	assert.Contains(t, bothDirections, "resubmission of", "resubmitted as")
	if out := c.shell(t, "ha-dispatcher resubmit --yes --failed --again", true); count("") != 7 {
		t.Errorf("--again does not run the job exactly once: %s", out)
	}
	if n := count("--failed --state LOST"); n != 0 {
		t.Errorf("--failed adds %d drivers to --state LOST", n)
	}
	for _, slip := range []string{"driver- --latest", "d --latest", "--search batch --latest --yes"} {
		if out := c.shell(t, "ha-dispatcher resubmit "+slip, false); count("") != 7 {
			t.Errorf("resubmit %s: %s", slip, out)
		}
	}
	c.shell(t, "ha-dispatcher resubmit driver-2 --latest", true)
}

// Repeating a selection waits for the resubmission, and doesn't run it again once it has succeeded.
func TestARepeatedSelectionReportsTheResubmission(t *testing.T) {
	t.Parallel()
	c := start(t, devcluster.Options{Nodes: 1})
	c.ready(t)
	out := c.shell(t, `ha-dispatcher submit --wait --name job --conf spark.mesos.driver.labels=night:1 \
  --command "[ -e $PWD/fixed ] || exit 1; until [ -e $PWD/go ]; do sleep 0.1; done; echo ran >> $PWD/runs" || touch fixed
id=$(ha-dispatcher resubmit --label night:1 --yes)
ha-dispatcher resubmit --label night:1 --yes --wait > second 2> notes &
until grep -q skipped notes; do sleep 0.1; done
touch go; wait $!
ha-dispatcher resubmit --label night:1 --yes --wait > third
echo "awaited $(cat second third | grep -cx $id), runs $(grep -c ran runs)"`, true)
	if !strings.Contains(out, "awaited 2, runs 1") {
		t.Errorf("want two waits and one run:\n%s", out)
	}
}

// Whoever follows the output of a supervised driver sees all of its attempts.
func TestLogsFollowADriverThroughItsRetries(t *testing.T) {
	t.Parallel()
	c := start(t, devcluster.Options{Nodes: 1})
	c.ready(t)
	out := c.shell(t, `id=$(ha-dispatcher submit --supervise --conf spark.mesos.driver.supervise.maxRetries=2 \
  --command "echo attempt; until [ -e $PWD/seen ]; do sleep 0.1; done; exit 1" | grep -o 'driver-[0-9-]*' | head -1)
ha-dispatcher logs -f $id > followed &
until grep -q attempt followed; do sleep 0.1; done
touch seen
wait
cat followed`, true)
	if strings.Count(out, "attempt\n") != 3 {
		t.Errorf("3 attempts, and this output:\n%s", out)
	}
}

// Somebody submits, sees the output, and learns from the exit code how it ended. Later, the
// name stands for the driver.
func TestSubmitFollowsTheDriver(t *testing.T) {
	t.Parallel()
	c := start(t, devcluster.Options{Nodes: 1})
	c.ready(t)
	if out := c.shell(t, "ha-dispatcher submit --follow --command 'echo out-$((1+1))' --name good", true); !strings.Contains(out, "out-2\n") {
		t.Errorf("no output of the driver in\n%s", out)
	}
	c.shell(t, "ha-dispatcher submit --follow --command 'exit 3' --name bad", false)
	out := c.shell(t, `ha-dispatcher submit --command 'until [ -e '$PWD'/go ]; do sleep 0.1; done' --name waits
until ha-dispatcher status waits | grep RUNNING; do sleep 0.1; done
ha-dispatcher events waits > events &
until [ -s events ]; do sleep 0.1; done
touch go; wait; cat events; ha-dispatcher status --watch waits`, true)
	assert.Contains(t, out, "→ RUNNING", "→ FINISHED")
	out = c.shell(t, "ha-dispatcher events bad", true)
	assert.Contains(t, out, "→ QUEUED", "→ FAILED")
	assert.NotContains(t, out, "→ FINISHED")
}

// The first two questions of an operator, asked on the command line: why does my driver wait, and
// why did it fail?
func TestCommandsSayWhyADriverWaitsAndWhyItFailed(t *testing.T) {
	t.Parallel()
	c := start(t, devcluster.Options{Attributes: "rack:a"})
	c.ready(t)
	out := c.shell(t, `
constrained="--conf spark.mesos.driver.constraints=rack:z --command true"
until ha-dispatcher submit --dry-run $constrained 2>&1 | grep 'agents have rack:z'; do sleep 0.1; done
# A leader that has just been elected knows no agents, and then gives no warning.
until ha-dispatcher submit $constrained 2>&1 | grep 'could ever run'; do sleep 1; done
id=$(ha-dispatcher submit $constrained)
for server in ${HA_DISPATCHER_SERVERS//,/ }; do
  until ha-dispatcher status --server $server $id | grep '^waiting .*rack:z'; do sleep 0.1; done
done
`, true)
	for text, times := range map[string]int{
		"warning: no known agent could ever run this driver: 0 of 2 agents have rack:z": 1,
		"0 of 2 agents have rack:z; largest free: 64 cpus, 128 GiB":                     4,
	} {
		if n := strings.Count(out, text); n < times {
			t.Errorf("%d times, want %d: %s\n%s", n, times, text, out)
		}
	}
	const crash = `ha-dispatcher submit --wait --env DB_PASSWORD=tiger --command \
'printf "java.lang.Error: no %s\n\tat Main.main(Main.java:1)\n" $DB_PASSWORD >&2; exit 3'`
	out = c.shell(t, crash, false)
	const reason = "status 3: java.lang.Error: no *********(redacted)"
	if !strings.Contains(out, "ended as FAILED") || !strings.Contains(out, reason) {
		t.Errorf("want 'ended as FAILED' and the reason %q, got:\n%s", reason, out)
	}
	id := out[:strings.IndexByte(out, ' ')]
	out = c.shell(t, "ha-dispatcher status "+id+"; ha-dispatcher status --json "+id, true)
	if strings.Count(out, reason) != 4 {
		t.Errorf("want the reason %q 4 times (for the driver and its attempt, in both formats), got:\n%s", reason, out)
	}
	if !strings.Contains(out, "      at Main.main(Main.java:1)\n") {
		t.Errorf("want the stack trace in the status, got:\n%s", out)
	}
	if strings.Contains(out, "tiger") {
		t.Errorf("want the secret hidden in the status, got:\n%s", out)
	}

	// Like Spark, this one writes the errors of Python to stdout.
	out = c.shell(t, `
mkdir -p spark/bin && touch job.py
printf '#!/bin/sh\necho "Traceback (most recent call last):\n  File job.py\nKeyError: 1"; echo "12:00 INFO bye" >&2; exit 1' > spark/bin/spark-submit
chmod +x spark/bin/spark-submit
ha-dispatcher submit --wait --conf spark.mesos.executor.home=$PWD/spark $PWD/job.py`, false)
	if !strings.Contains(out, "status 1: KeyError: 1") {
		t.Errorf("want the reason 'status 1: KeyError: 1', got:\n%s", out)
	}
}

// A driver writes text that is not UTF-8, fails, and starts again. Whoever reads its output gets
// every byte, from any node. Whoever follows it misses nothing, although the leader dies.
func TestLogsAreExactOnEachMesos(t *testing.T) {
	t.Parallel()
	onEachMesos(t, func(t *testing.T, opts devcluster.Options) {
		c := start(t, opts)
		leader := c.ready(t)
		text := strings.Repeat("na\xefve caf\xe9 \x00\xff\n", 20_000) // several pages
		file := func(name string) string { return filepath.Join(c.dir, name) }
		for name, content := range map[string]string{
			"text": text,
			"job":  "cd " + c.dir + "; cat text; until [ -e go ]; do sleep 0.1; done; mkdir failed && exit 1; true",
		} {
			if err := os.WriteFile(file(name), []byte(content), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		id := strings.TrimSpace(c.shell(t, `ha-dispatcher submit --supervise --command "sh $PWD/job"`, true))
		ended := make(chan error)
		go func() {
			_, err := c.operate(t.Context(), binary(t), "ha-dispatcher logs -f "+id+" > followed")
			ended <- err
		}()
		followed := func() string {
			raw, _ := os.ReadFile(file("followed"))
			return string(raw)
		}
		eventually(t, "the first attempt's output", func() string {
			if !strings.Contains(followed(), text) {
				return "some of it is missing"
			}
			return ""
		})
		if err := c.Kill(leader); err != nil {
			t.Fatal(err)
		}
		touch(t, file("go"))
		if err := <-ended; err != nil {
			t.Error("logs -f ended with", err)
		}
		if n := strings.Count(followed(), text); n != 2 {
			t.Errorf("the output of %d attempts is complete, not of 2", n)
		}
		c.restart(t, leader)
		c.ready(t)
		for _, n := range c.Info().Nodes {
			for server, attempt := range map[string]string{n.REST: "1", n.WebUI: "2"} { // the pages read it from their own port
				if out := c.shell(t, "ha-dispatcher logs --server "+server+" --attempt "+attempt+" "+id, true); !strings.Contains(out, text) {
					t.Errorf("attempt %s at %s: %d bytes", attempt, server, len(out))
				}
			}
		}
		c.shell(t, `[ "$(ha-dispatcher logs -n 2 `+id+` | wc -l)" -eq 2 ]; ha-dispatcher logs --stderr `+id, true)
	})
}

// The driver rotates its own output as logrotate would, twice between two polls, just after the leader has died.
func TestLogsFollowRotationsOnEachMesos(t *testing.T) {
	t.Parallel()
	onEachMesos(t, func(t *testing.T, opts devcluster.Options) {
		c := start(t, opts)
		leader := c.ready(t)
		job := `seq 1 100; until [ -e ` + c.dir + `/go ]; do sleep 0.1; done; seq 101 200
			mv stdout stdout.1; seq 201 20000 > stdout
			mv stdout.1 stdout.2; mv stdout stdout.1; seq 20001 30000 > stdout`
		if err := os.WriteFile(filepath.Join(c.dir, "job"), []byte(job), 0o644); err != nil {
			t.Fatal(err)
		}
		id := strings.TrimSpace(c.shell(t, `ha-dispatcher submit --command "sh $PWD/job"`, true))
		ended := make(chan error, 1)
		go func() {
			_, err := c.operate(t.Context(), binary(t), "ha-dispatcher logs -f "+id+" > followed")
			ended <- err
		}()
		c.shell(t, "until grep -qsx 100 followed; do sleep 0.1; done", true)
		if err := c.Kill(leader); err != nil {
			t.Fatal(err)
		}
		touch(t, filepath.Join(c.dir, "go"))
		if err := <-ended; err != nil {
			t.Error("logs -f ended with", err)
		}
		c.shell(t, "seq 1 30000 > want; grep -Ex '[0-9]+' followed | cmp - want && ha-dispatcher logs "+id+" | grep -Ex '[0-9]+' | cmp - want", true)

		cl, err := client.New(client.Config{Servers: []string{c.rest((leader + 1) % len(c.Info().Nodes))}})
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()
		var modified time.Time
		err = cl.Logs(t.Context(), io.Discard, id, client.LogOptions{Tail: new(1), Modified: func(at time.Time) { modified = at }})
		if err != nil || modified.Unix() <= 0 {
			t.Errorf("got %v, %v, want the time of the last write", modified, err)
		}
	})
}

func TestTheBenchCommandCountsAndVerifiesItsRequests(t *testing.T) {
	t.Parallel()
	c := start(t, devcluster.Options{Resources: "cpus:0.1;mem:16"}) // too small for any driver
	servers := strings.Join([]string{c.rest(0), c.rest(1), c.rest(2)}, ",")
	code, output := run(t, "bench", "--server", servers, "--clients", "6", "--count", "300", "--mode", "mixed", "--json")
	var r loadgen.Report
	if code != 0 {
		t.Fatalf("the exit code: got %d, want 0:\n%s", code, output)
	}
	if err := json.Unmarshal([]byte(output), &r); err != nil {
		t.Fatalf("the output: got %v, want a report in JSON:\n%s", err, output)
	}
	if r.Submit.OK+r.Status.OK != 300 {
		t.Errorf("%d requests succeeded, want 300:\n%s", r.Submit.OK+r.Status.OK, output)
	}
	if r.Verified == nil || r.Verified.Known != r.Submit.OK {
		t.Errorf("verification = %+v, want %d known drivers", r.Verified, r.Submit.OK)
	}
	if r.States["QUEUED"] != r.Status.OK {
		t.Errorf("states = %v, want %d QUEUED", r.States, r.Status.OK)
	}
	// A follower may lag behind, which stale reads would show.
	code, output = run(t, "bench", "--server", c.rest(c.ready(t)), "--mode", "status", "--count", "50", "--close", "--stale")
	if code != 0 {
		t.Fatalf("the exit code: got %d, want 0:\n%s", code, output)
	}
	assert.Contains(t, output, "a new connection per request", "states: QUEUED 50")
}

func TestCommandsWorkBehindAProxyWithAPathPrefix(t *testing.T) {
	t.Parallel()
	c := start(t, devcluster.Options{NodeArgs: withTokens(t)})
	c.ready(t)
	var turn, transfers atomic.Int64
	balancer := &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			node := int(turn.Add(1)) % c.nodes()
			if strings.HasSuffix(r.In.URL.Path, "/snapshot") || strings.HasSuffix(r.In.URL.Path, "/restore") {
				transfers.Add(1)
			}
			r.SetURL(assert.Must(url.Parse(c.rest(node))))
		},
		Transport: &http.Transport{DisableKeepAlives: true}, ErrorLog: log.New(io.Discard, "", 0),
	}
	proxy := httptest.NewServer(http.StripPrefix("/spark/prod", balancer))
	defer proxy.Close()
	expect := func(commands, want string) {
		t.Helper()
		if out := c.asAnn(t, "unset HA_DISPATCHER_SERVERS; export XDG_CONFIG_HOME=$PWD/config HOME=$PWD; "+commands); !strings.Contains(out, want) {
			t.Errorf("%s: no %q in\n%s", commands, want, out)
		}
	}
	expect(fmt.Sprintf("ha-dispatcher context add prod --server %s/spark/prod/ --token-file token; ha-dispatcher context use prod; ha-dispatcher context", proxy.URL), "/spark/prod")
	expect("ha-dispatcher submit --name hello --command 'echo $((6*7000))' --follow", "42000")
	expect("ha-dispatcher logs hello", "42000")
	expect("ha-dispatcher list", "hello")
	expect("ha-dispatcher events hello", "FINISHED")
	expect("ha-dispatcher cluster members", "leader")
	expect("ha-dispatcher spark sh -c 'echo $MASTER'", "spark+mesos://"+proxy.URL+"/spark/prod")
	expect("ha-dispatcher cluster snapshot save backup; ha-dispatcher cluster snapshot restore --yes backup; ha-dispatcher list", "hello")
	if transfers.Load() < 2 {
		t.Error("a snapshot bypassed the proxy")
	}
	expect("! ha-dispatcher status hello --server "+proxy.URL+"/spark/test", "check its port and its path prefix")
	expect("! ha-dispatcher list --server "+c.rest(0)+"/prod", "have the proxy remove it")
}

// If something cannot work, the program exits at once, explains how to fix it,
// and returns an exit code for scripts: 2 for usage errors, 1 for all others.
func TestServeRefusesAnUnusableConfigurationAndSaysWhy(t *testing.T) {
	t.Parallel()
	used, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { used.Close() }) // the subtests run after this function returns
	_, port, _ := net.SplitHostPort(used.Addr().String())
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	serve := func(args ...string) []string {
		args = append([]string{"--data-dir", t.TempDir(), "--port", "0", "--webui-port", "0"}, args...)
		return append([]string{"serve", "--master", "mesos://127.0.0.1:1"}, args...)
	}
	for name, c := range map[string]struct {
		args []string
		code int
		want string
	}{
		"no master":             {[]string{"serve"}, 2, "--master is required"},
		"another master":        {[]string{"serve", "--master", "spark://h:1"}, 2, "uri begins with mesos://"},
		"ZooKeeper":             {serve("--zk", "h:2181"), 2, "--peers"},
		"unknown flag":          {serve("--nodes", "3"), 2, "Unrecognized option: '--nodes'"},
		"peers without itself":  {serve("--node-id", "n9", "--peers", "n1=127.0.0.1:1"), 2, "does not list this node"},
		"malformed peers":       {serve("--peers", "n1"), 2, "id=host:port"},
		"malformed conf":        {serve("--conf", "spark.x"), 2, "KEY=VALUE"},
		"a bad number":          {serve("--conf", "spark.mesos.maxDrivers=many"), 1, "spark.mesos.maxDrivers"},
		"profile":               {serve("--profile", "moon"), 2, "moon"},
		"open to the world":     {serve("--raft-addr", "0.0.0.0:0"), 2, "--raft-cert"},
		"a REST port in use":    {append(serve(), "--port", port), 1, "port in use"},
		"a web port in use":     {append(serve(), "--webui-port", port), 1, "port in use"},
		"a raft port in use":    {serve("--raft-addr", "127.0.0.1:"+port), 1, "127.0.0.1:" + port},
		"data dir is a file":    {serve("--data-dir", file), 1, file},
		"no such properties":    {serve("--properties-file", "/no/such/file"), 1, "/no/such/file"},
		"unknown verb":          {[]string{"server"}, 2, "unknown command"},
		"mesos open to all":     {[]string{"mesos", "--host", "0.0.0.0"}, 2, "loopback"},
		"bench elsewhere":       {[]string{"bench", "--server", "http://192.0.2.1:7077"}, 2, "not on this machine"},
		"bench of what is dead": {[]string{"bench", "--server", "http://127.0.0.1:1", "--count", "1"}, 1, "no request succeeded"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			code, output := run(t, c.args...)
			if code != c.code || !strings.Contains(output, c.want) {
				t.Errorf("exit code %d, want %d and %q:\n%s", code, c.code, c.want, output)
			}
		})
	}
}

// Tasks succeed, fail and are killed; the agent dies while they are running; an
// executor is killed. With the embedded Mesos and the real one.
func TestTheExecutorCommandRunsTasksOnEachMesos(t *testing.T) {
	t.Parallel()
	t.Run("local", func(t *testing.T) {
		m := localmesos.ForTest(t, localmesos.Options{ExecutorReregistrationTimeout: waitTimeout})
		agent := m.Agents()[0].ID
		tellExecutorStory(t, m.Addr(), func() { assert.NoError(t, m.StopAgent(agent)) }, func() { assert.NoError(t, m.StartAgent(agent)) })
	})
	t.Run("real", func(t *testing.T) {
		m := realmesos.Require(t, realmesos.Options{Separate: true, Env: []string{"MESOS_ALLOCATION_INTERVAL=50ms"}})
		tellExecutorStory(t, m.Addr(), func() { assert.NoError(t, m.KillAgent(0)) },
			func() { assert.NoError(t, m.RestartAgent(context.Background(), 0)) })
	})
}

func tellExecutorStory(t *testing.T, master string, stopAgent, startAgent func()) {
	s, dir := tasks.Subscribe(t, master), t.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) } // tells a task to continue, or is written by it
	executorID := "commands"
	launch := func(id string, c executor.Command) {
		t.Helper()
		// The backoff is shorter than the agent's wait for the executor.
		program := tasks.Executor(executorID, []string{binary(t), "executor"}, "MESOS_SUBSCRIPTION_BACKOFF_MAX", "50ms")
		s.Launch(id, mesos.TaskInfo{Executor: program, Data: assert.Must(json.Marshal(c))})
	}

	launch("good", executor.Command{Argv: []string{"sh", "-c", "echo done > " + file("good")}})
	s.WaitState("good", mesos.TASK_FINISHED)
	if b, _ := os.ReadFile(file("good")); string(b) != "done\n" {
		t.Errorf("the task wrote %q", b)
	}
	launch("bad", executor.Command{Shell: "exit 3"})
	if st := s.WaitState("bad", mesos.TASK_FAILED); st.GetMessage() != "Command exited with status 3" {
		t.Errorf("message of the failed task = %q, want 'Command exited with status 3'", st.GetMessage())
	}
	launch("endless", executor.Command{Shell: "echo $$ $PPID > " + file("pids") + "; exec sleep 10000"})
	s.WaitState("endless", mesos.TASK_RUNNING)
	launch("victim", executor.Command{Shell: "exec sleep 10000"})
	s.WaitState("victim", mesos.TASK_RUNNING)
	s.KillTask("victim", time.Second)
	s.WaitState("victim", mesos.TASK_KILLED)

	// One task ends while the agent is down, and one after it has returned.
	for _, id := range []string{"during", "after"} {
		launch(id, executor.Command{Shell: "while ! test -e " + file(id) + "; do sleep 0.05; done; touch " + file(id+"-ended")})
		s.WaitState(id, mesos.TASK_RUNNING)
	}
	stopAgent()
	assert.NoError(t, os.WriteFile(file("during"), nil, 0o600))
	eventually(t, "the task to end", func() string {
		if _, err := os.Stat(file("during-ended")); err != nil {
			return err.Error()
		}
		return ""
	})
	startAgent()
	s.WaitState("during", mesos.TASK_FINISHED)
	assert.NoError(t, os.WriteFile(file("after"), nil, 0o600))
	s.WaitState("after", mesos.TASK_FINISHED)

	var task, process int
	eventually(t, "the pids", func() string {
		b, _ := os.ReadFile(file("pids"))
		fields := strings.Fields(string(b))
		if len(fields) != 2 {
			return string(b)
		}
		task, _ = strconv.Atoi(fields[0])
		process, _ = strconv.Atoi(fields[1])
		return ""
	})
	assert.NoError(t, syscall.Kill(process, syscall.SIGKILL))
	if st := s.WaitState("endless", mesos.TASK_FAILED); st.GetReason() != mesos.REASON_EXECUTOR_TERMINATED {
		t.Errorf("update after the executor was killed = %v, want REASON_EXECUTOR_TERMINATED", st)
	}
	if f := s.Failure(); f.ExecutorID != "commands" || f.AgentID != s.Agent {
		t.Errorf("failure event = %+v, want executor 'commands' on agent %s", f, s.Agent)
	}
	eventually(t, "the task of the dead executor to end", func() string {
		if testutil.IsAlive(task) {
			return "it is running"
		}
		return ""
	})

	// The next task starts a new executor, which ends gracefully. It needs another ID: the agent drops tasks for the
	// old one until it has processed the last acknowledgement, and nothing tells a framework when that is.
	executorID = "successor"
	launch("last", executor.Command{Argv: []string{"true"}})
	s.WaitState("last", mesos.TASK_FINISHED)
	assert.NoError(t, s.Shutdown(context.Background(), executorID, s.Agent))
	if f := s.Failure(); f.Status == nil || *f.Status != 0 {
		t.Errorf("failure event after the shutdown = %+v, want exit status 0", f)
	}
	assert.NoError(t, s.Teardown(context.Background()))
}

// If a user starts it by hand, it explains what it is for.
func TestTheExecutorCommandRefusesToStartWithoutAnAgent(t *testing.T) {
	cmd := exec.Command(binary(t), "executor")
	cmd.Env = []string{"MESOS_CHECKPOINT=1"}
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != 2 || !strings.Contains(string(out), "MESOS_RECOVERY_TIMEOUT is not set") {
		t.Errorf("the executor ended with %v and %q, want exit status 2 and 'MESOS_RECOVERY_TIMEOUT is not set'", err, out)
	}
}
