package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/released"
)

// refusal matches what an old release logs about a cluster, or a data directory, that has left it behind.
var refusal = regexp.MustCompile("too old for the cluster|unknown format version|needs command set")

// release installs a program where the runbooks expect it on the host of node
// i.
func (c *cluster) release(t *testing.T, i int, program string) {
	t.Helper()
	to := filepath.Join(c.dir, "bin", c.Info().Nodes[i].ID)
	c.shell(t, "mkdir -p "+filepath.Dir(to)+"; install "+program+" "+to, true)
	c.SetBinary(i, to)
}

// Nodes are upgraded one after another, following the runbook, and one of them is downgraded in between, while clients
// submit. Once all have been upgraded, the cluster refuses a release with an older command set, which would ignore unknown entries.
func TestARollingUpgradeFromARealReleaseLosesNothing(t *testing.T) {
	t.Parallel()
	old := releasedBinary(t)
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
	if released.Last.CommandSet == fsm.CommandVersion {
		return
	}
	c.awaitNewCommandSet(t)
	if err := c.Signal(2, syscall.SIGTERM, true); err != nil {
		t.Fatal(err)
	}
	c.release(t, 2, old)
	if err := c.StartNode(2); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the old release to be refused, by itself or by the others", func() string {
		for _, node := range []string{"n1", "n3"} {
			if log, err := os.ReadFile(c.LogFile(node)); err != nil || refusal.Match(log) {
				return text(err)
			}
		}
		return "no log says so"
	})
	eventually(t, "the old release to end", func() string {
		if !c.Running(2) {
			return ""
		}
		return text(c.Kill(2)) // fails if it is just ending by itself
	})
	c.release(t, 2, binary(t))
	c.restart(t, 2)
	c.ready(t)
	s.check(t)
}

// With the hold of the runbook, all nodes are upgraded, do some work, and are rolled back. They are then upgraded
// for good, after which the old release refuses their data.
func TestAHeldUpgradeFromARealReleaseCanBeUndone(t *testing.T) {
	t.Parallel()
	u := startHeldUpgrade(t)
	whileClientsSubmit(t, u.story, []int{0, 1, 2}, func(context.Context) { u.upgradeTwice(t) })
	u.check(t)
	u.checkRefusal(t)
	u.foundMixedCluster(t)
}

// upgradeLine matches a line that the runbook adds to the configuration file. Only properties qualify, because the old
// release ignores those that it doesn't know, and refuses any other unknown key.
var upgradeLine = regexp.MustCompile(`(?m)^ *(conf = .*\n)`)

// upgradeLines returns what the runbook "Upgrade" adds to the configuration file: the hold, and the lines that stay.
func upgradeLines(t *testing.T) (hold, lasting string) {
	t.Helper()
	page, err := os.ReadFile("../../../docs/runbooks.md")
	assert.NoError(t, err)
	_, runbook, _ := strings.Cut(string(page), "\n## Upgrade\n")
	runbook, _, _ = strings.Cut(runbook, "\n#")
	for _, match := range upgradeLine.FindAllStringSubmatch(runbook, -1) {
		lasting += match[1]
	}
	hold = fmt.Sprintf("conf = %s=%d\n", sparkconf.HoldCommandSet.Name, released.Last.CommandSet)
	assert.Contains(t, lasting, hold)
	return hold, strings.Replace(lasting, hold, "", 1)
}

// A cluster is installed as the manual of the last release says. With the lines of the runbook, each node's file starts
// either release, so that a rollback only has to replace the program.
func TestOneConfigurationFileStartsARealReleaseAndTheNext(t *testing.T) {
	t.Parallel()
	old := releasedBinary(t)
	opts := devcluster.Options{Binary: old, DataDir: shortDir(t)}
	c := start(t, byTheManual(t, released.Source(t)+"/docs", old, opts, "127.0.0.0/8"))
	c.ready(t)
	hold, lasting := upgradeLines(t)
	var peers []string
	for _, n := range c.Info().Nodes {
		peers = append(peers, n.ID+"="+n.Raft)
		file := filepath.Join(c.dir, "certs", n.ID, "ha-dispatcher.conf")
		installed, err := os.ReadFile(file)
		assert.NoError(t, err)
		assert.NoError(t, os.WriteFile(file, append(installed, hold+lasting...), 0o600))
	}
	// As for the nodes, flags replace the manual's hosts.
	hosts := " --host " + assert.Must(url.Parse(c.rest(0))).Hostname() + " --peers " + strings.Join(peers, ",")
	for _, program := range []string{binary(t), old} {
		c.shell(t, program+" config check certs/n1/ha-dispatcher.conf"+hosts, true)
		for i := range c.nodes() {
			assert.NoError(t, c.Signal(i, syscall.SIGTERM, true))
			c.SetBinary(i, program)
			c.restart(t, i)
			c.allWell(t)
		}
		c.shell(t, program+" submit --wait --command true", true)
	}
}

// heldUpgrade is a cluster whose nodes share a configuration file, which each reads when it starts.
type heldUpgrade struct {
	*story
	old    string // the program
	config string
	steps  int
}

func startHeldUpgrade(t *testing.T) *heldUpgrade {
	u := &heldUpgrade{old: releasedBinary(t), config: filepath.Join(t.TempDir(), "ha-dispatcher.conf")}
	touch(t, u.config)
	c := start(t, devcluster.Options{Binary: u.old, NodeArgs: []string{"--config", u.config}})
	u.story = &story{cluster: c, journal: newJournal(c.dir), think: 500 * time.Millisecond}
	for i := range c.nodes() {
		c.release(t, i, u.old)
		assert.NoError(t, os.Symlink(binary(t), filepath.Join(c.operator(t, i), "ha-dispatcher.new")))
	}
	return u
}

func (u *heldUpgrade) upgradeTwice(t *testing.T) {
	c := u.cluster
	hold, lasting := upgradeLines(t)
	u.onEachNode(t, "Upgrade", hold+lasting)
	u.awaitHolds(t, 3)
	c.shell(t, "ha-dispatcher cluster snapshot save held.snap", true)
	u.onEachNode(t, "Roll back", hold+lasting)
	u.awaitHolds(t, 0)
	u.onEachNode(t, "Upgrade", hold+lasting)
	u.awaitHolds(t, 3)
	u.onEachNode(t, "Finish an upgrade", lasting)
	u.awaitHolds(t, 0)
	c.awaitNewCommandSet(t)
}

// onEachNode follows a runbook on all nodes, the leader last, and restarts them with this configuration.
func (u *heldUpgrade) onEachNode(t *testing.T, page, config string) {
	c := u.cluster
	assert.NoError(t, os.WriteFile(u.config, []byte(config), 0o644))
	leader := c.ready(t)
	for _, i := range []int{(leader + 1) % 3, (leader + 2) % 3, leader} {
		c.runbook(t, page, i, func() {
			assert.NoError(t, c.Signal(i, syscall.SIGTERM, true))
			c.restart(t, i)
		})
		u.steps++
		u.nextAcceptance(t, fmt.Sprint("step-", u.steps), i)
	}
}

func (u *heldUpgrade) awaitHolds(t *testing.T, want int) {
	t.Helper()
	for _, flag := range []string{"", "--json"} {
		eventually(t, fmt.Sprint("health to show ", want, " holds"), func() string {
			out, err := u.cluster.operate(t.Context(), binary(t), "ha-dispatcher cluster health "+flag)
			if err != nil || strings.Count(out, "holds the cluster") != want {
				return fmt.Sprint(out, err)
			}
			return ""
		})
	}
}

// awaitNewCommandSet waits until the cluster has left the set of the last release, which its backups show.
func (c *cluster) awaitNewCommandSet(t *testing.T) {
	t.Helper()
	const inspect = "rm -f set.snap; ha-dispatcher cluster snapshot save set.snap; ha-dispatcher cluster snapshot inspect --json set.snap"
	eventually(t, "the new command set", func() string {
		out, err := c.operate(t.Context(), binary(t), inspect)
		if err != nil || !strings.Contains(out, fmt.Sprintf(`"version": %d`, fsm.CommandVersion)) {
			return fmt.Sprint(out, err)
		}
		return ""
	})
}

// checkRefusal checks that the old release neither saves nor serves the data of an upgraded node.
func (u *heldUpgrade) checkRefusal(t *testing.T) {
	c := u.cluster
	assert.NoError(t, c.Kill(2))
	save := " cluster snapshot save --offline n3 offline.snap"
	if out := c.shell(t, u.old+save, false); !refusal.MatchString(out) {
		t.Errorf("the old release does not say why it saves nothing: %s", out)
	}
	c.release(t, 2, u.old)
	c.restart(t, 2)
	eventually(t, "the old release to refuse the data", func() string {
		if c.Running(2) || !refusal.MatchString(c.log(t, 2)) {
			return "it has not"
		}
		return ""
	})
	c.shell(t, "ha-dispatcher"+save, true)
}

// foundMixedCluster starts over with the new release on the first node, and the old one on the last, which
// restores the backup from the hold.
func (u *heldUpgrade) foundMixedCluster(t *testing.T) {
	c := u.cluster
	assert.NoError(t, errors.Join(c.Kill(0), c.Kill(1)))
	for _, n := range c.Info().Nodes {
		assert.NoError(t, os.RemoveAll(filepath.Join(c.dir, n.ID)))
	}
	for i := range c.nodes() {
		c.restart(t, i)
	}
	c.ready(t)
	c.allWell(t)
	c.shell(t, "ha-dispatcher cluster transfer n3; "+u.old+" cluster snapshot restore held.snap --yes", true)
	assert.NoError(t, c.Kill(0))
	c.shell(t, u.old+" cluster snapshot save --offline n1 mixed.snap", true)
}

// registerDuringUpgrade registers an application at a node that was just upgraded.
func registerDuringUpgrade(t *testing.T, rest, id string) {
	t.Helper()
	body := fmt.Sprintf(`{"id":%q,"name":"app","driverUrl":"spark://CoarseGrainedScheduler@127.0.0.1:1","sparkHome":"/s","properties":{}}`, id)
	eventually(t, "an application to be accepted", func() string {
		resp, err := http.Post(rest+"/v1/apps", "application/json", strings.NewReader(body))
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
