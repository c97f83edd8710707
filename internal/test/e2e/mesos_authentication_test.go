package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/program/dev/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
)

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
