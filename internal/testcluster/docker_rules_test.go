package testcluster_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

func TestDockerNeedsTheIDsOfTheQueuesUnixUser(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := newTwoTeams(t)
		rules := map[string]string{sparkconf.AllowedImages.Name: "ours/", sparkconf.DockerUsers.Name + "u-etl": "70007:8"}
		c.reconfigure(func(cfg *node.Config) { cfg.Spark = cfg.Spark.With(rules) }, c.Nodes()...)
		c.Must(c.runAs(c.WaitReady(), "u-etl", "ann"))
		image := sparkconf.DockerImage.Name
		inImage := map[string]string{sparkconf.Queue.Name: "etl", image: "ours/job"}
		launched := c.submitWith("launched", inImage)
		assert.Contains(t, c.WaitDriverState(launched, fsm.DriverFailed).Reason, "the embedded Mesos runs plain processes only")
		driver := c.submitWith("plain", inETL)
		framework := c.WaitDriverState(driver, fsm.DriverRunning).Current().FrameworkID
		c.register(application("of-driver", sparkconf.FrameworkID.Name, framework, image, "ours/job"))
		c.register(application("client", sparkconf.AppQueue.Name, "etl", image, "ours/job"))

		c.scale("client", 1)
		time.Sleep(10 * time.Second)
		assert.Contains(t, c.status("client").Problem, "if executors failed there") // the embedded Mesos has no Docker

		outside := launch.Submission{Properties: map[string]string{launch.KeyCommand: "true", image: "ours/job"}}
		_, err := c.WaitReady().Inside().Service().Submit(c.Ctx(), outside, dispatcher.Request{})
		assert.ErrorContains(t, err, sparkconf.DockerUsers.Name+"jobs")
		status := c.call("POST", "/v1/apps", application("a", image, "ours/job"), nil)
		assert.Equal(t, "the response outside the queue", status, http.StatusBadRequest)

		c.ok("POST", "/v1/quotas", api.QuotaChange{Queue: "etl", Paused: new(true)}, nil)
		waiting := c.submitWith("waiting", inImage)
		var list api.QuotaList
		c.ok("POST", "/v1/quotas", api.QuotaChange{Queue: "etl", Paused: new(false), TaskUser: new("u-new")}, &list)
		assert.Contains(t, list.Warnings, waiting, sparkconf.DockerUsers.Name)
		assert.Contains(t, c.WaitDriverState(waiting, fsm.DriverError).Reason, sparkconf.DockerUsers.Name+"u-new")
	})
}

// A leader of the last release would go on launching the application's executors as the image's user.
func TestNoQueueGetsAUnixUserWhileALeaderCouldIgnoreTheRulesForDocker(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		h := newHosting(t, testcluster.Options{Conf: map[string]string{
			sparkconf.HoldCommandSet.Name: fmt.Sprint(commandset.DockerRulesSince - 1), sparkconf.QueuePriorities.Name + "etl": "0",
		}})
		h.register(application("early", sparkconf.DockerImage.Name, "x"))
		c := &twoTeams{hosting: h, transport: h.HTTP.Transport}
		c.HTTP.Transport = c
		t.Cleanup(func() { c.HTTP.Transport = c.transport })
		c.actAs("ann")
		tokens := tokensOfTeams(t)
		c.reconfigure(func(cfg *node.Config) {
			cfg.Spark = cfg.Spark.With(map[string]string{sparkconf.TaskUser.Name: "jobs"})
			cfg.REST.Auth.TokenFile = tokens
		}, c.Nodes()...)
		assert.ErrorContains(t, c.runAs(c.WaitReady(), "u-etl", "ann"), "application early has "+sparkconf.DockerImage.Name)
		c.Must(c.runAs(c.WaitReady(), "", "ann"))
		c.ok("DELETE", "/v1/apps/early", nil, nil)
		time.Sleep(10 * time.Second)
		c.Must(c.runAs(c.WaitReady(), "u-etl", "ann"))
	})
}

func TestTheMesosContainerizerMountsNothingForJobsThatHaveAUnixUser(t *testing.T) {
	for key, c := range map[string]struct {
		value, remedy string
		others        []string
	}{
		sparkconf.DockerImage.Name:             {"ours/job", "containerizer=docker", []string{sparkconf.Containerizer.Name, "mesos"}},
		sparkconf.ExecutorSecretFilenames.Name: {"key", "executor.secret.envkeys", []string{sparkconf.ExecutorSecretValues.Name, "v"}},
		sparkconf.DriverSecretFilenames.Name:   {"/key", "driver.secret.envkeys", []string{sparkconf.DriverSecretValues.Name, "v"}},
	} {
		t.Run(key, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				h := newHosting(t, testcluster.Options{})
				properties := append(c.others, key, c.value)
				job := testcluster.Submission{Key: "waiting", Command: "true", Conf: map[string]string{}}
				for pair := range slices.Chunk(properties, 2) {
					job.Conf[pair[0]] = pair[1]
				}
				h.ok("POST", "/v1/quotas", api.QuotaChange{Queue: "default", Paused: new(true)}, nil)
				waiting := h.Submit(h.WaitReady(), job)
				h.register(application("early", properties...))

				rules := map[string]string{
					sparkconf.TaskUser.Name: "jobs", sparkconf.AllowedImages.Name: "ours/", sparkconf.DockerUsers.Name + "jobs": "70007:8",
				}
				(&twoTeams{hosting: h}).reconfigure(func(cfg *node.Config) { cfg.Spark = cfg.Spark.With(rules) }, h.Nodes()...)
				h.WaitReady()
				h.ok("POST", "/v1/quotas", api.QuotaChange{Queue: "default", Paused: new(false)}, nil)
				assert.Contains(t, h.WaitDriverState(waiting, fsm.DriverError).Reason, key, c.remedy)
				job.Key = "late"
				assert.Contains(t, h.WaitReady().Submit(h.Ctx(), job).Message, c.remedy)

				h.scale("early", 1)
				time.Sleep(10 * time.Second)
				late := h.call("POST", "/v1/apps", application("late", properties...), nil)
				if key == sparkconf.DriverSecretFilenames.Name { // executors don't get these files
					assert.Equal(t, "the tasks", len(h.Mesos.Tasks()), 1)
					assert.Equal(t, "the response to an application", late, http.StatusCreated)
					return
				}
				assert.Contains(t, h.status("early").Problem, key, c.remedy)
				assert.Equal(t, "the tasks", len(h.Mesos.Tasks()), 0)
				assert.Equal(t, "the attempts to launch", strings.Count(h.LogTail(), "cannot build the Mesos tasks"), 1)
				assert.Equal(t, "the response to an application", late, http.StatusBadRequest)
			})
		})
	}
}
