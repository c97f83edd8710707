package e2e_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/port"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/dev/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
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
	if err != nil || len(logs) == 0 {
		t.Fatal("no log", err)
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
	if log := c.log(t, 1); !strings.Contains(log, filepath.Dir(logs[0])) || !strings.Contains(log, "cluster repair") {
		t.Errorf("the log of n2 does not name the file and the remedy:\n%s", log[max(0, len(log)-2000):])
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
	raft := port.Addr(t)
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
	moved := port.Addr(t)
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
		moved = append(moved, port.Addr(t))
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
