package testcluster_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

// Several clients update one schedule and give it away, until the leader has died under them.
func TestNoUpdateOfAScheduleIsLostWhenTheLeaderDies(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		c.WaitReady()
		cl := clientOf(t, c)
		s := scheduled("@every 1s")
		s.Submission.SparkProperties["spark.db.password"] = "hunter2"
		if _, err := cl.SetSchedule(c.Ctx(), "n", s, ""); err != nil {
			t.Fatal(err)
		}
		var clients sync.WaitGroup
		var rounds [3]int
		died := make(chan struct{})
		for i := range rounds {
			clients.Go(func() {
				for last := false; !last; rounds[i]++ {
					select {
					case <-died:
						last = true
					default:
					}
					_, err := cl.UpdateSchedule(c.Ctx(), "n", api.ScheduleUpdate{SparkProperties: map[string]*string{fmt.Sprintf("spark.p%d.%d", i, rounds[i]): new("x")}})
					if err == nil && i == 0 {
						_, err = cl.GiveSchedule(c.Ctx(), "n", fmt.Sprint("user", rounds[i]))
					}
					if err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		c.Until("some updates", func() bool {
			now, err := cl.ScheduleDefinition(c.Ctx(), "n")
			return err == nil && len(now.Submission.SparkProperties) > len(s.Submission.SparkProperties)+3
		})
		fp := c.Arm(dispatcher.FailIntentCommitted, testcluster.ActionCrash)
		if _, err := cl.RunSchedule(c.Ctx(), "n"); err != nil {
			t.Error(err)
		}
		c.WaitTriggered(fp)
		close(died)
		clients.Wait()

		shown, err := cl.ScheduleDefinition(c.Ctx(), "n")
		if err != nil {
			t.Fatal(err)
		}
		if got, want := len(shown.Submission.SparkProperties), len(s.Submission.SparkProperties)+rounds[0]+rounds[1]+rounds[2]; got != want {
			t.Errorf("%d properties, want %d", got, want)
		}
		// Without a revision, only a schedule that is the same as the stored one is accepted.
		out, err := cl.SetSchedule(c.Ctx(), "n", *shown, "")
		if err != nil || out.User != fmt.Sprint("user", rounds[0]-1) {
			t.Errorf("setting the same schedule again = %+v, %v; want success and the owner user%d", out, err, rounds[0]-1)
		}
		shown.Submission.SparkProperties["spark.db.password"] = "hunter2"
		if diff, err := cl.DiffSchedule(c.Ctx(), "n", *shown); err != nil || len(diff.Changes) > 0 {
			t.Errorf("DiffSchedule with the stored password = %+v, %v; want no changes", diff, err)
		}
	})
}

func TestAChangeOfTheRuleKeepsABacklogUnlessAskedToDropIt(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, oneNode)
		c.WaitReady()
		cl := clientOf(t, c)
		_, err := cl.SetQuota(c.Ctx(), api.QuotaChange{Queue: "default", Paused: new(true)})
		c.Must(err)
		s := scheduled("@every 1s")
		s.Overlap = schedule.OverlapQueueAll
		_, err = cl.SetSchedule(c.Ctx(), "n", s, "")
		c.Must(err)
		time.Sleep(5 * time.Second)
		before := assert.Must(cl.Schedule(c.Ctx(), "n"))

		s.Overlap = schedule.OverlapForbid // 'schedule set' of 0.9.0 sends this by default
		_, err = cl.DiffSchedule(c.Ctx(), "n", s)
		assert.ErrorContains(t, err, "--drop-backlog")
		_, err = cl.SetSchedule(c.Ctx(), "n", s, before.Revision)
		assert.ErrorContains(t, err, "--drop-backlog")
		_, err = cl.UpdateSchedule(c.Ctx(), "n", api.ScheduleUpdate{Overlap: &s.Overlap})
		assert.ErrorContains(t, err, "--drop-backlog")
		assert.Equal(t, "skipped after the refusals", assert.Must(cl.Schedule(c.Ctx(), "n")).Skipped, 0)

		_, err = cl.UpdateSchedule(c.Ctx(), "n", api.ScheduleUpdate{Overlap: &s.Overlap, DropBacklog: true})
		c.Must(err)
		after := assert.Must(cl.Schedule(c.Ctx(), "n"))
		assert.Equal(t, "waiting after the drop", len(after.Waiting), 0)
		assert.Contains(t, after.Problem, "recently skipped")
	})
}
