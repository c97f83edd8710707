package node

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
)

// scraped returns the values of a collector's series, by the end of their name and their queue.
func scraped(t *testing.T, all ...prometheus.Collector) map[string]float64 {
	t.Helper()
	reg := prometheus.NewPedanticRegistry()
	reg.MustRegister(all...)
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	values := make(map[string]float64)
	for _, f := range families {
		for _, m := range f.Metric {
			name := strings.SplitN(f.GetName(), "_", 4)[3]
			for _, label := range m.Label {
				name += " " + label.GetValue()
			}
			values[name] = m.GetGauge().GetValue() + m.GetCounter().GetValue()
		}
	}
	return values
}

// scrapedGuarantees returns the metrics of a state with these quotas and claims, 100 seconds into log time.
func scrapedGuarantees(t *testing.T, quotas []*fsm.Quota, claims []*fsm.Claim) map[string]float64 {
	t.Helper()
	state := fsm.New()
	log := &fake.Log{State: state}
	log.Clocked.Store(true)
	w := &framework.Writer{Log: log, Term: 1, Clock: time.Now}
	write := func(n fsmpb.Number, body proto.Message) {
		if err := w.Do(t.Context(), n, body); err != nil {
			t.Fatal(err)
		}
	}
	for _, q := range quotas {
		write(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: q})
	}
	write(fsmpb.NumberEnforceGuarantees, &fsmpb.EnforceGuarantees{Claims: claims})
	return scraped(t, guaranteeMetrics{state, func() time.Time { return time.Unix(100, 0) }, time.Minute})
}

func TestGuaranteeMetricsDescribeTheWaitingJobs(t *testing.T) {
	room := []*fsmpb.Room{{AgentId: "a", Cores: 1}}
	got := scrapedGuarantees(t, []*fsm.Quota{
		{Queue: "etl", GuaranteedCores: 4}, {Queue: "unused", GuaranteedMemMib: 2},
		{Queue: "limited", TotalCores: 8}, {User: "ann", Running: 1},
	}, []*fsm.Claim{
		{Queue: "etl", DriverId: "recent", SinceMs: 90_000, Rooms: room},
		{Queue: "etl", DriverId: "blocked", SinceMs: 60_000, Problem: "the room is held"},
		{Queue: "etl", DriverId: "large", Problem: "it needs more than the whole guarantee"},
		{Queue: "etl", AppId: "served", SinceMs: 1_000, FreeMs: 99_000, Rooms: room},
		{Queue: "limited", DriverId: "outdated", SinceMs: 1_000, Rooms: room},
	})
	want := map[string]float64{
		"delay_seconds": 60, "cores etl": 4, "memory_bytes etl": 0, "cores unused": 0, "memory_bytes unused": 2 << 20,
		"claiming_jobs etl": 2, "blocked_jobs etl": 2, "longest_wait_seconds etl": 40,
		"claiming_jobs unused": 0, "blocked_jobs unused": 0, "longest_wait_seconds unused": 0,
	}
	if !maps.Equal(got, want) {
		t.Errorf("metrics = %v, want %v", got, want)
	}
}

func TestGuaranteeMetricsAreBounded(t *testing.T) {
	quotas := []*fsm.Quota{{Queue: "z", GuaranteedCores: 1}}
	for i := range maxGuaranteedQueues + 2 {
		quotas = append(quotas, &fsm.Quota{Queue: fmt.Sprint("q", i), GuaranteedCores: 1})
	}
	got := scrapedGuarantees(t, quotas, []*fsm.Claim{{Queue: "z", DriverId: "d", SinceMs: 1_000, FreeMs: 2_000, Problem: "unused room"}})
	if len(got) != 1+5*(maxGuaranteedQueues+1) || got["cores "] != 3 || got["longest_wait_seconds z"] != 99 {
		t.Errorf("metrics = %v, want %d queues, among them the one that waits, and 3 cores for the rest", got, maxGuaranteedQueues)
	}
}

func TestOnlyTheNoticeOfAPreemptionIsCounted(t *testing.T) {
	p := newPreemptionMetrics(fsm.New(), map[string]float64{"etl": 1})
	for _, c := range []fsm.Change{
		{Event: fsm.EventLeave, Executor: &fsm.Executor{PreemptedBy: "etl", LeaveByMs: 1}},
		{Event: fsm.EventLeave, Executor: &fsm.Executor{PreemptedBy: "undeclared", LeaveByMs: 1}},
		{Event: fsm.EventLeave, Executor: &fsm.Executor{PreemptedBy: "etl"}}, // its agent is drained too
		{Event: "kill", Executor: &fsm.Executor{PreemptedBy: "etl", LeaveByMs: 1}},
		{Event: fsm.EventLeave, Executor: &fsm.Executor{LeaveByMs: 1}},
		{Event: fsm.EventLeave},
	} {
		p.count(&c)
	}
	want := map[string]float64{
		"executors_taken_total etl": 1, "executors_taken_total default": 0, "executors_taken_total ": 1,
		"executors_lost_total etl": 0, "executors_lost_total default": 0, "executors_lost_total ": 2,
	}
	if got := scraped(t, p); !maps.Equal(got, want) {
		t.Errorf("metrics = %v, want %v", got, want)
	}
}
