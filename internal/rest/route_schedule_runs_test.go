package rest

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// scheduler records the changes to schedules instead of making them, and fails them with err.
type scheduler struct {
	*node
	calls  []string
	driver string // the result of a run
	err    error
}

func (n *scheduler) note(call ...any) (string, error) {
	n.calls = append(n.calls, strings.TrimSpace(fmt.Sprintln(call...)))
	return cmp.Or(n.driver, "d-1"), n.err
}

func (n *scheduler) SetSchedule(
	_ context.Context, _ string, when dispatcher.ScheduleTimes, _ launch.Submission, _ uint64, _ dispatcher.Request,
) ([]launch.Warning, error) {
	_, err := n.note("set", when.Cron, when.Timezone, when.Overlap, when.CatchUp, when.Jitter, when.Keep)
	return []launch.Warning{{Key: "spark.x", Text: "it is ignored"}}, err
}

func (n *scheduler) RunSchedule(context.Context, string, dispatcher.Request) (string, error) {
	return n.note("run")
}

func (n *scheduler) RunUncertain(_ context.Context, _ string, at time.Time, _ dispatcher.Request) (string, error) {
	return n.note("run uncertain", at.UnixMilli())
}

func (n *scheduler) Backfill(_ context.Context, b dispatcher.Backfill, _ dispatcher.Request) (string, error) {
	return n.note(fmt.Sprintf("backfill %d, period %t, ignore the pause %t", len(b.Times), b.Period, b.IgnorePause))
}

func (n *scheduler) CancelBackfill(context.Context, string, dispatcher.Request) error {
	_, err := n.note("cancel")
	return err
}

func (n *scheduler) GiveSchedule(_ context.Context, _, owner string, _ dispatcher.Request) error {
	_, err := n.note("give", owner)
	return err
}

func TestAChangeOfAScheduleIsPassedOnInFullAndItsRefusalIsReported(t *testing.T) {
	const period = `{"from":"2023-01-01T00:00:00Z","to":"2023-01-01T02:00:00Z"`
	const single = `{"from":"2023-01-01T00:00:00Z","to":"2023-01-01T00:00:00Z"`
	const times = `{"cron":"@hourly","timezone":"Asia/Tokyo","overlap":"queue","catchUpMs":2000,"jitterMs":3000,"keep":4`
	for _, c := range []struct {
		expectation
		call string
	}{
		{expectation{"PUT", "", times + `,"submission":` + minimal + `}`, 200, "it is ignored"}, "set @hourly Asia/Tokyo queue 2s 3s 4"},
		{expectation{"POST", "/update", times + `}`, 200, "it is ignored"}, "set @hourly Asia/Tokyo queue 2s 3s 4"},
		{expectation{"POST", "/give", `{"user":"bob"}`, 200, ""}, "give bob"},
		{expectation{"POST", "/cancel-backfill", "", 200, ""}, "cancel"},
		{expectation{"POST", "/run", "", 201, "1970-01-01T01:00:00Z"}, "run uncertain 3600000"},
		{expectation{"POST", "/run?now=false", "", 201, "1970-01-01T01:00:00Z"}, "run uncertain 3600000"},
		{expectation{"POST", "/run?now=true", "", 201, "d-1"}, "run"},
		{expectation{"POST", "/backfill", period + `}`, 201, "d-1"}, "backfill 3, period true, ignore the pause false"},
		{expectation{"POST", "/backfill", period + `,"ignorePause":true}`, 201, "d-1"}, "backfill 3, period true, ignore the pause true"},
		{expectation{"POST", "/backfill", single + `,"ignorePause":true}`, 201, "d-1"}, "backfill 1, period false, ignore the pause true"},
	} {
		n := &scheduler{node: newNode()}
		n.scheduleOf(t, "")
		s, _ := n.state.View().Schedule("s")
		s.DoubtfulMs = time.Hour.Milliseconds() // as after a restore
		c.path = "/v1/schedules/s" + c.path
		expect(t, n, []expectation{c.expectation})
		assert.Elements(t, "the calls for "+c.path, n.calls, []string{c.call})
		n.err = raftstore.ErrNoLeader
		expect(t, n, []expectation{{c.method, c.path, c.body, 503, "not_executed"}})
	}
}

func TestARetriedRunReportsTheTimeThatItHasTaken(t *testing.T) {
	n := &scheduler{node: newNode()}
	n.scheduleOf(t, "")
	n.driver = n.submitNamed("job", "")
	d, _ := n.state.Driver(n.driver)
	d.Run.Kind, d.Run.TimeMs = fsmpb.RunAgain, 2*time.Hour.Milliseconds()
	expect(t, n, []expectation{{"POST", "/v1/schedules/s/run", "", 201, `"times":["1970-01-01T02:00:00Z"]`}})
}
