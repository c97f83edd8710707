package dispatcher

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// applyToScrape applies a command that must be accepted.
func applyToScrape(t *testing.T, state *fsm.State, n fsmpb.Number, body proto.Message) *fsmpb.Result {
	t.Helper()
	index, stamp := state.Index()+1, fsm.Stamp{TimeMs: 1_790_000_000_000}
	binary.BigEndian.PutUint64(stamp.RequestID[:], index)
	entry, err := fsm.Encode(n, stamp, body)
	assert.NoError(t, err)
	r, err := fsmpb.DecodeResult(state.Apply(index, fsm.StampClock(entry, stamp.TimeMs, fsm.CommandVersion)))
	if err != nil || fsm.ResultError(r) != nil {
		t.Fatalf("Apply = %v, %v, want the command accepted", r, err)
	}
	return r
}

func driverToScrape(i int) *fsmpb.SubmitDriver {
	return &fsmpb.SubmitDriver{IdPrefix: "driver-20260921145320-", Cores: 1, MemMib: int64(1024 + i/2), User: "reports", Supervise: true}
}

func scheduleToScrape(name string) *fsmpb.SetSchedule {
	return &fsmpb.SetSchedule{Schedule: &fsmpb.Schedule{
		Name: name, Cron: "0 0 * * *", Timezone: "UTC", Overlap: schedule.OverlapForbid, Keep: 10, Driver: driverToScrape(0),
	}}
}

// stateToScrape has this many schedules and queued drivers. The drivers are in groups of two.
func stateToScrape(t *testing.T, drivers, schedules int) *fsm.State {
	t.Helper()
	state := fsm.New()
	apply := func(n fsmpb.Number, body proto.Message) { applyToScrape(t, state, n, body) }
	apply(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: "f", Master: "http://127.0.0.1:5050"})
	apply(fsmpb.NumberSetPolicy, &fsm.Policy{MaxDrivers: 100_000, RetainedDrivers: 10, RetryWaitMaxS: 60, DedupWindow: 10})
	for i := range drivers {
		apply(fsmpb.NumberSubmitDriver, driverToScrape(i))
	}
	for i := range schedules {
		apply(fsmpb.NumberSetSchedule, scheduleToScrape(fmt.Sprint("report-", i)))
	}
	return state
}

func scrapeAllocations(t *testing.T, drivers, schedules int) float64 {
	t.Helper()
	reg := prometheus.NewRegistry()
	if _, err := newMetrics(reg, stateToScrape(t, drivers, schedules), func() int { return 0 }); err != nil {
		t.Fatal(err)
	}
	return testing.AllocsPerRun(2, func() {
		if _, err := reg.Gather(); err != nil {
			t.Fatal(err)
		}
	})
}

func TestAScrapeAllocatesLittleMoreInALargeCluster(t *testing.T) {
	const more = 1000
	base := scrapeAllocations(t, 100, maxSchedulesWithZeros+1)
	if n := (scrapeAllocations(t, 100+more, maxSchedulesWithZeros+1) - base) / (more / 2); n > 3 {
		t.Errorf("%.1f allocations for each group of queued drivers", n)
	}
	if n := (scrapeAllocations(t, 100, maxSchedulesWithZeros+1+more) - base) / (2 * more); n > 5 {
		t.Errorf("%.1f allocations for each series of a schedule", n)
	}
}

func TestTheSampleOfTheQueueTakesFromEachGroupInTurn(t *testing.T) {
	for _, groups := range []int{0, 3, maxQueueSample * 3 / 4, maxQueueSample + 1} {
		v := stateToScrape(t, 2*groups, 0).View()
		var firsts, seconds []*fsm.Driver
		for first := range v.Groups {
			firsts, seconds = append(firsts, first), append(seconds, v.NextInGroup(first))
		}
		want := slices.Concat(firsts, seconds)[:min(2*groups, maxQueueSample)]
		if got := sampleOfQueue(v); !slices.Equal(got, want) {
			t.Errorf("%d groups: got a sample of %d, want %d: the first driver of each group, then the second", groups, len(got), len(want))
		}
	}
}

// plainSeries computes the series of a family from nothing but the state.
func plainSeries(t *testing.T, f scheduleFamily, v *fsm.View) (want []*dto.Metric) {
	all := slices.Collect(v.Schedules)
	for _, s := range all {
		if value := f.value(&scheduleSeries{Schedule: s, failing: query.ScheduleFailing(v, s)}); value != 0 || len(all) <= f.keepZerosUpTo {
			series := new(dto.Metric)
			assert.NoError(t, prometheus.MustNewConstMetric(f.desc, f.kind, value, "default", s.Name).Write(series))
			want = append(want, series)
		}
	}
	return want
}

func TestReusedSeriesOfSchedulesAreCurrent(t *testing.T) {
	state := stateToScrape(t, 0, maxSchedulesWithZeros-1)
	m := newScheduleMetrics(state)
	apply := func(what string, n fsmpb.Number, body proto.Message) *fsmpb.Result {
		t.Helper()
		r := applyToScrape(t, state, n, body)
		for i, got := range m.currentByFamily() {
			want := plainSeries(t, m.families[i], state.View())
			if !slices.EqualFunc(got, want, func(a, b *dto.Metric) bool { return proto.Equal(a, b) }) {
				t.Fatalf("after %s: the %d series of %s differ from the %d of the state", what, len(got), m.families[i].name, len(want))
			}
		}
		return r
	}
	const name, dayMs = "report-5", 24 * 3_600_000
	schedule := func() *fsm.Schedule {
		s, _ := state.View().Schedule(name)
		return s
	}
	advance := func(runMs int64, missed uint64) string {
		s := schedule()
		return apply("a due time", fsmpb.NumberAdvanceSchedule, &fsmpb.AdvanceSchedule{
			Name: name, Revision: s.Revision, DueMs: s.NextMs, NextMs: max(s.NextMs, 1_790_000_000_000) + dayMs, RunMs: runMs, Missed: missed,
		}).DriverId
	}
	run := func(end fsm.TaskState) {
		id := advance(schedule().NextMs, 0)
		apply("a launch", fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{{DriverId: id, TaskId: id, AgentId: "a"}}})
		apply("the end of a run", fsmpb.NumberRecordStatuses, &fsmpb.RecordStatuses{Statuses: []*fsm.Status{{TaskId: id, State: int32(end)}}})
	}

	apply("a new first schedule", fsmpb.NumberSetSchedule, scheduleToScrape("a"))
	apply("too many for zeros", fsmpb.NumberSetSchedule, scheduleToScrape("z"))
	advance(0, 2)
	run(fsmpb.TaskFinished)
	assert.Equal(t, "the run has succeeded", query.ScheduleSucceeded(state.View(), schedule()), true)
	run(fsmpb.TaskFailed) // the driver is retried, which does not change the schedule's record
	assert.Equal(t, "the schedule is failing", query.ScheduleFailing(state.View(), schedule()), true)
	apply("few enough for zeros", fsmpb.NumberDeleteSchedule, &fsmpb.DeleteSchedule{Name: "report-4"})
	apply("the deletion of the last schedule", fsmpb.NumberDeleteSchedule, &fsmpb.DeleteSchedule{Name: "z"})
}

func TestSchedulesGatherTheSameSeriesWithoutAllocatingForEach(t *testing.T) {
	for _, schedules := range []int{0, 3, maxSchedulesWithZeros + 1} {
		m, reg := newScheduleMetrics(stateToScrape(t, 0, schedules)), prometheus.NewPedanticRegistry()
		reg.MustRegister(m)
		want, err := reg.Gather()
		if err != nil {
			t.Fatal(err)
		}
		var got []*dto.MetricFamily
		n := testing.AllocsPerRun(2, func() { got, err = m.Gather() })
		if err != nil {
			t.Fatalf("%d schedules: gathering: got the error %v, want none", schedules, err)
		}
		if n > 80 {
			t.Errorf("%d schedules: the allocations: got %v, want at most 80", schedules, n)
		}
		slices.SortFunc(got, func(a, b *dto.MetricFamily) int { return strings.Compare(a.GetName(), b.GetName()) })
		if !slices.EqualFunc(got, want, func(a, b *dto.MetricFamily) bool { return proto.Equal(a, b) }) {
			t.Errorf("%d schedules: the series differ from those of a registry", schedules)
		}
	}
}
