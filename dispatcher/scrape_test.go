package dispatcher

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
)

// stateToScrape has this many schedules and queued drivers. The drivers are in groups of two.
func stateToScrape(t *testing.T, drivers, schedules int) *fsm.State {
	t.Helper()
	state := fsm.New()
	apply := func(n fsm.Number, body proto.Message) {
		index, stamp := state.Index()+1, fsm.Stamp{TimeMs: 1_790_000_000_000}
		binary.BigEndian.PutUint64(stamp.RequestID[:], index)
		entry, err := fsm.Encode(n, stamp, body)
		if err != nil {
			t.Fatal(err)
		}
		r, err := fsm.DecodeResult(state.Apply(index, fsm.StampClock(entry, stamp.TimeMs, fsm.CommandVersion)))
		if err != nil || fsm.ResultError(r) != nil {
			t.Fatalf("Apply = %v, %v, want the command accepted", r, err)
		}
	}
	apply(fsm.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: "f", Master: "http://127.0.0.1:5050"})
	apply(fsm.NumberSetPolicy, &fsm.Policy{MaxDrivers: 100_000, RetainedDrivers: 10, RetryWaitMaxS: 60, DedupWindow: 10})
	driver := func(i int) *fsmpb.SubmitDriver {
		return &fsmpb.SubmitDriver{IdPrefix: "driver-20260921145320-", Cores: 1, MemMib: int64(1024 + i/2), User: "reports"}
	}
	for i := range drivers {
		apply(fsm.NumberSubmitDriver, driver(i))
	}
	for i := range schedules {
		apply(fsm.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: &fsmpb.Schedule{
			Name: fmt.Sprint("report-", i), Cron: "0 0 * * *", Timezone: "UTC", Overlap: fsm.OverlapForbid, Keep: 10, Driver: driver(0),
		}})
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

func TestReusedSeriesOfSchedulesAreCurrent(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	newFamily := func() *scheduleFamily { return &newScheduleMetrics(nil).families[0] }
	reused := newFamily()
	for range 100 {
		var all []*fsm.Schedule
		for _, name := range "abcdefgh" {
			if random.IntN(4) > 0 {
				all = append(all, &fsm.Schedule{Name: string(name), SuccessMs: random.Int64N(3)})
			}
		}
		fresh := newFamily()
		fresh.update(nil, all)
		reused.update(nil, all)
		if !slices.EqualFunc(reused.latest, fresh.latest, func(a, b scheduleSeries) bool { return a.name == b.name && a.value == b.value }) {
			t.Fatalf("the series are %v, want %v", reused.latest, fresh.latest)
		}
	}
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
		if n > 150 {
			t.Errorf("%d schedules: the allocations: got %v, want at most 150", schedules, n)
		}
		slices.SortFunc(got, func(a, b *dto.MetricFamily) int { return strings.Compare(a.GetName(), b.GetName()) })
		if !slices.EqualFunc(got, want, func(a, b *dto.MetricFamily) bool { return proto.Equal(a, b) }) {
			t.Errorf("%d schedules: the series differ from those of a registry", schedules)
		}
	}
}
