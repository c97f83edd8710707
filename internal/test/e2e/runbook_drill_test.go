package e2e_test

import (
	"net"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/port"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/dev/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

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
		_, free, _ := net.SplitHostPort(port.Addr(t))
		ports = append(ports, example, free)
	}
	out := c.shell(t, strings.NewReplacer(ports...).Replace(script), true)
	if !strings.Contains(out, earlier) || !strings.Contains(out, "only for a restore drill") || !strings.Contains(out, "exit 3") {
		t.Errorf("got this, want %s on a node that refuses submissions:\n%s", earlier, out)
	}
	t.Log(out)
	c.in(t, u, later, "RUNNING")
}
