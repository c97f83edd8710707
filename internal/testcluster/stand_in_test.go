package testcluster_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// team is a cluster with a client for the operator, and one for each of several users.
type team struct {
	*twoTeams
	operator *client.Client
	as       map[string]*client.Client
}

func newTeam(t *testing.T) *team {
	c := &team{twoTeams: newTwoTeams(t), as: map[string]*client.Client{}}
	rules := map[string]string{sparkconf.AllowedImages.Name: "ours/", sparkconf.DockerUsers.Name + "jobs": "70007:8"}
	c.reconfigure(func(cfg *node.Config) { cfg.Spark = cfg.Spark.With(rules) }, c.Nodes()...)
	c.WaitReady()
	connect := func(token string) *client.Client {
		cfg := client.Config{Dialer: c.Loopback, Token: token}
		for _, n := range c.Nodes() {
			cfg.Servers = append(cfg.Servers, n.Inside().RESTURL())
		}
		cl := assert.Must(client.New(cfg))
		t.Cleanup(cl.Close)
		return cl
	}
	c.operator = connect("ann-0123456789abcdef")
	for user, role := range map[string]string{"bob": "submit", "mia": "submit", "olga": "submit", "rita": "read"} {
		c.as[user] = connect(assert.Must(c.operator.CreateToken(c.Ctx(), api.NewToken{Name: user, Role: role})))
	}
	return c
}

func (c *team) changeETL(change api.QuotaChange) *api.QuotaList {
	change.Queue = "etl"
	return assert.Must(c.operator.SetQuota(c.Ctx(), change))
}

// start submits a driver that runs until it is killed. properties alternates keys and values.
func (c *team) start(user, queue string, properties ...string) string {
	job := scheduledIn(queue).Submission
	job.SparkProperties[sparkconf.DriverCommand.Name] = c.Journal.RunUntilEnd(client.NewKey())
	for i := 0; i < len(properties); i += 2 {
		job.SparkProperties[properties[i]] = properties[i+1]
	}
	return assert.Must(c.as[user].Submit(c.Ctx(), job, client.NewKey())).SubmissionID
}

func errorOf[T any](_ T, err error) error { return err }

func TestTeammatesStandInForEachOtherAndDoNoMore(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := newTeam(t)
		bob, mia := c.as["bob"], c.as["mia"]
		inside, outside := c.start("bob", "etl"), c.start("bob", "default")
		former := c.start("olga", "etl")
		for _, queue := range []string{"etl", "default"} {
			assert.Must(bob.SetSchedule(c.Ctx(), queue, scheduledIn(queue), ""))
			assert.Must(bob.PauseSchedule(c.Ctx(), queue, ""))
			_, _, err := bob.RegisterApp(c.Ctx(), application(queue, sparkconf.AppQueue.Name, queue), queue, 0)
			c.Must(err)
		}
		wantRefused := func(cl *client.Client, driver, name, text string) {
			t.Helper()
			assert.ErrorContains(t, errorOf(cl.Kill(c.Ctx(), driver, client.NewKey())), text)
			assert.ErrorContains(t, errorOf(cl.Resubmit(c.Ctx(), driver, client.NewKey())), text)
			assert.ErrorContains(t, errorOf(cl.ResumeSchedule(c.Ctx(), name)), text)
			assert.ErrorContains(t, cl.StopApp(c.Ctx(), name, ""), text)
		}
		wantRefused(mia, inside, "etl", "role 'operate'")
		c.changeETL(api.QuotaChange{AllowedUsers: &[]string{"bob", "mia", "olga", "rita"}})
		wantRefused(mia, inside, "etl", "queue allow etl --stand-in")
		c.changeETL(api.QuotaChange{StandIn: new(true), RemoveUsers: &[]string{"olga"}})
		c.WaitReady().Stop()
		c.WaitReady()

		wantRefused(c.as["olga"], inside, "etl", "role 'operate'")
		wantRefused(c.as["rita"], inside, "etl", "role 'submit'")
		wantRefused(mia, outside, "default", "role 'operate'")
		for _, err := range []error{
			errorOf(mia.Kill(c.Ctx(), former, "")), errorOf(mia.Resubmit(c.Ctx(), former, "")),
			errorOf(mia.PauseSchedule(c.Ctx(), "etl", "note")), errorOf(mia.RunSchedule(c.Ctx(), "etl")),
			errorOf(mia.CancelBackfill(c.Ctx(), "etl")), errorOf(mia.GiveSchedule(c.Ctx(), "etl", "mia")),
			errorOf(mia.SetSchedule(c.Ctx(), "etl", scheduledIn("etl"), "")), mia.DeleteSchedule(c.Ctx(), "etl"),
			errorOf(mia.UpdateSchedule(c.Ctx(), "etl", api.ScheduleUpdate{})),
			mia.ForceStopApp(c.Ctx(), "etl", ""), mia.KillExecutors(c.Ctx(), "etl", "0"),
		} {
			assert.ErrorContains(t, err, "role 'operate'")
		}

		assert.Must(mia.Kill(c.Ctx(), inside, client.NewKey()))
		c.WaitDriverState(inside, fsm.DriverKilled)
		again := assert.Must(mia.Resubmit(c.Ctx(), inside, client.NewKey())).ID
		assert.Equal(t, "the owner of the resubmission", c.WaitDriverState(again, fsm.DriverRunning).User, "bob")
		resumed := assert.Must(mia.ResumeSchedule(c.Ctx(), "etl")).Schedule
		assert.Equal(t, "the owner and the pause", fmt.Sprint(resumed.User, resumed.Paused), "bobfalse")
		c.Must(mia.StopApp(c.Ctx(), "etl", "stuck"))
		v := c.WaitReady().State().View()
		assert.Equal(t, "the reason of the stop", assert.Must(mia.App(c.Ctx(), "etl")).Reason, "stuck; stopped on request of mia")
		var actions []string
		for e := range v.Journal {
			if e.User == "mia" {
				actions = append(actions, e.What)
			}
		}
		assert.Contains(t, actions, fsmpb.JournalDriverKilled)
		assert.Contains(t, actions, fsmpb.JournalScheduleResumed)

		c.changeETL(api.QuotaChange{StandIn: new(false)})
		assert.ErrorContains(t, errorOf(mia.Kill(c.Ctx(), again, "")), "--stand-in")
	})
}

func TestTheOwnerReplacesAStandInsResubmission(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := newTeam(t)
		c.changeETL(api.QuotaChange{AllowedUsers: &[]string{"ann", "bob", "mia"}, StandIn: new(true)})
		deploy := func() string {
			job := scheduledIn("etl").Submission
			job.SparkProperties[sparkconf.DriverCommand.Name] = c.Journal.RunUntilEnd(client.NewKey())
			id := assert.Must(c.as["bob"].Replace(c.Ctx(), job, client.NewKey())).SubmissionID
			c.WaitDriverState(id, fsm.DriverRunning)
			return id
		}
		restart := func(cl *client.Client, id string) *api.Resubmission {
			assert.Must(cl.Kill(c.Ctx(), id, client.NewKey()))
			c.WaitDriverState(id, fsm.DriverKilled)
			return assert.Must(cl.Resubmit(c.Ctx(), id, client.NewKey()))
		}
		again := restart(c.as["mia"], deploy())
		assert.Elements(t, "the stand-in's warnings", again.Warnings, nil)
		next := deploy()
		c.WaitDriverState(again.ID, fsm.DriverKilled)
		assert.Contains(t, restart(c.operator, next).Warnings, "the new driver belongs to you")
	})
}

func TestATeammateIsToldThatAJobHasBeenResubmittedAlready(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := newTeam(t)
		c.changeETL(api.QuotaChange{AllowedUsers: &[]string{"bob", "mia"}, StandIn: new(true)})
		kill := func(id string) {
			assert.Must(c.as["bob"].Kill(c.Ctx(), id, client.NewKey()))
			c.WaitDriverState(id, fsm.DriverKilled)
		}
		resubmit := func(user, id string) *api.Resubmission {
			return assert.Must(c.as[user].Resubmit(c.Ctx(), id, client.NewKey()))
		}
		id := c.start("bob", "etl")
		kill(id)
		first, second := resubmit("bob", id), resubmit("mia", id)
		assert.Elements(t, "the first warnings", first.Warnings, nil)
		assert.Contains(t, second.Warnings, "already been resubmitted as "+first.ID)
		kill(first.ID)
		kill(second.ID)
		third := resubmit("bob", second.ID)
		fourth := resubmit("mia", id)
		assert.Contains(t, fourth.Warnings, "already been resubmitted as "+third.ID)
		kill(third.ID)
		kill(fourth.ID)
		assert.Elements(t, "the warnings once all copies have ended", resubmit("mia", id).Warnings, nil)
	})
}

func TestAStandInAddsNoRunToAScheduleThatHasLeftTheQueue(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := newTeam(t)
		c.changeETL(api.QuotaChange{AllowedUsers: &[]string{"bob", "mia"}, StandIn: new(true)})
		bob, mia := c.as["bob"], c.as["mia"]
		assert.Must(bob.SetSchedule(c.Ctx(), "pay", scheduledIn("etl"), ""))
		run := assert.Must(bob.RunSchedule(c.Ctx(), "pay")).DriverID
		c.WaitDriverState(run, fsm.DriverFinished)
		again := assert.Must(mia.Resubmit(c.Ctx(), run, client.NewKey())).ID
		assert.Equal(t, "the owner of the run", c.WaitDriverState(again, fsm.DriverFinished).User, "bob")
		assert.Must(bob.SetSchedule(c.Ctx(), "pay", scheduledIn("default"), assert.Must(bob.Schedule(c.Ctx(), "pay")).Revision))
		assert.ErrorContains(t, errorOf(mia.Resubmit(c.Ctx(), run, client.NewKey())), "has moved to another queue")
	})
}

func TestAStandInResubmitsTheRunOfADeletedScheduleWhoseNameIsInUseAgain(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := newTeam(t)
		c.changeETL(api.QuotaChange{AllowedUsers: &[]string{"bob", "mia"}, StandIn: new(true)})
		bob := c.as["bob"]
		assert.Must(bob.SetSchedule(c.Ctx(), "pay", scheduledIn("etl"), ""))
		run := assert.Must(bob.RunSchedule(c.Ctx(), "pay")).DriverID
		c.WaitDriverState(run, fsm.DriverFinished)
		c.Must(bob.DeleteSchedule(c.Ctx(), "pay"))
		assert.Must(c.as["olga"].SetSchedule(c.Ctx(), "pay", scheduledIn("default"), ""))
		again, err := c.as["mia"].Resubmit(c.Ctx(), run, client.NewKey())
		c.Must(err)
		d := c.WaitDriverState(again.ID, fsm.DriverFinished)
		assert.Equal(t, "the owner and the queue", d.User+" "+d.Queue, "bob etl")
	})
}

func TestOperatorsWhoAddUsersAtOnceLoseNoneInAFailover(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := newTeam(t)
		c.changeETL(api.QuotaChange{AllowedUsers: &[]string{"a", "bob"}})
		leader := c.WaitReady()
		var operators sync.WaitGroup
		for _, user := range []string{"b", "c", "d", "e"} {
			operators.Go(func() { c.changeETL(api.QuotaChange{AddUsers: &[]string{user}}) })
		}
		operators.Go(func() { c.changeETL(api.QuotaChange{RemoveUsers: &[]string{"bob"}}) })
		leader.Stop()
		operators.Wait()
		assert.Elements(t, "the users", *assert.Must(c.operator.Quotas(c.Ctx())).Quotas[0].AllowedUsers, strings.Fields("a b c d e"))
	})
}

func TestAChangeOfAQueueWarnsOfTheJobsThatItFails(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := newTeam(t)
		running := c.start("bob", "etl")
		c.WaitDriverState(running, fsm.DriverRunning)
		c.changeETL(api.QuotaChange{Paused: new(true)})
		waiting, ofMember := c.start("bob", "etl"), c.start("mia", "etl")
		elsewhere := c.start("bob", "default")
		withImage := c.start("mia", "etl", mesosutil.DockerImageKey, "ours/job")
		assert.Must(c.as["bob"].SetSchedule(c.Ctx(), "nightly", scheduledIn("etl"), ""))
		assert.Must(c.as["bob"].SetSchedule(c.Ctx(), "unaffected", scheduledIn("default"), ""))
		wantAtRisk := func(change api.QuotaChange, jobs ...string) {
			t.Helper()
			list := c.changeETL(change)
			assert.Equal(t, "the jobs at risk", list.JobsAtRisk, len(jobs))
			for _, job := range jobs {
				assert.Contains(t, list.Warnings, job)
			}
		}
		all := []string{running + " (bob)", waiting + " (bob)", withImage + " (mia)", "nightly (bob)"}
		onlyMia := &[]string{"mia"}
		wantAtRisk(api.QuotaChange{AllowedUsers: onlyMia, DryRun: true}, "nightly (bob)")
		wantAtRisk(api.QuotaChange{AllowedUsers: onlyMia, TaskUser: new("u-etl"), DryRun: true}, all...)
		assert.Elements(t, "the users after dry runs", c.WaitReady().State().View().Quota("etl", "").AllowedUsers, nil)
		_, err := c.operator.SetQuota(c.Ctx(), api.QuotaChange{Queue: "etl", AllowedUsers: onlyMia, TaskUser: new("root"), DryRun: true})
		assert.ErrorContains(t, err, "choose another user")

		wantAtRisk(api.QuotaChange{AllowedUsers: &[]string{"bob", "mia"}})
		wantAtRisk(api.QuotaChange{TaskUser: new("u-etl")}, withImage)
		wantAtRisk(api.QuotaChange{RemoveUsers: &[]string{"bob"}}, running, waiting, "nightly")
		wantAtRisk(api.QuotaChange{AddUsers: &[]string{"bob"}})
		wantAtRisk(api.QuotaChange{AllowedUsers: onlyMia, TaskUser: new("u-etl"), Paused: new(false)}, all...)
		for id, state := range map[string]fsm.DriverState{
			waiting: fsm.DriverError, withImage: fsm.DriverError, ofMember: fsm.DriverRunning, elsewhere: fsm.DriverRunning,
		} {
			c.WaitDriverState(id, state)
		}
		wantAtRisk(api.QuotaChange{AllowedUsers: onlyMia}, running, "nightly")
	})
}
