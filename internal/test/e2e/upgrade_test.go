package e2e_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dev/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/released"
)

// releasedBinary returns the program of the release at commit.
func releasedBinary(t *testing.T, commit string) string {
	t.Helper()
	return fixture.Require(t, func() (string, error) { return released.Build(t.TempDir(), commit, "./cmd/ha-dispatcher") })
}

// release installs a program where the runbooks expect it on the host of node
// i.
func (c *cluster) release(t *testing.T, i int, program string) {
	t.Helper()
	to := filepath.Join(c.dir, "bin", c.Info().Nodes[i].ID)
	c.shell(t, "mkdir -p "+filepath.Dir(to)+"; install "+program+" "+to, true)
	c.Use(i, to)
}

// Nodes are upgraded one after another, following the runbook, and one of them
// is downgraded in between, while clients submit. Once all have been upgraded,
// the cluster has an id. From then on, it refuses a release with an older command
// set, which would ignore unknown entries.
func TestARollingUpgradeFromRealReleasesLosesNothing(t *testing.T) {
	t.Parallel()
	for _, r := range released.All {
		t.Run(r.Commit, func(t *testing.T) { rollingUpgrade(t, r) })
	}
}

func rollingUpgrade(t *testing.T, from released.Release) {
	old := releasedBinary(t, from.Commit)
	c := start(t, devcluster.Options{Binary: old})
	s := &story{cluster: c, journal: newJournal(c.dir), think: 60 * time.Millisecond}
	leader := c.ready(t)
	first, second := (leader+1)%3, (leader+2)%3
	for i := range c.nodes() {
		c.release(t, i, old)
		if err := os.Symlink(binary(t), filepath.Join(c.operator(t, i), "ha-dispatcher.new")); err != nil {
			t.Fatal(err)
		}
	}
	whileClientsSubmit(t, s, []int{0, 1, 2}, func(context.Context) {
		for step, change := range []struct {
			page string
			node int
		}{{"Upgrade", first}, {"Upgrade", second}, {"Roll back", second}, {"Upgrade", second}, {"Upgrade", leader}} {
			c.runbook(t, change.page, change.node, func() {
				if err := c.Signal(change.node, syscall.SIGTERM, true); err != nil {
					t.Fatal(err)
				}
				c.restart(t, change.node)
			})
			s.nextAcceptance(t, fmt.Sprint("step-", step), change.node)
			if change.page == "Upgrade" {
				registerDuringUpgrade(t, c.rest(change.node), fmt.Sprint("app-", step))
			}
		}
	})
	s.check(t)
	u := newUser(t)
	eventually(t, "the cluster to have an id", func() string {
		var cl api.Cluster
		if err := u.get(t.Context(), c.rest(0)+"/v1/cluster", &cl); err != nil {
			return err.Error()
		}
		if cl.ID == "" {
			return "none yet"
		}
		return ""
	})
	if from.CommandSet == fsm.CommandVersion {
		return
	}
	if err := c.Signal(2, syscall.SIGTERM, true); err != nil {
		t.Fatal(err)
	}
	c.release(t, 2, old)
	if err := c.StartNode(2); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the old release to be refused, by itself or by the others", func() string {
		for _, node := range []string{"n1", "n3"} {
			if log, err := os.ReadFile(c.LogFile(node)); err != nil || strings.Contains(string(log), "too old for the cluster") {
				return text(err)
			}
		}
		return "no log says so"
	})
	if c.Running(2) {
		if err := c.Kill(2); err != nil {
			t.Fatal(err)
		}
	}
	c.release(t, 2, binary(t))
	c.restart(t, 2) // converts its data directory
	c.ready(t)
	s.check(t)
}

// registerDuringUpgrade registers an application at a node that was just upgraded.
func registerDuringUpgrade(t *testing.T, url, id string) {
	t.Helper()
	body := fmt.Sprintf(`{"id":%q,"name":"app","driverUrl":"spark://CoarseGrainedScheduler@127.0.0.1:1","sparkHome":"/s","properties":{}}`, id)
	eventually(t, "an application to be accepted", func() string {
		resp, err := http.Post(url+"/v1/apps", "application/json", strings.NewReader(body))
		if err != nil {
			return err.Error()
		}
		defer resp.Body.Close()
		if resp.StatusCode >= http.StatusMultipleChoices {
			answer, _ := io.ReadAll(resp.Body)
			return fmt.Sprintf("%s: %s", resp.Status, answer)
		}
		return ""
	})
}

func text(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}
