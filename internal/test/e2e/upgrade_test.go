package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/dev/devcluster"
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
	c.restart(t, 2) // converts its data directory
	c.ready(t)
	s.check(t)
}

// With the hold of the runbook, all nodes are upgraded, do some work, and are rolled back. They are then upgraded
// for good, after which the old release refuses their data.
func TestAHeldUpgradeFromRealReleasesCanBeUndone(t *testing.T) {
	t.Parallel()
	for _, r := range released.Since("ef7ea87") {
		t.Run(r.Commit, func(t *testing.T) {
			t.Parallel()
			u := startHeldUpgrade(t, r)
			whileClientsSubmit(t, u.story, []int{0, 1, 2}, func(context.Context) { u.upgradeTwice(t) })
			u.check(t)
			u.checkRefusal(t)
			u.foundMixedCluster(t)
		})
	}
}

// heldUpgrade is a cluster whose nodes share a configuration file, which each reads when it starts.
type heldUpgrade struct {
	*story
	old    string // the program
	config string
	hold   string // the line for the configuration file
	steps  int
}

func startHeldUpgrade(t *testing.T, from released.Release) *heldUpgrade {
	u := &heldUpgrade{
		old: releasedBinary(t, from.Commit), config: filepath.Join(t.TempDir(), "ha-dispatcher.conf"),
		hold: fmt.Sprintf("conf = %s=%d\n", sparkconf.HoldCommandSet.Name, from.CommandSet),
	}
	page, err := os.ReadFile("../../../docs/runbooks.md")
	assert.NoError(t, err)
	if from.Commit == released.Last.Commit && !strings.Contains(string(page), u.hold) {
		t.Errorf("the runbook lacks the line %q", u.hold)
	}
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
	u.onEachNode(t, "Upgrade", u.hold)
	u.awaitHolds(t, 3)
	c.shell(t, "ha-dispatcher cluster snapshot save held.snap", true)
	u.onEachNode(t, "Roll back", u.hold)
	u.awaitHolds(t, 0)
	u.onEachNode(t, "Upgrade", u.hold)
	u.awaitHolds(t, 3)
	u.onEachNode(t, "Finish an upgrade", "")
	u.awaitHolds(t, 0)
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

func TestReleasedScriptsWork(t *testing.T) {
	t.Parallel()
	if released.Updating() {
		return // the next test is rewriting the scripts
	}
	eachScript(t, func(t *testing.T, s *released.Script) { runScript(t, s.Name, binary(t), binary(t), s.Replay) })
}

// Only the release itself records, so that a break cannot be recorded by mistake.
func TestReleasedScriptsWorkWithTheRealCommandLineOfTheRelease(t *testing.T) {
	t.Parallel()
	old := releasedBinary(t, released.Last.Commit)
	eachScript(t, func(t *testing.T, s *released.Script) {
		if released.Updating() {
			runScript(t, s.Name, old, old, s.Record)
		}
		runScript(t, s.Name, old, binary(t), s.Replay)
	})
}

func eachScript(t *testing.T, test func(*testing.T, *released.Script)) {
	for _, s := range released.Scripts(t) {
		t.Run(s.Name, func(t *testing.T) {
			t.Parallel()
			test(t, s)
		})
	}
}

// runScript starts the cluster that the scripts' README describes. It has one voter, so that no election changes the output.
func runScript(t *testing.T, name, commandLine, nodes string, run func(context.Context, []string) error) {
	t.Helper()
	bin := filepath.Join(shortDir(t), "bin")
	assert.NoError(t, os.Mkdir(bin, 0o755))
	assert.NoError(t, os.Symlink(commandLine, filepath.Join(bin, "ha-dispatcher")))
	env := []string{"PATH=" + bin + ":" + os.Getenv("PATH"), "GORACE=" + os.Getenv("GORACE")}
	opts := devcluster.Options{
		Binary: nodes, Nodes: 1, SpareNodes: 1, Agents: 1, Attributes: "rack:a", Conf: []string{"spark.mesos.dispatcher.queue.etl=5"},
	}
	topic, _, _ := strings.Cut(name, "-")
	if topic == "teams" {
		opts.Conf = append(opts.Conf, "spark.mesos.dispatcher.fairShares=true", "spark.mesos.dispatcher.taskUser=spark")
	}
	if strings.HasSuffix(name, "tokens") {
		opts.NodeArgs = withTokens(t)
		env = append(env, "HA_DISPATCHER_TOKEN_FILE="+opts.NodeArgs[1])
	}
	c := start(t, opts)
	c.ready(t)
	env = append(env, "HA_DISPATCHER_SERVERS="+c.rest(0))
	switch topic {
	case "cluster":
		c.restart(t, 1)
		env = append(env, "SPARE="+c.Info().Nodes[1].Raft)
	case "apps":
		assert.NoError(t, os.WriteFile(filepath.Join(bin, "spark-class"), []byte("#!/bin/sh\necho started\nexec sleep 3600\n"), 0o755))
		host(t, c, api.Application{
			ID: "notebook", Name: "a notebook", DriverURL: "spark://CoarseGrainedScheduler@127.0.0.1:1", SparkHome: filepath.Dir(bin),
			Properties:        map[string]string{"spark.dynamicAllocation.enabled": "true", "spark.executor.cores": "2"},
			FailoverTimeoutMs: time.Hour.Milliseconds(),
		})
	}
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	assert.NoError(t, run(ctx, env))
}
