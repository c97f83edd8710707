package testcluster_test

import (
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

// Leaders die during a backfill and during a resubmission. Each run still gets its own date, once.
func TestABackfillAndItsRerunsOutliveTheirLeaders(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		c.WaitReady()
		cl, days := clientOf(t, c), make(chan string, 100)
		yearly := scheduled("0 0 1 1 *")
		yearly.Overlap, yearly.Timezone = schedule.OverlapForbid, "Europe/Berlin"
		yearly.Submission.SparkProperties["spark.mesos.dispatcher.command"] = c.Journal.Script(func(p *localmesos.Process, args []string) int {
			days <- args[0] + "/" + p.Getenv("HA_DISPATCHER_PREVIOUS_SCHEDULED_DATE")
			switch p.Getenv("HA_DISPATCHER_SCHEDULED_DATE") {
			case "2010-01-01":
				return c.Journal.Await(p, "2010")
			case "2021-01-01":
				return 1
			}
			return 0
		}) + " {{HA_DISPATCHER_SCHEDULED_DATE}}"
		_, err := cl.SetSchedule(c.Ctx(), "years", yearly, "")
		c.Must(err)
		years := func(from, to int) api.ScheduleBackfill {
			return api.ScheduleBackfill{From: time.Date(from-1, 12, 1, 0, 0, 0, 0, time.UTC), To: time.Date(to, 2, 1, 0, 0, 0, 0, time.UTC)}
		}
		backfill := func(request api.ScheduleBackfill, times int) string {
			t.Helper()
			out, err := cl.Backfill(c.Ctx(), "years", request)
			if err != nil || len(out.Times) != times {
				t.Fatalf("Backfill(%+v) = %+v, %v; want %d times", request, out, err, times)
			}
			return out.DriverID
		}
		ended := func() {
			t.Helper()
			leader := c.WaitReady()
			c.Until("the backfill to end", func() bool {
				s, _ := leader.State().View().Schedule("years")
				return !s.Backfill.InProgress()
			})
		}

		_, err = cl.PauseSchedule(c.Ctx(), "years", "")
		c.Must(err)
		duringPause := years(2020, 2022)
		duringPause.IgnorePause = true
		fp := c.Arm(dispatcher.FailIntentCommitted, testcluster.ActionCrash)
		first := backfill(duringPause, 3)
		c.WaitTriggered(fp).Start()
		ended()
		cl = clientOf(t, c) // nodes have new ports after a restart
		_, err = cl.ResumeSchedule(c.Ctx(), "years")
		c.Must(err)
		backfill(api.ScheduleBackfill{Failed: true, DryRun: true}, 1)
		backfill(api.ScheduleBackfill{Failed: true}, 1)
		ended()

		running := backfill(years(2010, 2015), 6)
		c.WaitDriverState(running, fsm.DriverRunning)
		_, err = cl.CancelBackfill(c.Ctx(), "years")
		c.Must(err)
		fp = c.Arm(dispatcher.FailSubmitted, testcluster.ActionCrash)
		again, err := cl.Resubmit(c.Ctx(), first, "again")
		c.Must(err)
		c.WaitTriggered(fp)
		c.WaitReady()
		c.Until("the rerun to say what it waits for", func() bool {
			d, err := cl.Get(c.Ctx(), again.ID)
			return err == nil && d.Waiting != nil && strings.Contains(d.Waiting.Reason, running)
		})
		c.End("2010", 0)
		c.WaitDriverState(again.ID, fsm.DriverFinished)
		ended()
		const want = "2020-01-01/2019-01-01 2021-01-01/2020-01-01 2022-01-01/2021-01-01 2021-01-01/2020-01-01 2010-01-01/2009-01-01 2020-01-01/2019-01-01"
		if got := received(days); got != want {
			t.Errorf("the runs were for %s, want %s", got, want)
		}
	})
}

// received joins the words that are in a channel.
func received(words chan string) string {
	var all []string
	for len(words) > 0 {
		all = append(all, <-words)
	}
	return strings.Join(all, " ")
}
