package testcluster_test

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

func TestABackfillOfMissingTimesSparesRunsThatWereLiveInABackup(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		c.WaitReady()
		cl, years := clientOf(t, c), make(chan string, 100)
		var mended atomic.Bool
		yearly := scheduled("0 0 1 1 *")
		yearly.Overlap = schedule.OverlapForbid
		yearly.Submission.SparkProperties["spark.mesos.dispatcher.command"] = c.Journal.Script(func(p *localmesos.Process, _ []string) int {
			year := p.Getenv("HA_DISPATCHER_SCHEDULED_DATE")[:4]
			years <- year
			if year == "2022" || mended.Load() {
				return c.Journal.Await(p, "mended")
			}
			return 1
		})
		_, err := cl.SetSchedule(c.Ctx(), "years", yearly, "")
		c.Must(err)
		year := func(y int) time.Time { return time.Date(y, 1, 1, 0, 0, 0, 0, time.UTC) }
		await := func(want string) {
			t.Helper()
			c.Try("the outcomes", func(ctx context.Context) error {
				out, err := cl.ScheduleOutcomes(ctx, "years", year(2019), year(2023), 0)
				var got []string
				for _, at := range out.Times {
					got = append(got, at.Outcome)
				}
				if err == nil && strings.Join(got, " ") != want {
					err = fmt.Errorf("got %v, want %s", got, want)
				}
				return err
			})
		}
		first, err := cl.Backfill(c.Ctx(), "years", api.ScheduleBackfill{From: year(2020), To: year(2023)})
		c.Must(err)
		await("unknown failed failed running waiting")
		_, err = cl.Resubmit(c.Ctx(), first.DriverID, "again")
		c.Must(err)
		var backup bytes.Buffer
		c.Must(c.WaitReady().Inside().WriteBackup(c.Ctx(), &backup, false))
		mended.Store(true)
		c.End("mended", 0)
		await("unknown succeeded failed succeeded succeeded")
		c.Must(leaderClient(t, c).RestoreSnapshot(c.Ctx(), bytes.NewReader(backup.Bytes())))
		await("unknown succeeded failed succeeded succeeded") // the running cluster keeps what it knows

		for _, n := range c.Nodes() {
			n.Crash()
		}
		c = testcluster.New(t, testcluster.Options{ShareMesosWith: c})
		c.WaitReady()
		cl = clientOf(t, c)
		leader := leaderClient(t, c)
		c.Must(leader.RestoreSnapshot(c.Ctx(), bytes.NewReader(backup.Bytes())))
		await("unknown uncertain failed uncertain uncertain")
		resume(t, c)

		fp := c.Arm(dispatcher.FailIntentCommitted, testcluster.ActionPause) // a crash could lose the response
		out, err := cl.Backfill(c.Ctx(), "years", api.ScheduleBackfill{From: year(2019), To: year(2023), Missing: true})
		if err != nil || len(out.Uncertain) != 3 || len(out.Unknown) != 1 {
			t.Fatalf("Backfill = %+v, %v; want it to name 3 uncertain times and an unknown one", out, err)
		}
		if len(out.BeforeRestore) != 1 || !out.BeforeRestore[0].Equal(year(2021)) {
			t.Errorf("it warns about %v, want the failure from before the restore", out.BeforeRestore)
		}
		c.WaitTriggered(fp).Crash()
		await("unknown uncertain succeeded uncertain uncertain")
		if got, want := received(years), "2020 2021 2022 2020 2023 2021"; got != want {
			t.Errorf("the runs were for %s, want %s", got, want)
		}
	})
}

func TestTimesCanBeFoundAndRepeatedAfterTheExpressionAndZoneChange(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		c.WaitReady()
		cl, at := clientOf(t, c), time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)
		set := func(cron, zone string) {
			s, revision := scheduled(cron), ""
			s.Timezone = zone
			if old, err := cl.Schedule(c.Ctx(), "s"); err == nil {
				revision = old.Revision
			}
			_, err := cl.SetSchedule(c.Ctx(), "s", s, revision)
			c.Must(err)
		}
		run := func(wantDate string) {
			t.Helper()
			started, err := cl.Backfill(c.Ctx(), "s", api.ScheduleBackfill{From: at, To: at})
			c.Must(err)
			c.Try("the outcome", func(ctx context.Context) error {
				out, err := cl.ScheduleOutcomes(ctx, "s", at, at, 0)
				if err != nil {
					return err
				}
				if got := out.Times; len(got) != 1 || got[0].Outcome != api.TimeSucceeded || got[0].DriverID != started.DriverID || got[0].ScheduledDate != wantDate {
					return fmt.Errorf("got %+v, want a success of %s with the date %q", got, started.DriverID, wantDate)
				}
				return nil
			})
		}
		set("* * * 1 *", "UTC")
		run("")
		set("0 3 1 1 *", "America/Los_Angeles")
		run("2020-01-01")
		if _, err := cl.Backfill(c.Ctx(), "s", api.ScheduleBackfill{From: at, To: at.AddDate(0, 0, 8), Missing: true}); err != nil {
			t.Errorf("got %v, want a search of more times than fit on a page", err)
		}
	})
}

func TestAnExtraRunIsNeverMissing(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		c.WaitReady()
		cl, failing := clientOf(t, c), scheduled("0 0 29 2 *")
		failing.Submission.SparkProperties["spark.mesos.dispatcher.command"] = "false"
		_, err := cl.SetSchedule(c.Ctx(), "leap", failing, "")
		c.Must(err)
		run, err := cl.RunSchedule(c.Ctx(), "leap")
		c.Must(err)
		at := time.UnixMilli(c.WaitDriverState(run.DriverID, fsm.DriverFailed).Run.TimeMs)
		from, to := at.Add(-time.Second), at.Add(time.Second)
		listed, err := cl.ScheduleOutcomes(c.Ctx(), "leap", from, to, 0)
		if err != nil || len(listed.Times) != 1 || !listed.Times[0].Extra {
			t.Errorf("the outcomes are %+v, %v; want an extra run", listed, err)
		}
		if out, err := cl.Backfill(c.Ctx(), "leap", api.ScheduleBackfill{From: from, To: to, Missing: true}); err != nil || len(out.Times) > 0 {
			t.Errorf("Backfill = %+v, %v; want it to select nothing", out, err)
		}
	})
}
