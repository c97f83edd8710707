package e2e_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/replica"
	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// All disks are lost, and three new nodes get the last backup. Drivers that the
// backup contains keep running, including one that was still waiting at the time,
// and the others are killed.
func TestTheRunbookRestoresABackupOnEachMesos(t *testing.T) {
	t.Parallel()
	onEachMesos(t, followRestoreRunbook)
}

func followRestoreRunbook(t *testing.T, opts devcluster.Options) {
	c := start(t, opts)
	c.ready(t)
	u, j := newUser(t), newJournal(c.dir)
	submit := func(name, cores, state string) string {
		driver := j.runs(name, "3600")
		driver.props = map[string]string{"spark.driver.cores": cores}
		id, o, err := u.submit(t.Context(), c.rest(0), driver, "")
		if o != acknowledged {
			t.Fatal(err)
		}
		c.in(t, u, id, state)
		return id
	}
	known := submit("known", "1", "RUNNING")
	ended := []string{submit("large", "40", "RUNNING"), submit("large-too", "40", "RUNNING")}
	waiting := submit("waiting", "40", "QUEUED") // there are two agents with 64 cpus
	c.runbook(t, "Back up", 1)
	later := submit("later", "1", "RUNNING")
	for _, id := range ended {
		if err := u.kill(t.Context(), c, id); err != nil {
			t.Fatal(err)
		}
		c.in(t, u, id, "KILLED")
	}
	c.in(t, u, waiting, "RUNNING")
	if len(processesOf(t, "/executors/"+later+"/")) == 0 {
		t.Error("no process of a running driver was found")
	}
	for i := range c.nodes() {
		if err := c.Kill(i); err != nil {
			t.Fatal(err)
		}
		if err := os.RemoveAll(filepath.Join(c.dir, c.Info().Nodes[i].ID)); err != nil {
			t.Fatal(err)
		}
	}
	for i := range c.nodes() {
		c.restart(t, i)
	}
	c.ready(t)
	if out := c.shell(t, "ha-dispatcher cluster snapshot restore "+c.operator(t, 1)+"/backup.snap", false); !strings.Contains(out, "--yes") {
		t.Errorf("want an unconfirmed restore to ask for --yes, got:\n%s", out)
	}
	if out := c.onHost(t, 1, commands(t, "Restore a backup")[1]); !strings.Contains(out, "3 running") {
		t.Errorf("want the restore to report '3 running', got:\n%s", out)
	}
	c.ready(t)
	c.in(t, u, known, "RUNNING")
	c.in(t, u, waiting, "RUNNING")
	for _, id := range ended {
		c.in(t, u, id, "LOST")
	}
	if out := c.shell(t, "ha-dispatcher cluster health", true); !strings.Contains(out, "is paused after a restore") {
		t.Errorf("want health to report the pause, got:\n%s", out)
	}
	review := commands(t, "After going back in time")
	if out := c.shell(t, review[0], false); !strings.Contains(out, "kill unknown task  "+later) {
		t.Errorf("want %s among the tasks that would be killed, got:\n%s", later, out)
	}
	if len(processesOf(t, "/executors/"+later+"/")) == 0 {
		t.Errorf("want %s to run until the cluster resumes", later)
	}
	c.shell(t, review[1], true)
	eventually(t, "the driver that the backup does not know to end", func() string {
		if left := processesOf(t, "/executors/"+later+"/"); len(left) > 0 {
			return strings.Join(left, "\n")
		}
		return ""
	})
	for _, id := range []string{known, waiting} {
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

// A byte of a node's log changes on disk. The node reports that and exits, and one
// command repairs it.
func TestTheRunbookRepairsADamagedNode(t *testing.T) {
	t.Parallel()
	c := start(t, devcluster.Options{})
	c.ready(t)
	u, j := newUser(t), newJournal(c.dir)
	finish := func(name string) string {
		id, _, err := u.submit(t.Context(), c.rest(0), j.runs(name, "0"), "")
		assert.NoError(t, err)
		eventually(t, "n2 to store the end of "+id, func() string {
			if all, err := u.drivers(t.Context(), c.rest(1), "stale"); err != nil || all[id].State != "FINISHED" {
				return fmt.Sprintf("got %q, error %v", all[id].State, err)
			}
			return ""
		})
		return id
	}
	id := finish("good")
	finish("later") // damage to the last write would look like a crash in the middle of it
	if err := c.Kill(1); err != nil {
		t.Fatal(err)
	}
	logs, err := filepath.Glob(filepath.Join(c.dir, "n2", "*", "*.wal"))
	assert.NoError(t, err)
	if len(logs) == 0 {
		t.Fatal("the files of n2's log: got none, want some")
	}
	content, err := os.ReadFile(logs[0])
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(logs[0], bytes.Replace(content, []byte("good"), []byte("evil"), 1), 0o600); err != nil {
		t.Fatal(err)
	}
	c.restart(t, 1)
	eventually(t, "the damaged node to end", func() string {
		if c.Running(1) {
			return "it runs"
		}
		return ""
	})
	if log := c.log(t, 1); !strings.Contains(log, filepath.Dir(logs[0])) {
		t.Errorf("want the directory %s in the log of n2:\n%s", filepath.Dir(logs[0]), log[max(0, len(log)-2000):])
	} else if !strings.Contains(log, "cluster repair") {
		t.Errorf("want the remedy \"cluster repair\" in the log of n2:\n%s", log[max(0, len(log)-2000):])
	}
	c.runbook(t, "Repair a node", 1)
	c.restart(t, 1)
	c.ready(t)
	eventually(t, "all to be well", func() string {
		var all map[string]api.Summary
		if all, err = u.drivers(t.Context(), c.rest(1), "stale"); err != nil || all[id].State != "FINISHED" {
			return fmt.Sprint("n2 says ", all, err)
		}
		return ""
	})
	c.allWell(t)
}

// Two of three nodes and their disks are lost. The third one has everything that was
// acknowledged, because it belonged to the majority.
func TestTheRunbookReplacesALostMajority(t *testing.T) {
	t.Parallel()
	c := start(t, devcluster.Options{})
	c.ready(t)
	u, j := newUser(t), newJournal(c.dir)
	id, o, err := u.submit(t.Context(), c.rest(1), j.runs("going-on", "3600"), "")
	if o != acknowledged {
		t.Fatal(err)
	}
	c.in(t, u, id, "RUNNING")
	eventually(t, "n2 to know it", func() string {
		all, err := u.drivers(t.Context(), c.rest(1), "stale")
		if err != nil || all[id].State != "RUNNING" {
			return fmt.Sprint(all, err)
		}
		return ""
	})
	for i := range c.nodes() {
		if err := c.Kill(i); err != nil {
			t.Fatal(err)
		}
	}
	c.runbook(t, "Recover from quorum loss", 1, func() {
		for _, lost := range []int{0, 2} {
			if err := os.RemoveAll(filepath.Join(c.dir, c.Info().Nodes[lost].ID)); err != nil {
				t.Fatal(err)
			}
		}
		for i := range c.nodes() {
			c.restart(t, i)
			c.serving(t, i)
		}
		eventually(t, "the survivor to lead", func() string {
			return text(u.get(t.Context(), c.Info().Nodes[1].WebUI+"/readyz", &struct{}{}))
		})
	})
	c.ready(t)
	c.allWell(t)
	c.in(t, u, id, "RUNNING")
	if err := u.kill(t.Context(), c, id); err != nil {
		t.Fatal(err)
	}
	c.in(t, u, id, "KILLED")
	if runs := j.read(t)["going-on"]; len(runs) != 1 {
		t.Errorf("it ran %d times", len(runs))
	}
}

// A node is started without --peers and should join the cluster. Because it has
// founded its own cluster, it is refused, and the error explains how to proceed.
// When it is removed again, it reports that.
func TestTheRunbookAddsAndRemovesANode(t *testing.T) {
	t.Parallel()
	c := start(t, devcluster.Options{})
	c.ready(t)
	raft := netutil.ReserveAddr(t)
	c.elsewhere = []string{"host4:7177", raft}
	stop := c.serve(t, "n4", raft)
	if out := c.shell(t, "ha-dispatcher cluster join n4 "+raft, false); !strings.Contains(out, "--peers none") {
		t.Errorf("the refusal does not explain what to do: %s", out)
	}
	stop()
	if err := os.RemoveAll(filepath.Join(c.dir, "n4")); err != nil {
		t.Fatal(err)
	}
	c.serve(t, "n4", raft, "--peers", "none")
	c.runbook(t, "Add a node", 0)
	c.allWell(t)
	if out := c.shell(t, "ha-dispatcher cluster remove n5", false); !strings.Contains(out, "no such member") {
		t.Errorf("removal of nobody: %s", out)
	}
	c.runbook(t, "Remove a node", 0)
	ask := "ha-dispatcher cluster health --server $(grep -o 'http://[^\"]*' n4.again | head -1) || true"
	eventually(t, "n4 to say that it was removed", func() string {
		if out := c.shell(t, ask, true); !strings.Contains(out, "n4 is no longer a member") || !strings.Contains(out, "--peers none") {
			return out
		}
		return ""
	})
	leader := c.ready(t)
	c.shell(t, "ha-dispatcher cluster remove "+c.Info().Nodes[leader].ID, true)
	if err := c.Signal(leader, syscall.SIGTERM, true); err != nil {
		t.Fatal(err)
	}
	c.allWell(t)
}

// The node with the new disk gets its vote back, so the cluster can tolerate another
// failure.
func TestTheRunbookReplacesADisk(t *testing.T) {
	t.Parallel()
	c := start(t, devcluster.Options{})
	c.ready(t)
	if err := c.Kill(1); err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(filepath.Join(c.dir, "n2")); err != nil {
		t.Fatal(err)
	}
	c.restart(t, 1)
	c.runbook(t, "Replace a disk", 1)
	if err := c.Kill(0); err != nil {
		t.Fatal(err)
	}
	s := &story{cluster: c, journal: newJournal(c.dir)}
	s.nextAcceptance(t, "after", 1)
}

// The nodes get new certificates and then a new CA, while clients submit without
// interruption.
func TestTheRunbookRenewsCertificates(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	hosts := func(id string) string { return filepath.Join(dir, "etc", id) }
	// create runs the command for certificates, and gives each node its files.
	create := func(ca string, to func(id string) string) {
		t.Helper()
		if code, out := run(t, "tls", "create", "--dir", filepath.Join(dir, ca), "n1=127.0.0.1", "n2=127.0.0.1", "n3=127.0.0.1"); code != 0 {
			t.Fatalf("'tls create' exited with %d, want 0:\n%s", code, out)
		}
		for _, id := range []string{"n1", "n2", "n3"} {
			if err := errors.Join(os.RemoveAll(to(id)), os.CopyFS(to(id), os.DirFS(filepath.Join(dir, ca, id)))); err != nil {
				t.Fatal(err)
			}
		}
	}
	create("certs", hosts)
	c := start(t, devcluster.Options{
		DataDir:  dir,
		Place:    func(k int) (string, []string) { return "127.0.0.1", []string{"env", "-C", hosts(fmt.Sprint("n", k+1))} },
		NodeArgs: []string{"--raft-cert", "node.pem", "--raft-key", "node.key", "--raft-ca", "ca.pem"},
		Conf:     []string{"spark.mesos.maxDrivers=100000"}, // on a busy machine, clients submit faster than drivers run
	})
	s := &story{cluster: c, journal: newJournal(c.dir), think: 60 * time.Millisecond}
	operator := func(id string) string { return filepath.Join(dir, "operator", id, "new") }
	whileClientsSubmit(t, s, []int{0, 1, 2}, func(context.Context) {
		create("certs", operator)
		for i := range c.nodes() {
			c.runbook(t, "Renew certificates", i)
		}
		create("new-certs", operator)
		steps := commands(t, "Change the CA")
		last := len(steps) - 1
		for _, step := range steps[:last] {
			for i := range c.nodes() {
				c.onHost(t, i, step)
			}
		}
		c.shell(t, steps[last], true)
		create("certs", operator)
		c.runbook(t, "Renew certificates", 0) // with the old CA, it could not rejoin below
	})
	for _, sub := range s.subs {
		if sub.outcome != acknowledged {
			t.Errorf("outcome of submission %s = %s (%v), want it acknowledged", sub.name, sub.outcome, sub.err)
		}
	}
	for i := range c.nodes() { // with only the new files
		if err := c.Signal(i, syscall.SIGTERM, true); err != nil {
			t.Fatal(err)
		}
		c.restart(t, i)
		c.allWell(t)
	}
	s.check(t)
}

func TestTheRunbookMovesANode(t *testing.T) {
	t.Parallel()
	c := start(t, devcluster.Options{})
	c.ready(t)
	if err := c.Signal(1, syscall.SIGTERM, true); err != nil {
		t.Fatal(err)
	}
	moved := netutil.ReserveAddr(t)
	c.serve(t, "n2", moved)
	c.elsewhere = []string{"new-host2:7177", moved}
	c.runbook(t, "Move a node to another address", 1)
	c.allWell(t)
	c.shell(t, "ha-dispatcher cluster transfer n2", true) // it can lead from its new address
}

func TestTheRunbookChangesAllAddresses(t *testing.T) {
	t.Parallel()
	c := start(t, devcluster.Options{})
	c.ready(t)
	u, j := newUser(t), newJournal(c.dir)
	id, _, err := u.submit(t.Context(), c.rest(0), j.runs("going-on", "3600"), "")
	assert.NoError(t, err)
	c.in(t, u, id, "RUNNING")
	steps := commands(t, "Change all addresses")
	c.onHost(t, 0, steps[0])
	var moved, peers []string
	for i, n := range c.Info().Nodes {
		assert.NoError(t, c.Signal(i, syscall.SIGTERM, true))
		moved = append(moved, netutil.ReserveAddr(t))
		peers = append(peers, n.ID+"="+moved[i])
		c.elsewhere = append(c.elsewhere, fmt.Sprintf("new-host%d:7177", i+1), moved[i])
	}
	for i := range moved {
		c.onHost(t, i, steps[1])
	}
	for i, n := range c.Info().Nodes {
		_, restPort, _ := net.SplitHostPort(address(c.rest(i)))
		c.serve(t, n.ID, moved[i], "--peers", strings.Join(peers, ","), "--port", restPort)
	}
	c.onHost(t, 0, steps[2])
	c.shell(t, "ha-dispatcher cluster verify", true)
	c.in(t, u, id, "RUNNING")
	assert.NoError(t, u.kill(t.Context(), c, id))
	c.in(t, u, id, "KILLED")
	if runs := j.read(t)["going-on"]; len(runs) != 1 {
		t.Errorf("it ran %d times", len(runs))
	}
}

func TestADrillOfARecoveryLeavesTheStoppedClusterAlone(t *testing.T) {
	t.Parallel()
	c := start(t, devcluster.Options{})
	c.ready(t)
	u, j := newUser(t), newJournal(c.dir)
	id, _, err := u.submit(t.Context(), c.rest(0), j.runs("going-on", "3600"), "")
	assert.NoError(t, err)
	c.in(t, u, id, "RUNNING")
	var peers, spares, restPorts []string
	for i, n := range c.Info().Nodes {
		assert.NoError(t, c.Signal(i, syscall.SIGTERM, true))
		_, restPort, _ := net.SplitHostPort(netutil.ReserveAddr(t))
		spares, restPorts = append(spares, netutil.ReserveAddr(t)), append(restPorts, restPort)
		peers = append(peers, n.ID+"="+spares[i])
	}
	for i, n := range c.Info().Nodes {
		dir := filepath.Join(c.dir, "copy-of-"+n.ID)
		c.shell(t, fmt.Sprintf("cp -a %s %s; ha-dispatcher cluster recover --offline %[2]s --peers %s --yes --drill",
			filepath.Join(c.dir, n.ID), dir, strings.Join(peers, ",")), true)
		c.serve(t, n.ID, spares[i], "--data-dir", dir, "--peers", strings.Join(peers, ","), "--port", restPorts[i])
	}
	server := " --server http://127.0.0.1:" + restPorts[0]
	assert.Contains(t, c.shell(t, "ha-dispatcher list"+server, true), id)
	assert.Contains(t, c.shell(t, "ha-dispatcher cluster health"+server, false), "drill")

	for i := range c.Info().Nodes {
		assert.NoError(t, c.StartNode(i))
	}
	c.ready(t)
	assert.NoError(t, u.kill(t.Context(), c, id))
	c.in(t, u, id, "KILLED")
}

func TestTheRunbookTestsABackupWithoutTouchingTheCluster(t *testing.T) {
	t.Parallel()
	c := start(t, devcluster.Options{})
	c.ready(t)
	u, j := newUser(t), newJournal(c.dir)
	submit := func(name string) string {
		id, _, err := u.submit(t.Context(), c.rest(0), j.runs(name, "3600"), "")
		assert.NoError(t, err)
		c.in(t, u, id, "RUNNING")
		return id
	}
	earlier := submit("earlier")
	c.shell(t, "ha-dispatcher cluster snapshot save backup.snap", true)
	later := submit("later")
	c.shell(t, "ha-dispatcher cluster snapshot restore backup.snap --drill", false)

	steps := commands(t, "Test a backup")
	script := strings.TrimSpace(steps[0]) + " >spare.log 2>&1 &\ntrap 'kill $!; wait' EXIT\n" + steps[1] + steps[2] +
		"ha-dispatcher cluster health --server http://127.0.0.1:17077 || echo exit $?"
	var ports []string
	for _, example := range []string{"17077", "18081", "17177"} {
		_, free, _ := net.SplitHostPort(netutil.ReserveAddr(t))
		ports = append(ports, example, free)
	}
	out := c.shell(t, strings.NewReplacer(ports...).Replace(script), true)
	if !strings.Contains(out, earlier) || !strings.Contains(out, "only for a restore drill") || !strings.Contains(out, "exit 3") {
		t.Errorf("got this, want %s on a node that refuses submissions:\n%s", earlier, out)
	}
	t.Log(out)
	c.in(t, u, later, "RUNNING")
}

func TestTheRunbookUndoesARecovery(t *testing.T) {
	t.Parallel()
	c := start(t, devcluster.Options{})
	c.ready(t)
	u := newUser(t)
	id, _, err := u.submit(t.Context(), c.rest(0), newJournal(c.dir).runs("before", "0"), "")
	assert.NoError(t, err)
	c.in(t, u, id, "FINISHED")
	for i := range c.nodes() {
		assert.NoError(t, c.Kill(i))
	}
	c.onHost(t, 1, commands(t, "Recover from quorum loss")[0])
	c.restart(t, 1)
	c.serving(t, 1)
	old := []int{0, 2}
	for _, i := range old {
		c.restart(t, i)
		eventually(t, "an old node to stop", func() string {
			if c.Running(i) || !strings.Contains(c.log(t, i), "cluster revive") {
				return "it runs, or has given no advice"
			}
			return ""
		})
	}
	assert.NoError(t, c.Kill(1))
	assert.NoError(t, os.RemoveAll(filepath.Join(c.dir, "n2")))
	for _, i := range old {
		c.onHost(t, i, commands(t, "Undo a recovery")[0])
	}
	for i := range c.nodes() {
		c.restart(t, i)
	}
	eventually(t, "n2 to get the old cluster's data", func() string {
		if all, err := u.drivers(t.Context(), c.rest(1), "stale"); all[id].State != "FINISHED" {
			return "it lacks the driver " + text(err)
		}
		return ""
	})
}

// The operator repairs the only survivor instead of recovering it, and starts it before noticing the mistake.
func TestTheRunbookUndoesARepair(t *testing.T) {
	t.Parallel()
	c := start(t, devcluster.Options{})
	c.ready(t)
	u, j := newUser(t), newJournal(c.dir)
	id, _, err := u.submit(t.Context(), c.rest(1), j.runs("before", "0"), "")
	assert.NoError(t, err)
	eventually(t, "n2 to know that it has finished", func() string {
		if all, err := u.drivers(t.Context(), c.rest(1), "stale"); all[id].State != "FINISHED" {
			return "not yet " + text(err)
		}
		return ""
	})
	for i := range c.nodes() {
		assert.NoError(t, c.Kill(i))
	}
	c.onHost(t, 1, "mkdir -p /var/lib/ha-dispatcher/files; touch /var/lib/ha-dispatcher/files/linked")
	kept := filepath.Join(c.dir, "n2", "set-aside-1")
	if out := c.runbook(t, "Repair a node", 1); !strings.Contains(out, kept) {
		t.Errorf("the repair does not name %s:\n%s", kept, out)
	}
	c.restart(t, 1)
	c.serving(t, 1)
	assert.NoError(t, c.Kill(1))

	c.runbook(t, "Undo a repair", 1)
	c.runbook(t, "Recover from quorum loss", 1, func() {
		assert.NoError(t, os.RemoveAll(filepath.Join(c.dir, "n1")))
		assert.NoError(t, os.RemoveAll(filepath.Join(c.dir, "n3")))
		for i := range c.nodes() {
			c.restart(t, i)
			c.serving(t, i)
		}
		eventually(t, "the survivor to lead", func() string {
			return text(u.get(t.Context(), c.Info().Nodes[1].WebUI+"/readyz", &struct{}{}))
		})
	})
	c.allWell(t)
	c.in(t, u, id, "FINISHED")
	if out := c.shell(t, "ha-dispatcher cluster health || true", true); !strings.Contains(out, kept) {
		t.Errorf("health does not mention %s:\n%s", kept, out)
	}
}

// forgetful is a state machine with a bug: it skips the commands that contain a word.
type forgetful struct {
	replica.Machine
	word    string
	skipped *atomic.Uint64 // the index of the latest skipped command
}

func (m forgetful) Apply(e raftstore.Entry) []byte {
	if bytes.Contains(e.Data, []byte(m.word)) {
		m.skipped.Store(e.Index)
		return nil
	}
	return m.Machine.Apply(e)
}

// replayWithABug runs a stopped node until it has saved a wrong state, with valid checksums.
func replayWithABug(t *testing.T, dir, word string) {
	t.Helper()
	info, err := raftstore.Inspect(dir, "")
	if err != nil {
		t.Fatal(err)
	}
	// SaveSnapshot would not do: once the node has learned that its state differs, it passes on the leader's state and stores nothing.
	cfg := raftstore.Config{
		NodeID: info.NodeID, DataDir: dir, Logger: slog.New(slog.DiscardHandler), SnapshotThreshold: 1, SnapshotInterval: 50 * time.Millisecond,
	}
	for _, m := range info.Members {
		cfg.Peers = append(cfg.Peers, raftstore.Peer{ID: m.ID, Addr: m.Addr})
	}
	machine := forgetful{replica.Machine{State: fsm.New()}, word, new(atomic.Uint64)}
	s, err := raftstore.Open(t.Context(), cfg, machine)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Crash()
	eventually(t, "a snapshot of the wrong state", func() string {
		if skipped, saved := machine.skipped.Load(), s.Status().SnapshotAt; skipped == 0 || saved < skipped {
			return fmt.Sprintf("the skipped command has the index %d, and the snapshot %d", skipped, saved)
		}
		return ""
	})
}

func TestTheRunbookRepairsANodeWhoseStateDiffers(t *testing.T) {
	t.Parallel()
	c := start(t, devcluster.Options{NodeArgs: []string{"--backup-dir", t.TempDir(), "--backup-interval", "1s"}})
	c.ready(t)
	c.allWell(t)
	prints := func(command string, want ...string) {
		t.Helper()
		eventually(t, command, func() string {
			out := c.shell(t, command+" 2>&1 || echo exit $?", true)
			if slices.ContainsFunc(want, func(w string) bool { return !strings.Contains(out, w) }) {
				return fmt.Sprintf("got %q, want %q in it", out, want)
			}
			return ""
		})
	}
	if err := c.Kill(1); err != nil {
		t.Fatal(err)
	}
	prints("ha-dispatcher cluster verify n2", "exit 2")
	prints("ha-dispatcher cluster verify", "n2 could not be compared", "exit 3")

	c.ready(t)
	c.shell(t, "ha-dispatcher submit --wait --name overlooked --command true", true)
	replayWithABug(t, filepath.Join(c.dir, "n2"), "overlooked")
	c.restart(t, 1)
	prints("ha-dispatcher cluster verify", "the state differs on n2;", "exit 1")
	prints("ha-dispatcher cluster health", "problem: n2: its state differs from the majority's", "exit 1")
	prints("ha-dispatcher cluster health", "would replace good backups")

	if err := c.Kill(1); err != nil {
		t.Fatal(err)
	}
	c.runbook(t, "Repair a node whose state differs", 1, func() { c.restart(t, 1) })
	c.allWell(t)
}

// A driver is submitted with a password. Then the nodes are told to encrypt their data, and later get
// another key. Each time, no file of a node and no backup shows the password any more.
func TestTheRunbookEncryptsTheData(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	etc := func(k int) string { return filepath.Join(dir, "etc", fmt.Sprint("n", k+1)) }
	for k := range 3 {
		if err := errors.Join(os.MkdirAll(etc(k), 0o755), os.WriteFile(filepath.Join(etc(k), "ha-dispatcher.conf"), nil, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	c := start(t, devcluster.Options{
		DataDir:  dir,
		Place:    func(k int) (string, []string) { return "127.0.0.1", []string{"env", "-C", etc(k)} },
		NodeArgs: []string{"--config", "ha-dispatcher.conf"},
	})
	c.ready(t)
	u, driver := newUser(t), newJournal(dir).runs("d", "0")
	driver.props = map[string]string{"spark.mesos.driverEnv.PASSWORD": "swordfish"}
	id, o, err := u.submit(t.Context(), c.rest(0), driver, "")
	if o != acknowledged {
		t.Fatal(err)
	}
	c.in(t, u, id, "FINISHED")
	shown := func() string {
		for i := range c.nodes() {
			c.backup(t, i, filepath.Join(c.operator(t, i), "backup.snap"))
		}
		return c.shell(t, "grep -rls swordfish n1 n2 n3 operator || true", true)
	}
	if out := shown(); strings.Count(out, "backup.snap") != 3 {
		t.Errorf("the files that the search finds: got %q, want 3 backups among them", out)
	} else if strings.Count(out, "\n") < 9 {
		t.Errorf("the files that the search finds: got %q, want at least 9", out)
	}
	for _, section := range []string{"Encrypt the data", "Change the encryption key"} {
		steps := commands(t, section)
		c.onHost(t, 0, steps[0]+steps[0])
		for i := range c.nodes() {
			if i > 0 {
				c.shell(t, "cp operator/n1/encryption.keys "+c.operator(t, i), true)
			}
			c.onHost(t, i, steps[1])
			c.onHost(t, i, "echo 'encryption-key-file = /etc/ha-dispatcher/encryption.keys' > /etc/ha-dispatcher/ha-dispatcher.conf")
			if err := c.Signal(i, syscall.SIGTERM, true); err != nil {
				t.Fatal(err)
			}
			c.restart(t, i)
			c.onHost(t, i, steps[2])
			c.onHost(t, i, steps[1]) // repeating a step does no harm
		}
		if out := shown(); out != "" {
			t.Errorf("%s: the password is in %s", section, out)
		}
	}
	c.withoutItsKey(t, 1)
	c.losesItsDisksAndKeys(t)
	c.in(t, u, id, "FINISHED")
}

// backup asks node i itself, where the command would always ask the leader.
func (c *cluster) backup(t *testing.T, i int, file string) {
	t.Helper()
	eventually(t, "a backup", func() string {
		r, err := http.Get(c.rest(i) + "/v1/cluster/snapshot")
		if err != nil {
			return err.Error()
		}
		defer r.Body.Close()
		raw, err := io.ReadAll(r.Body)
		if err != nil || r.StatusCode != http.StatusOK {
			return fmt.Sprint(r.Status, err)
		}
		if err := os.WriteFile(file, raw, 0o600); err != nil {
			t.Fatal(err)
		}
		return ""
	})
}

// withoutItsKey starts a node whose file has only the key of somebody else. It refuses, and is fine
// when the right file is back.
func (c *cluster) withoutItsKey(t *testing.T, i int) {
	t.Helper()
	if err := c.Signal(i, syscall.SIGTERM, true); err != nil {
		t.Fatal(err)
	}
	id := c.Info().Nodes[i].ID
	keys := filepath.Join(c.dir, "etc", id, "encryption.keys")
	for _, offline := range []string{"members", "snapshot save offline.snap", "recover --yes --peers " + id + "=127.0.0.1:1"} {
		offline = "ha-dispatcher cluster " + offline + " --offline " + id
		if out := c.shell(t, offline, false); !strings.Contains(out, "Use --encryption-key-file") {
			t.Errorf("%s: want advice to use --encryption-key-file, got:\n%s", offline, out)
		}
	}
	c.shell(t, "ha-dispatcher cluster members --encryption-key-file "+keys+" --offline "+id, true)
	c.shell(t, "mv "+keys+" right; openssl rand -base64 32 > "+keys, true)
	c.restart(t, i)
	eventually(t, "the node to end", func() string {
		if c.Running(i) {
			return "it runs"
		}
		return ""
	})
	log := c.log(t, i)
	log = log[max(0, len(log)-1000):]
	assert.Contains(t, log, "--encryption-key-file", keys)
	assert.NotContains(t, log, "repair")
	c.shell(t, "mv right "+keys, true)
	c.restart(t, i)
	c.allWell(t)
}

// losesItsDisksAndKeys replaces all nodes by new ones with other keys. They get the backup from an
// operator who has its key.
func (c *cluster) losesItsDisksAndKeys(t *testing.T) {
	t.Helper()
	for i, n := range c.Info().Nodes {
		if err := c.Kill(i); err != nil {
			t.Fatal(err)
		}
		c.shell(t, "rm -r "+n.ID+"; openssl rand -base64 32 > etc/"+n.ID+"/encryption.keys", true)
	}
	for i := range c.nodes() {
		c.restart(t, i)
	}
	c.ready(t)
	for _, command := range []string{"inspect backup.snap", "restore backup.snap --yes"} {
		command = "cd operator/n1; ha-dispatcher cluster snapshot " + command
		for _, keys := range []string{"", " --encryption-key-file ../../etc/n1/encryption.keys"} {
			if out := c.shell(t, command+keys, false); !strings.Contains(out, "Use --encryption-key-file") && !strings.Contains(out, "restore --encryption-key-file") {
				t.Errorf("%s%s: want advice to use --encryption-key-file, got:\n%s", command, keys, out)
			}
		}
		c.shell(t, command+" --encryption-key-file encryption.keys", true)
	}
}

// An operator creates a token with the one in the file. It works on all nodes, outlives
// them, and ends everywhere when it is revoked.
func TestTheRunbookCreatesRevokesAndRenewsATokenOnAllNodes(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	const first = "first-token-0123456789"
	files := filepath.Join(dir, "etc", "n1")
	if err := os.MkdirAll(files, 0o700); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(files, "tokens")
	if err := os.WriteFile(file, []byte("# of the nodes\nadmin:"+first+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c := start(t, devcluster.Options{DataDir: dir, NodeArgs: []string{"--auth-tokens", file, jobsAsNodeUser}})
	c.ready(t)
	submits := func(when string, good bool) {
		t.Helper()
		for i := range c.nodes() {
			if !good { // a node accepts the token until it has heard of the revocation
				c.shell(t, "ha-dispatcher list --server "+c.rest(i)+" --token-file "+file, true)
			}
			out := c.shell(t, "ha-dispatcher submit --server "+c.rest(i)+" --token-file "+c.operator(t, 0)+"/ci.token --command date", good)
			if !good && !strings.Contains(out, "revoked") {
				t.Errorf("%s: want node %d to say that the token was revoked, got:\n%s", when, i, out)
			}
		}
	}
	snapshot := func(args string) {
		t.Helper()
		c.shell(t, "ha-dispatcher cluster snapshot "+args+" --token-file "+file, true)
	}
	steps := commands(t, "Create a token")
	if len(steps) != 2 {
		t.Fatalf("the runbook has %d blocks of commands, want one to create and one to revoke", len(steps))
	}
	c.shell(t, c.forHost(t, 0, steps[0]), true)
	submits("created", true)
	for i := range c.nodes() {
		if err := c.Kill(i); err != nil {
			t.Fatal(err)
		}
	}
	for i := range c.nodes() {
		c.restart(t, i)
	}
	submits("all nodes restarted", true)
	out := c.shell(t, "ha-dispatcher cluster snapshot save backup.snap --token-file "+c.operator(t, 0)+"/ci.token", false)
	if !strings.Contains(out, "needs the role 'operate'") {
		t.Errorf("want a backup with the new token to be refused for its role, got:\n%s", out)
	}
	snapshot("save backup.snap")
	c.shell(t, c.forHost(t, 0, steps[1]), true)
	submits("revoked", false)
	snapshot("restore backup.snap --yes")
	submits("restored", false)
	c.onHost(t, 0, "rm ci.token")
	c.shell(t, c.forHost(t, 0, steps[0]), true)

	renewal := commands(t, "Renew a token")
	if len(renewal) != 2 {
		t.Fatalf("the runbook has %d blocks of commands for a renewal, want one to create and one to revoke", len(renewal))
	}
	const try = "ha-dispatcher submit --json --run-name report --command 'sleep 600' --token-file "
	c.onHost(t, 0, try+"ci.token")
	c.onHost(t, 0, renewal[0])
	c.onHost(t, 0, renewal[1])
	submits("renewed", false)
	if out := c.onHost(t, 0, try+"ci-2.token"); !strings.Contains(out, "attached to") {
		t.Errorf("want a retry with the renewed token to attach to the old token's run, got:\n%s", out)
	}
}
