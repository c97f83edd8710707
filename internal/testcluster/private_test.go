package testcluster_test

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

func TestAQueueStaysPrivateThroughAFailoverAndARestore(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		const marker = "merger-plan"
		c := newHosting(t, testcluster.Options{Conf: map[string]string{
			"spark.mesos.dispatcher.queue.finance": "0", "spark.mesos.dispatcher.runJobsAsNodeUser": "true",
		}})
		tokens, file := map[string]string{"root": "0123456789abcdefghijklmnopqrstuv"}, filepath.Join(t.TempDir(), "tokens")
		c.Must(os.WriteFile(file, []byte("root:"+tokens["root"]), 0o600))
		for _, n := range c.Nodes() {
			c.WaitReady()
			n.Configure = func(cfg *node.Config) { cfg.REST.Auth.TokenFile, cfg.REST.Auth.AnonymousReads = file, true }
			n.Stop()
			n.Start()
		}
		c.WaitReady()
		as := func(user string, nodes ...*testcluster.Node) *client.Client {
			cfg := client.Config{Dialer: c.Loopback, Token: tokens[user]}
			for _, n := range nodes {
				cfg.Servers = append(cfg.Servers, n.Inside().RESTURL())
			}
			cl := assert.Must(client.New(cfg))
			t.Cleanup(cl.Close)
			return cl
		}
		root := as("root", c.Nodes()...)
		for _, user := range []string{"ann", "bob", "eve"} {
			tokens[user] = assert.Must(root.CreateToken(c.Ctx(), api.NewToken{Name: user, Role: "submit"}))
		}
		allow := func(users ...string) {
			assert.Must(root.SetQuota(c.Ctx(), api.QuotaChange{Queue: "finance", AllowedUsers: &users, Private: new(true)}))
		}
		allow("ann", "bob")

		// Ann has a named run with an uploaded file, an application and a schedule.
		ann, eve := as("ann", c.Nodes()...), as("eve", c.Nodes()...)
		data := filepath.Join(t.TempDir(), marker+".txt")
		c.Must(os.WriteFile(data, []byte(marker), 0o600))
		schedule := scheduled("@yearly")
		properties := schedule.Submission.SparkProperties
		properties[sparkconf.AppName.Name], properties[sparkconf.Queue.Name] = marker, "finance"
		properties[sparkconf.DriverCommand.Name] = c.Journal.Script(func(p *localmesos.Process, _ []string) int {
			p.Println("stdout", marker)
			return c.Journal.Await(p)
		})
		assert.Must(ann.SetSchedule(c.Ctx(), "yearly", schedule, ""))
		properties[sparkconf.Files.Name] = data
		job := assert.Must(ann.Upload(c.Ctx(), schedule.Submission, client.UploadOptions{}))
		id := assert.Must(ann.SubmitRun(c.Ctx(), job, api.NamedRun{Name: "report"}, "key")).SubmissionID
		c.WaitDriverState(id, fsm.DriverRunning) // so the agent has fetched the file
		app := application("app", sparkconf.AppQueue.Name, "finance")
		app.Name = marker
		_, _, err := ann.RegisterApp(c.Ctx(), app, "key", 0)
		c.Must(err)

		// The routes for applications write their journal entries themselves.
		stopped := application(marker+"-stopped", sparkconf.AppQueue.Name, "finance")
		_, _, err = ann.RegisterApp(c.Ctx(), stopped, "another key", 0)
		c.Must(err)
		c.Must(root.ExcludeHost(c.Ctx(), stopped.ID, api.AppExclude{Host: marker, Reason: marker}))
		c.Must(root.AdmitHost(c.Ctx(), stopped.ID, marker))
		c.Must(root.StopApp(c.Ctx(), stopped.ID, marker))
		time.Sleep(time.Second)
		assert.Contains(t, string(assert.Must(json.Marshal(assert.Must(ann.Journal(c.Ctx()))))),
			fsmpb.JournalHostExcluded, fsmpb.JournalHostAdmitted, fsmpb.JournalAppStopped)

		// Neither the names nor the key of another user lead to her driver.
		open := scheduled("@yearly")
		_, err = eve.DiffSchedule(c.Ctx(), "yearly", open)
		assert.ErrorContains(t, err, "choose another")
		_, err = eve.DryRun(c.Ctx(), scheduledIn("finance").Submission)
		assert.ErrorContains(t, err, "finance")
		open.Submission.SparkProperties[sparkconf.AppName.Name] = marker
		assert.Elements(t, "replaced drivers", assert.Must(eve.DryRunReplace(c.Ctx(), open.Submission)).Replaces, nil)
		open.Submission.SparkProperties[sparkconf.AppName.Name] = "public"
		own := assert.Must(eve.SubmitRun(c.Ctx(), open.Submission, api.NamedRun{Name: "report"}, "key"))
		assert.Equal(t, "the other user's run", own.Run, api.RunStarted)
		assert.Elements(t, "the other user's files", assert.Must(eve.Files(c.Ctx())).Files, nil)

		check := func(when string, members map[string]bool) {
			t.Helper()
			for _, n := range c.Running() {
				for _, user := range []string{"root", "ann", "bob", "eve", "anonymous"} {
					cl, output := as(user, n), new(bytes.Buffer)
					driver, _ := cl.Get(c.Ctx(), id) // the errors are for hidden jobs
					_ = cl.Logs(c.Ctx(), output, id, client.LogOptions{})
					for what, response := range map[string]any{
						"driver": driver, "output": output.String(), "drivers": assert.Must(cl.List(c.Ctx(), client.ListOptions{})),
						"journal":      assert.Must(cl.Journal(c.Ctx())),
						"applications": assert.Must(cl.Apps(c.Ctx())), "schedules": assert.Must(cl.Schedules(c.Ctx())),
					} {
						sees := bytes.Contains(assert.Must(json.Marshal(response)), []byte(marker))
						assert.Equal(t, when+", "+user+" sees the "+what+" at "+n.ID, sees, members[user])
					}
					journal := assert.Must(json.Marshal(assert.Must(cl.Journal(c.Ctx()))))
					assert.Equal(t, when+", "+user+" sees the journal at "+n.ID, bytes.Contains(journal, []byte("yearly")), members[user])
				}
			}
		}
		check("at first", map[string]bool{"root": true, "ann": true, "bob": true})

		// Bob's stream moves from the leader to another node, and he is removed meanwhile.
		leader := c.WaitReady()
		since := assert.Must(root.List(c.Ctx(), client.ListOptions{})).Change
		seen := make(chan []string)
		go func(bob *client.Client) {
			var names []string
			for e, err := range bob.Events(t.Context(), since) {
				switch {
				case err != nil, e.Type == api.EventReset:
					names = append(names, "a broken stream")
				case e.Driver != nil && e.From == "":
					names = append(names, e.Driver.Name)
				}
				if len(names) == 1 {
					break
				}
			}
			seen <- names
		}(as("bob", append([]*testcluster.Node{leader}, c.Others(leader)...)...))
		allow("ann")
		assert.Must(ann.Submit(c.Ctx(), job, "before the crash"))
		leader.Crash()
		c.WaitReady()
		assert.Must(ann.Submit(c.Ctx(), job, "after the crash"))
		assert.Must(eve.Submit(c.Ctx(), open.Submission, "public"))
		assert.Elements(t, "the first driver in the stream", <-seen, []string{"public"})
		members := map[string]bool{"root": true, "ann": true}
		check("after the failover", members)

		var backup bytes.Buffer
		allow("ann", "eve")
		c.Must(root.SaveSnapshot(c.Ctx(), &backup))
		allow("ann")
		c.Must(root.RestoreSnapshot(c.Ctx(), &backup))
		leader.Start()
		c.WaitReady()
		check("after the restore", members)
	})
}

// scheduledIn returns a yearly schedule in a queue.
func scheduledIn(queue string) api.NewSchedule {
	s := scheduled("@yearly")
	s.Submission.SparkProperties[sparkconf.Queue.Name] = queue
	return s
}
