package e2e_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/zookeeper"
	"github.com/ha-dispatcher/ha-dispatcher/internal/zookeeper/zkmigrate"
)

// standIn replaces spark-submit in drivers. Its last argument is a file, whose
// creation ends the driver, or "fail".
const standIn = `#!/bin/sh
for last; do :; done
[ "$last" = fail ] && exit 1
echo $$ >>"$last.started"
while [ ! -e "$last" ]; do sleep 0.1; done
`

// oldWorld is Spark's own dispatcher, registered with a real Mesos through
// libmesos, with its drivers in a real ZooKeeper.
type oldWorld struct {
	mesos *realmesos.Mesos // authenticates reads
	zk    *fixture.ZooKeeper
	home  string // of the fake Spark, on the agents
	*sparkfixture.Dispatcher
}

var mesosReader = url.UserPassword("reader", "hunter2")

func asMesosReader(master string) string {
	return "http://" + mesosReader.String() + "@" + address(master)
}

func startOldWorld(t *testing.T) *oldWorld {
	t.Helper()
	credentials := filepath.Join(t.TempDir(), "credentials")
	if err := os.WriteFile(credentials, []byte(`{"credentials":[{"principal":"reader","secret":"hunter2"}]}`), 0o600); err != nil {
		t.Fatal(err)
	}
	mesos := realmesos.Require(t, realmesos.Options{Agents: 2, Resources: agentResources, Standby: true, Reader: mesosReader, Env: []string{
		"MESOS_AUTHENTICATE_HTTP_READONLY=true", "MESOS_CREDENTIALS=file://" + credentials, "MESOS_HTTP_CREDENTIALS=file://" + credentials}})
	w := &oldWorld{mesos: mesos, zk: fixture.RequireZooKeeper(t), home: shortDir(t)}
	submit := filepath.Join(w.home, "bin", "spark-submit")
	if err := os.MkdirAll(filepath.Dir(submit), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(submit, []byte(standIn), 0o755); err != nil {
		t.Fatal(err)
	}
	w.startDispatcher(t)
	return w
}

func (w *oldWorld) startDispatcher(t *testing.T) {
	t.Helper()
	w.Dispatcher = sparkfixture.RequireDispatcher(t, sparkfixture.DispatcherOptions{
		Master: w.mesos.Addr(), ZooKeeper: w.zk.Addr(), Dir: "/chroot/old", WorkDir: w.home,
	})
}

// zkCli passes commands to ZooKeeper's own client.
func (w *oldWorld) zkCli(t *testing.T, commands string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "/usr/share/zookeeper/bin/zkCli.sh", "-server", w.zk.Addr())
	cmd.Dir, cmd.Stdin = t.TempDir(), strings.NewReader(commands)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("zkCli.sh: %v\n%s", err, out)
	}
}

// submit submits a driver that runs until its file is created.
func (w *oldWorld) submit(t *testing.T, name, last string, props map[string]string) (id string) {
	t.Helper()
	all := map[string]string{"spark.app.name": name, "spark.driver.memory": "32m", "spark.driver.cores": "1", "spark.mesos.executor.home": w.home}
	maps.Copy(all, props)
	body, err := json.Marshal(map[string]any{
		"action": "CreateSubmissionRequest", "clientSparkVersion": "3.5.1", "mainClass": "Main", "appResource": "file:" + filepath.Join(w.home, "bin", "spark-submit"),
		"appArgs": []string{last}, "sparkProperties": all, "environmentVariables": map[string]string{"A": "1"},
	})
	if err != nil {
		t.Fatal(err)
	}
	reply, err := http.Post(w.URL()+"/v1/submissions/create", "application/json", bytes.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	defer reply.Body.Close()
	var created struct{ SubmissionID string }
	if err := json.NewDecoder(reply.Body).Decode(&created); err != nil || created.SubmissionID == "" {
		t.Fatalf("Spark's dispatcher answered %s (decoding error: %v), want a submission ID", reply.Status, err)
	}
	return created.SubmissionID
}

// await waits until the dispatcher reports this state for a driver.
func (w *oldWorld) await(t *testing.T, u *user, id, state string) {
	t.Helper()
	eventually(t, id+" to be "+state+" there", func() string {
		var got struct{ DriverState string }
		if err := u.get(t.Context(), w.URL()+"/v1/submissions/status/"+id, &got); err != nil {
			return err.Error()
		}
		if got.DriverState == state {
			return ""
		}
		return got.DriverState
	})
}

// framework is Mesos' information about a framework.
type framework struct {
	ID           string   `json:"id"`
	Name         string   `json:"name"`
	PID          string   `json:"pid"` // only if it uses libprocess
	Role         string   `json:"role"`
	Roles        []string `json:"roles"`
	Principal    string   `json:"principal"`
	Checkpoint   bool     `json:"checkpoint"`
	Capabilities []string `json:"capabilities"`
	Connected    bool     `json:"connected"`
}

func (w *oldWorld) frameworks(t *testing.T, u *user) []framework {
	t.Helper()
	var got struct{ Frameworks []framework }
	if err := u.get(t.Context(), asMesosReader(w.mesos.URL())+"/master/frameworks", &got); err != nil {
		t.Fatal(err)
	}
	return got.Frameworks
}

// startedOnce checks that a driver's task was started once and is running.
func startedOnce(file string) string {
	raw, err := os.ReadFile(file + ".started")
	if err != nil {
		return err.Error()
	}
	pids := strings.Fields(string(raw))
	if len(pids) != 1 {
		return fmt.Sprintf("started as %v", pids)
	}
	if pid, _ := strconv.Atoi(pids[0]); !testutil.IsAlive(pid) {
		return "process " + pids[0] + " has ended"
	}
	return ""
}

// runApart is like run, but keeps standard output and standard error apart. It kills the program when ctx ends.
func runApart(ctx context.Context, t *testing.T, args []string) (code int, stdout, stderr string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, binary(t), args...)
	cmd.Dir = t.TempDir()
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	var exit *exec.ExitError
	if err := cmd.Run(); err != nil && !errors.As(err, &exit) {
		t.Fatal(err)
	}
	return cmd.ProcessState.ExitCode(), out.String(), errs.String()
}

// migrate runs the program and decodes its --json output; said is the rest of
// the output.
func migrate(t *testing.T, args []string) (code int, r zkmigrate.Report, said string) {
	t.Helper()
	code, out, said := runApart(t.Context(), t, append(args, "--json"))
	if out != "" {
		if err := json.Unmarshal([]byte(out), &r); err != nil {
			t.Fatalf("%v in\n%s", err, out)
		}
	}
	return code, r, said
}

// storeTree writes the data of Spark 3.5.1's dispatcher to ZooKeeper, plus an
// invalid node.
func storeTree(t *testing.T, zk *fixture.ZooKeeper, dir string) {
	t.Helper()
	file, err := os.Open("../../zookeeper/zkmigrate/testdata/tree-3.5.1.tar.gz")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	unzipped, err := gzip.NewReader(file)
	if err != nil {
		t.Fatal(err)
	}
	c, err := zookeeper.Dial(t.Context(), zookeeper.Config{Servers: []string{zk.Addr()}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	put := func(at string, data []byte) {
		for i := 1; i <= len(at); i++ {
			if i < len(at) && at[i] != '/' {
				continue
			}
			content := []byte(nil)
			if i == len(at) {
				content = data
			}
			if err := c.Create(at[:i], content); err != nil && !errors.Is(err, zookeeper.ErrNodeExists) {
				t.Fatal(err)
			}
		}
	}
	for r := tar.NewReader(unzipped); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		data, err := io.ReadAll(r)
		if err != nil {
			t.Fatal(err)
		}
		put(path.Join(dir, strings.TrimSuffix(h.Name, ".bin")), data)
	}
	put(path.Join(dir, "driverQueue", "driver-broken"), []byte("garbage"))
}

// Run the program like a user, with a real ZooKeeper that contains the tree of
// Spark's dispatcher. Check its output, its exit codes, that it can be
// repeated, and that no password is visible.
func TestTheMigrateCommandImportsFromARealZooKeeper(t *testing.T) {
	t.Parallel()
	zk := fixture.RequireZooKeeper(t)
	storeTree(t, zk, "/spark/old")
	const password = "s3cretpass"
	from := "zk://keeper:" + password + "@" + zk.Addr() + "/spark"
	dir := shortDir(t)
	kept := filepath.Join(dir, "left-behind.json")

	for name, c := range map[string]struct {
		args []string
		code int
		want string
	}{
		"no source":         {nil, 2, "from-zookeeper"},
		"no URL":            {[]string{"--from-zookeeper", "h:2181"}, 2, "zk://"},
		"relative path":     {[]string{"--from-zookeeper", from, "--zk-dir", "old"}, 2, "absolute path"},
		"bad master":        {[]string{"--from-zookeeper", from, "--mesos", "ftp://h"}, 2, "--mesos"},
		"nothing there":     {[]string{"--from-zookeeper", from, "--zk-dir", "/new", "--server", "http://127.0.0.1:1"}, 1, "no dispatcher has stored anything there"},
		"ZooKeeper is down": {[]string{"--from-zookeeper", "zk://keeper:" + password + "@127.0.0.1:1", "--server", "http://127.0.0.1:1"}, 1, "127.0.0.1:1"},
		"cluster is down":   {[]string{"--from-zookeeper", from, "--zk-dir", "/old", "--server", "http://127.0.0.1:1", "--timeout", "1s"}, 3, "127.0.0.1:1"},
	} {
		t.Run(name, func(t *testing.T) {
			code, out := run(t, append([]string{"migrate"}, c.args...)...)
			if code != c.code || !strings.Contains(out, c.want) || strings.Contains(out, password) || strings.Contains(out, "panic") {
				t.Errorf("exit code %d, want %d and %q\n%s", code, c.code, c.want, out)
			}
		})
	}

	cl := start(t, devcluster.Options{MesosURL: "http://127.0.0.1:1", AwaitMigration: true, Conf: []string{
		"spark.mesos.dispatcher.awaitMigration=true", "spark.mesos.executor.home=/opt/spark", "spark.mesos.dispatcher.queue.urgent=2.5",
	}})
	u := newUser(t)
	args := []string{"migrate", "--from-zookeeper", from, "--zk-dir", "/old", "--server", cl.rest(0) + "," + cl.rest(1)}
	eventually(t, "the cluster to accept a dry run", func() string {
		code, out := run(t, append(args, "--dry-run")...)
		assert.NotContains(t, out, password, "hunter2")
		if code == 0 && strings.Contains(out, "would be taken over: 11") && strings.Contains(out, "cannot be taken over: 1\n  driver-broken  the node cannot be read") &&
			strings.Contains(out, "Nothing was changed") {
			return ""
		}
		return out
	})
	nothing := func(when string) {
		t.Helper()
		if all, err := u.drivers(t.Context(), cl.rest(0), ""); err != nil {
			t.Errorf("the list of drivers %s: got the error %v, want none", when, err)
		} else if len(all) != 0 {
			t.Errorf("the drivers %s: got %d, want none", when, len(all))
		}
	}
	nothing("after the dry run")

	code, r, said := migrate(t, args)
	if code != 1 {
		t.Fatalf("the exit code with a broken node: got %d, want 1; %+v\n%s", code, r, said)
	}
	assert.Equal(t, "the number of nodes in quarantine", len(r.Quarantine), 1)
	assert.Equal(t, "the data of the broken node", string(r.Quarantine[0].Data), "garbage")
	assert.Equal(t, "whether the import with a broken node is complete", r.Complete, false)
	assert.Equal(t, "drivers imported with a broken node", len(r.Imported), 0)
	assert.Contains(t, said, "--quarantine", "drivers read again")
	nothing("after the refusal")

	code, r, said = migrate(t, append(args, "--quarantine", kept))
	if code != 0 {
		t.Fatalf("the exit code with --quarantine: got %d, want 0; %+v\n%s", code, r, said)
	}
	assert.Equal(t, "whether the import with --quarantine is complete", r.Complete, true)
	assert.Equal(t, "whether the import with --quarantine was done before", r.Already, false)
	assert.Equal(t, "drivers imported with --quarantine", len(r.Imported), 11)
	assert.Equal(t, "nodes set aside with --quarantine", len(r.Quarantine), 1)
	checkKept(t, kept)
	all, err := u.drivers(t.Context(), cl.rest(2), "")
	assert.NoError(t, err)
	assert.Equal(t, "drivers after the import", len(all), 11)

	code, r, said = migrate(t, args)
	if code != 0 {
		t.Fatalf("the exit code of the second import: got %d, want 0; %+v\n%s", code, r, said)
	}
	assert.Equal(t, "whether the second import was done before", r.Already, true)
	assert.Equal(t, "whether the second import is complete", r.Complete, true)
	assert.Equal(t, "drivers known to the second import", len(r.Known), 11)
	assert.Equal(t, "drivers that the second import adds", len(r.Imported), 0)
	assert.NotContains(t, said, password)
	again, err := u.drivers(t.Context(), cl.rest(0), "")
	assert.NoError(t, err)
	assert.Equal(t, "drivers after the second import", len(again), 11)
	for i := range cl.nodes() {
		if strings.Contains(cl.log(t, i), password) {
			t.Errorf("the password is in the log of node %d", i)
		}
	}
}

// checkKept checks the file with the drivers that were left out.
func checkKept(t *testing.T, file string) {
	t.Helper()
	raw, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var kept []zkmigrate.Quarantined
	if err := json.Unmarshal(raw, &kept); err != nil || len(kept) != 1 || kept[0].ID != "driver-broken" || !bytes.Equal(kept[0].Data, []byte("garbage")) {
		t.Errorf("quarantine file = %+v, %v; want only driver-broken, with its original data", kept, err)
	}
	info, err := os.Stat(file)
	assert.NoError(t, err)
	if info.Mode().Perm() != 0o600 {
		t.Errorf("the mode of the quarantine file: got %v, want 0600, because it may contain secrets", info.Mode())
	}
}

// An operator follows docs/migration.md from Spark's own dispatcher to a cluster and back, with some slips on
// the way. Each driver counts its starts.
func TestRealSparkDispatcherIsTakenOverAndResumesWithNothingRunTwice(t *testing.T) {
	t.Parallel()
	m := &migration{old: startOldWorld(t), user: newUser(t), ids: map[string]string{}}
	m.submitDrivers(t)
	m.prepare(t)
	m.resumeAfterTheOldDispatcherHasRun(t)
	m.takeOver(t)
	m.restartTheOldDispatcherByMistake(t)
	m.workWithTheCluster(t)
	m.rollBack(t)
	m.workWithTheOldDispatcher(t)
	for name, want := range map[string]int{"between": 1, "ending": 1, "killed": 1, "staying": 1, "unwatched": 1, "waiting": 1, "last": 1, "canceled": 0} {
		pids, _ := os.ReadFile(m.file(name) + ".started")
		if got := len(bytes.Fields(pids)); got != want {
			t.Errorf("the driver %q was started %d times, want %d", name, got, want)
		}
	}
}

// The cores of drivers. Each of the two agents has room for one large driver.
const (
	smallDriver    = "1"
	largeDriver    = "40"
	tooLargeDriver = "1000"
)

type migration struct {
	old     *oldWorld
	cluster *cluster
	user    *user
	ids     map[string]string // of the drivers, by name
}

func (m *migration) submitDrivers(t *testing.T) {
	m.submit(t, "ending", largeDriver, "RUNNING")
	m.submit(t, "staying", largeDriver, "RUNNING")
	m.submit(t, "between", smallDriver, "RUNNING")
	m.submit(t, "killed", smallDriver, "RUNNING")
	m.submit(t, "unwatched", smallDriver, "RUNNING")
	m.submit(t, "canceled", largeDriver, "QUEUED")
	m.submit(t, "waiting", largeDriver, "QUEUED")
	m.ids["quoted"] = m.old.submit(t, "quoted", "'select 1'", map[string]string{"spark.driver.cores": tooLargeDriver})
}

// prepare does the dry run, with nodes whose settings are wrong.
func (m *migration) prepare(t *testing.T) {
	m.startCluster(t, "spark.mesos.maxDrivers=2", "spark.mesos.principal=other", "spark.mesos.role=other")
	m.expect(t, m.args("--mesos", m.old.mesos.URL()), 1, "401", "SPARK_MESOS_SECRET")
	m.expect(t, m.args(), 1, "a scheduler is connected to Mesos with its framework")
	code, report, said := migrate(t, m.args("--dry-run", "--force"))
	var got []string
	for _, c := range report.Caveats {
		if strings.Contains(said, c.Message) {
			got = append(got, c.Kind+c.DriverID)
		}
	}
	want := []string{"arguments" + m.ids["quoted"], "heap", "maxDrivers", "principal", "role"}
	if code != 0 || len(report.Imported) != len(m.ids) || !slices.Equal(got, want) {
		t.Fatalf("dry run: exit code %d, %+v; want 0, all drivers and the warnings %v\n%s", code, report, want, said)
	}
}

func (m *migration) resumeAfterTheOldDispatcherHasRun(t *testing.T) {
	m.old.Stop()
	m.interruptImport(t)
	m.old.startDispatcher(t)
	touch(t, m.file("between"))
	m.old.await(t, m.user, m.ids["between"], "FINISHED")
	m.ids["failing"] = m.old.submit(t, "failing", "fail", map[string]string{"spark.driver.supervise": "true"})
	m.old.await(t, m.user, m.ids["failing"], "RETRYING")
	m.old.Stop()
	m.expect(t, m.args(), 1, m.ids["between"], "empty their data directories")
	m.stopNodes(t)
}

// takeOver starts over, and is interrupted again. This time, the old dispatcher stays down.
func (m *migration) takeOver(t *testing.T) {
	before := m.old.frameworks(t, m.user)
	m.startCluster(t)
	m.interruptImport(t)
	m.expect(t, m.args(), 0, "already there: 8", "The cluster has taken over.")
	m.cluster.ready(t)
	after := m.old.frameworks(t, m.user)
	if len(before) != 1 || len(after) != 1 || after[0].ID != before[0].ID || before[0].PID == "" || after[0].PID != "" || !after[0].Connected ||
		!slices.Contains(after[0].Capabilities, "MULTI_ROLE") || after[0].Checkpoint != before[0].Checkpoint {
		t.Fatalf("frameworks %+v, want those from before, %+v, but connected through HTTP", after, before)
	}
	for _, name := range []string{"ending", "staying", "killed", "unwatched"} {
		eventually(t, name+" to be adopted", func() string {
			if d := m.cluster.waitState(t, m.user, m.ids[name], "RUNNING"); d.Attempts[len(d.Attempts)-1].Status == nil {
				return "it has no status"
			}
			return startedOnce(m.file(name))
		})
	}
	eventually(t, "the failed driver to be launched by the cluster", func() string {
		if d := m.cluster.waitState(t, m.user, m.ids["failing"], "RETRYING"); d.Attempts[len(d.Attempts)-1].AgentHost == "" {
			return "its last attempt is the imported one"
		}
		return ""
	})
	m.expect(t, m.args(), 0, "already there: 8", "Nothing was changed")
}

func (m *migration) restartTheOldDispatcherByMistake(t *testing.T) {
	m.old.startDispatcher(t)
	m.submit(t, "swallowed", tooLargeDriver, "QUEUED")
	m.old.Stop()
	m.expect(t, m.args(), 1, m.ids["swallowed"], "may have been restarted")
	m.old.zkCli(t, "delete /chroot/old/driverQueue/"+m.ids["swallowed"]+"\n")
	m.cluster.ready(t)
}

func (m *migration) workWithTheCluster(t *testing.T) {
	for _, name := range []string{"killed", "canceled", "failing"} {
		m.expect(t, []string{"kill", "--server", m.cluster.rest(2), m.ids[name]}, 0)
		m.cluster.waitState(t, m.user, m.ids[name], "KILLED", "FAILED")
	}
	m.awaitExit(t, "killed")
	for _, name := range []string{"ending", "waiting"} {
		touch(t, m.file(name))
		m.cluster.waitState(t, m.user, m.ids[name], "FINISHED")
	}
	m.expect(t, []string{"submit", "--server", m.cluster.rest(1), "--name", "newcomer", "--cores", tooLargeDriver, "--class", "Main", "local:///app.jar"}, 0)
}

func (m *migration) rollBack(t *testing.T) {
	m.expect(t, m.args("--rollback", "--dry-run"), 0, "won't know: 1", "newcomer")
	m.stopNodes(t)
	nowhere, err := netutil.ReservePort()
	if err != nil {
		t.Fatal(err)
	}
	defer nowhere.Release()
	for i := range m.cluster.nodes() {
		m.cluster.SetMaster(i, "mesos://"+nowhere.Addr())
		m.cluster.restart(t, i)
	}
	touch(t, m.file("unwatched")) // it ends while neither dispatcher is connected
	m.awaitExit(t, "unwatched")
	eventually(t, "the deletions", func() string {
		code, deletions, said := runApart(t.Context(), t, m.args("--rollback"))
		if code != 0 {
			return "migrate failed: " + said
		}
		m.old.zkCli(t, deletions)
		return ""
	})
	m.expect(t, m.args("--rollback"), 0, "Nothing to delete.")
	m.stopNodes(t)
	m.old.startDispatcher(t)
}

func (m *migration) workWithTheOldDispatcher(t *testing.T) {
	for _, name := range []string{"between", "ending", "killed", "canceled", "waiting", "failing", "swallowed"} {
		m.old.await(t, m.user, m.ids[name], "NOT_FOUND")
	}
	m.old.await(t, m.user, m.ids["quoted"], "QUEUED")
	m.submit(t, "last", largeDriver, "RUNNING") // any driver that was still due would have gone first
	for _, name := range []string{"unwatched", "staying", "last"} {
		touch(t, m.file(name))
		m.old.await(t, m.user, m.ids[name], "FINISHED")
	}
}

// file returns the file whose creation ends a driver.
func (m *migration) file(name string) string { return filepath.Join(m.old.home, name) }

// submit submits a supervised driver to the old dispatcher, and waits for a state.
func (m *migration) submit(t *testing.T, name, cores, state string) {
	t.Helper()
	m.ids[name] = m.old.submit(t, name, m.file(name), map[string]string{"spark.driver.supervise": "true", "spark.driver.cores": cores})
	m.old.await(t, m.user, m.ids[name], state)
}

func (m *migration) awaitExit(t *testing.T, name string) {
	t.Helper()
	eventually(t, "the process of "+name+" to end", func() string {
		if problem := startedOnce(m.file(name)); !strings.Contains(problem, "has ended") {
			return "it runs " + problem
		}
		return ""
	})
}

// startCluster starts nodes with empty data directories.
func (m *migration) startCluster(t *testing.T, conf ...string) {
	t.Helper()
	m.cluster = start(t, devcluster.Options{
		MesosURL: m.old.mesos.URL(), AwaitMigration: true, Conf: append(conf, "spark.mesos.dispatcher.awaitMigration=true"),
	})
	eventually(t, "a leader", func() string {
		if _, err := m.cluster.Leader(t.Context()); err != nil {
			return err.Error()
		}
		return ""
	})
}

func (m *migration) stopNodes(t *testing.T) {
	t.Helper()
	for i := range m.cluster.nodes() {
		if err := m.cluster.Signal(i, syscall.SIGTERM, true); err != nil {
			t.Fatal(err)
		}
	}
}

// args returns the arguments of migrate. It reaches Mesos through the standby.
func (m *migration) args(more ...string) []string {
	if !slices.Contains(more, "--server") {
		more = append(more, "--server", m.cluster.rest(0))
	}
	return append([]string{"migrate", "--from-zookeeper", "zk://" + m.old.zk.Addr() + "/chroot", "--zk-dir", "/old",
		"--mesos", asMesosReader(m.old.mesos.StandbyURL())}, more...)
}

func (*migration) expect(t *testing.T, args []string, wantCode int, want ...string) {
	t.Helper()
	code, out := run(t, args...)
	if code != wantCode || slices.ContainsFunc(want, func(text string) bool { return !strings.Contains(out, text) }) {
		t.Fatalf("%v: got exit code %d, want %d with %q\n%s", args, code, wantCode, want, out)
	}
}

// interruptImport kills migrate when it has imported the drivers and is about to complete the import.
func (m *migration) interruptImport(t *testing.T) {
	t.Helper()
	ctx, kill := context.WithCancel(t.Context())
	defer kill()
	node := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: address(m.cluster.rest(0))})
	node.Transport = &http.Transport{DisableKeepAlives: true}
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if bytes.Contains(body, []byte(`"complete":true`)) {
			kill()
			<-r.Context().Done()
			return
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		node.ServeHTTP(w, r)
	}))
	defer proxy.Close()
	if code, out, said := runApart(ctx, t, m.args("--server", proxy.URL)); ctx.Err() == nil {
		t.Fatalf("migrate ended with code %d before it could be interrupted\n%s%s", code, out, said)
	}
}
