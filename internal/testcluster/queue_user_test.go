package testcluster_test

import (
	"context"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

// twoTeams is a cluster with the task user "jobs", the queue "etl", and tokens for the operators ann and eve.
type twoTeams struct {
	*hosting
	token     atomic.Value // that its client sends
	transport http.RoundTripper
}

func newTwoTeams(t *testing.T, agents ...localmesos.AgentOptions) *twoTeams {
	opts := withTaskUser(agents...)
	opts.Conf[sparkconf.QueuePriorities.Name+"etl"] = "0"
	c := &twoTeams{hosting: newHosting(t, opts)}
	file := tokensOfTeams(t)
	c.transport, c.HTTP.Transport = c.HTTP.Transport, c
	t.Cleanup(func() { c.HTTP.Transport = c.transport })
	c.actAs("ann")
	c.reconfigure(func(cfg *node.Config) { cfg.REST.Auth.TokenFile = file }, c.Nodes()...)
	c.WaitReady()
	return c
}

// tokensOfTeams returns a file with the tokens of ann and eve.
func tokensOfTeams(t *testing.T) string {
	file := filepath.Join(t.TempDir(), "tokens")
	assert.NoError(t, os.WriteFile(file, []byte("ann:ann-0123456789abcdef\neve:eve-0123456789abcdef\n"), 0o600))
	return file
}

func (c *twoTeams) actAs(user string) { c.token.Store(user + "-0123456789abcdef") }

func (c *twoTeams) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+c.token.Load().(string))
	return c.transport.RoundTrip(r)
}

// reconfigure restarts nodes with a further change to their configuration.
func (c *twoTeams) reconfigure(change func(*node.Config), nodes ...*testcluster.Node) {
	for _, n := range nodes {
		earlier := n.Configure
		n.Configure = func(cfg *node.Config) {
			if earlier != nil {
				earlier(cfg)
			}
			change(cfg)
		}
		n.Stop()
		n.Start()
		time.Sleep(5 * time.Second)
	}
}

// runAs gives the queue "etl" a Unix user through the node n, and allows these users.
func (c *twoTeams) runAs(n *testcluster.Node, taskUser string, users ...string) error {
	change := api.QuotaChange{Queue: "etl", TaskUser: &taskUser, AllowedUsers: &users}
	return n.Inside().Service().SetQuota(c.Ctx(), change, dispatcher.Request{})
}

var inETL = map[string]string{sparkconf.Queue.Name: "etl"}

func TestTheJobsOfAQueueKeepItsUnixUserThroughAFailover(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := newTwoTeams(t)
		c.Must(c.runAs(c.WaitReady(), "u-etl", "ann"))
		driver := c.submitWith("first", map[string]string{sparkconf.Queue.Name: "etl", sparkconf.TaskUser.Name: "root"})
		c.wantDriverUser(driver, "u-etl")
		c.wantDriverUser(c.submitWith("shared", map[string]string{sparkconf.TaskUser.Name: "u-etl"}), "jobs")
		client := c.register(application("client", sparkconf.AppQueue.Name, "etl"))
		assert.Equal(t, "the user in the status", client.User, "u-etl")
		outsider := application("outsider")
		outsider.User = "u-etl" // which app.users allows
		assert.Equal(t, "the response to naming the user", c.call("POST", "/v1/apps", outsider, nil), http.StatusConflict)

		c.Must(c.runAs(c.WaitReady(), "u-new", "ann"))
		c.WaitReady().Stop()
		c.wantDriverUser(c.submitWith("second", inETL), "u-new")
		framework := c.WaitDriverState(driver, fsm.DriverRunning).Current().FrameworkID
		c.register(application("of-driver", sparkconf.FrameworkID.Name, framework))
		for id, framework := range map[string]string{"of-driver": framework, "client": client.ApplicationID} {
			c.scale(id, 1)
			c.wantUser(framework, "0", "u-etl")
		}

		var fine api.AppRegistration
		c.ok("POST", "/v1/apps", application("a", sparkconf.AppQueue.Name, "etl",
			"spark.mesos.coarse", "false", "spark.dynamicAllocation.enabled", "false"), &fine)
		c.token.Store(fine.Secret)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		go (&taskDriver{hosting: c.hosting, running: map[int64]string{}, done: map[string]int{}}).run(ctx)
		c.wantUser(fine.ApplicationID, "0", "u-new")
	})
}

func TestTheDriverOfAFormerMemberFailsInsteadOfRestarting(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := newTwoTeams(t)
		c.Must(c.runAs(c.WaitReady(), "u-etl", "ann", "eve"))
		c.actAs("eve")
		id := c.Submit(c.WaitReady(), testcluster.Submission{Key: "d", Command: c.Journal.RunUntilEnd("d"), Supervise: true, Conf: inETL})
		c.wantDriverUser(id, "u-etl")
		c.WaitRuns("d", 1)
		c.Must(c.runAs(c.WaitReady(), "u-etl", "ann"))
		c.WaitReady().Stop()
		c.End("d", 1)
		d := c.WaitDriverState(id, fsm.DriverError)
		assert.Contains(t, d.Reason, "runs no job of eve")
		assert.Equal(t, "attempts", len(d.Attempts), 1)
	})
}

func TestHealthWarnsAboutAgentsThatLackTheUnixUserOfAQueue(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := newTwoTeams(t, localmesos.AgentOptions{MissingUsers: []string{"u-etl"}})
		c.Must(c.runAs(c.WaitReady(), "u-etl", "ann"))
		c.WaitDriverState(c.submitWith("d", inETL), fsm.DriverFailed)
		assert.Contains(t, c.settledWarnings(), "cannot run tasks as the user 'u-etl'")
	})
}

func TestAQueueGetsNoUnixUserThatSeparatesNothing(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := newTwoTeams(t)
		for user, want := range map[string]string{
			"root": "choose another user", "service": "choose another user", "jobs": "different users", "a b": "one Unix user", "0": "one Unix user",
		} {
			assert.ErrorContains(t, c.runAs(c.WaitReady(), user, "ann"), want)
		}
	})
}

func TestAMisconfiguredNodeLaunchesNothingWhileAQueueHasAUnixUser(t *testing.T) {
	testutil.Slow(t)
	withTaskUser := func(name string) func(*node.Config) {
		return func(cfg *node.Config) {
			conf := cfg.Spark.Map()
			conf[sparkconf.TaskUser.Name] = name
			if name == "" {
				delete(conf, sparkconf.TaskUser.Name)
				conf[sparkconf.RunJobsAsNodeUser.Name] = "true"
			}
			cfg.Spark = sparkconf.New(conf)
		}
	}
	for advice, mistake := range map[string]func(*node.Config){
		"taskUser on all nodes": withTaskUser(""),
		"different users":       withTaskUser("u-etl"),
		"choose another user":   func(cfg *node.Config) { cfg.User = "u-etl" },
		"--auth-tokens":         func(cfg *node.Config) { cfg.REST.Auth.TokenFile = "" },
	} {
		t.Run(advice, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				c := newTwoTeams(t)
				wrong := c.Node(0)
				c.reconfigure(mistake, wrong)
				wrong.Lead()
				assert.ErrorContains(t, c.runAs(wrong, "u-etl", "ann"), advice)
				c.Must(c.runAs(c.Node(1), "u-etl", "ann"))
				time.Sleep(10 * time.Second)
				assert.Equal(t, "the misconfigured node leads", c.WaitReady() == wrong, false)
				var cluster api.Cluster
				c.ok("GET", "/v1/cluster", nil, &cluster)
				assert.Contains(t, cluster.Nodes[0].Problem, advice)
				docker := application("docker", sparkconf.DockerImage.Name, "spark")
				assert.Equal(t, "the response to Docker", c.ask(wrong.Inside().RESTURL(), "POST", "/v1/apps", docker, nil), http.StatusBadRequest)
				status := c.ask(c.Node(1).Inside().RESTURL(), "POST", "/v1/apps", application("a"), nil)
				assert.Equal(t, "the response of another node", status, http.StatusCreated)

				c.reconfigure(mistake, c.Others(wrong)...)
				time.Sleep(10 * time.Second)
				id := c.Submit(wrong, testcluster.Submission{Key: "d", Command: c.Journal.RunUntilEnd("d")})
				c.scale("a", 1)
				time.Sleep(testutil.Sample(15*time.Second, time.Minute))
				assert.Equal(t, "tasks", len(c.Mesos.Tasks()), 0)
				_, body, err := wrong.Get(c.Ctx(), "/v1/cluster", false)
				c.Must(err)
				assert.Contains(t, body, advice)

				c.Must(c.runAs(wrong, "", "ann"))
				c.WaitDriverState(id, fsm.DriverRunning)
				c.running("a", 1)
			})
		})
	}
}

func TestAMisconfiguredLeaderLaunchesNothingBeforeItHandsOver(t *testing.T) {
	for _, kind := range []string{"driver", "executor"} {
		t.Run(kind, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				c := newTwoTeams(t)
				wrong := c.Node(0)
				c.reconfigure(func(cfg *node.Config) {
					conf := cfg.Spark.Map()
					conf[sparkconf.TaskUser.Name] = "u-etl"
					cfg.Spark = sparkconf.New(conf)
				}, wrong)
				wrong.Lead()
				c.WaitReady()
				c.register(application("a"))
				time.Sleep(10*time.Second + 100*time.Millisecond)
				c.Must(c.runAs(c.Node(1), "u-etl", "ann"))
				if kind == "driver" {
					c.Submit(wrong, testcluster.Submission{Key: "d", Command: c.Journal.RunUntilEnd("d")})
				} else {
					c.scale("a", 1)
				}
				c.Until("a task", func() bool { return len(c.Mesos.Tasks()) > 0 })
				assert.Equal(t, "the user of a job outside the queue", c.Mesos.Tasks()[0].User, "jobs")
			})
		})
	}
}

func TestTheOutputOfADriverWhoseUnixUserIsMissingIsNotSaidToBeDeleted(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := newTwoTeams(t, localmesos.AgentOptions{MissingUsers: []string{"u-etl"}})
		c.Must(c.runAs(c.WaitReady(), "u-etl", "ann"))
		id := c.submitWith("d", inETL)
		c.WaitDriverState(id, fsm.DriverFailed)
		resp := assert.Must(c.HTTP.Get(c.WaitReady().Inside().RESTURL() + "/v1/drivers/" + id + "/logs?follow=true"))
		defer resp.Body.Close()
		body := string(assert.Must(io.ReadAll(resp.Body)))
		assert.Equal(t, "the status", resp.StatusCode, http.StatusGone)
		assert.Contains(t, body, "cannot run tasks as the user")
		assert.NotContains(t, body, "deletes sandboxes")
	})
}
