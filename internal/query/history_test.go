package query

import (
	"fmt"
	"net/url"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
)

// withHistory returns a node on which count jobs have ended. Every twentieth has failed.
func withHistory(count int, historyMiB int32) *fake.StateNode {
	n, policy := fake.NewState(), fsm.DefaultPolicy()
	policy.HistoryDays, policy.HistoryMib = 365, historyMiB
	policy.DedupWindow = 10
	n.Apply(fsmpb.NumberSetPolicy, policy)
	for i := range count {
		id := n.Apply(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{
			IdPrefix: "driver-20261231120000-", Name: fmt.Sprint("load-orders-into-the-warehouse-", i), MainClass: "com.example.etl.LoadOrders",
			User: "airflow", Queue: "etl", Cores: 1, MemMib: 1408, Spec: make([]byte, 2000),
			Labels: []byte(LabelsToKeep(fmt.Sprint("team:etl,dag:orders", i%1000))),
		}).DriverId
		n.Apply(fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{
			{DriverId: id, TaskId: id, AgentId: "8c1f5a52-3d0e-4c7b-9a41-6f2b7d9e0c13-S117", AgentHost: "agent117.example.com"},
		}})
		status := &fsm.Status{TaskId: id, State: int32(fsmpb.TaskFinished)}
		if i%20 == 0 {
			status.State, status.Message = int32(fsmpb.TaskFailed), "Command exited with status 1"
		}
		n.Apply(fsmpb.NumberRecordStatuses, &fsmpb.RecordStatuses{Statuses: []*fsm.Status{status}})
	}
	return n
}

// searchAll returns the number of drivers on all pages of a query.
func searchAll(v *fsm.View, parameters string) (n int) {
	q := assert.Must(ParseDriverQuery(assert.Must(url.ParseQuery(parameters))))
	for {
		page := q.Page(v)
		n += len(page.Drivers)
		if q.Before = page.Older; q.Before == 0 {
			return n
		}
	}
}

func TestAPeriodSearchesTheHistory(t *testing.T) {
	v := withHistory(1000, 0).State.View()
	for parameters, want := range map[string]int{
		"":                                           v.Len(),
		"since=2023-11-14&limit=7":                   1000,
		"until=2023-11-14":                           1000,
		"until=2023-11-13":                           0,
		"since=0&state=FAILED":                       50,
		"since=0&agent=agent117.example.com":         1000,
		"since=0&state=RUNNING":                      0,
		"since=0&label=dag:orders7":                  1,
		"since=0&q=WAREHOUSE-33":                     11,
		"since=0&queue=etl&user=airflow":             1000,
		"since=0&cause=Command+exited+with+status+1": 50,
	} {
		assert.Equal(t, "drivers for "+parameters, searchAll(v, parameters), want)
	}
}

func TestAQueryBeyondTheHistorySaysSinceWhenItIsComplete(t *testing.T) {
	v := withHistory(2000, 1).State.View()
	completeSince := func(parameters string) *time.Time {
		return assert.Must(ParseDriverQuery(assert.Must(url.ParseQuery(parameters)))).CompleteSince(v)
	}
	since := completeSince("since=0")
	if since == nil {
		t.Fatalf("a search finds %d of 2000 drivers, and doesn't say that it is incomplete", searchAll(v, "since=0"))
	}
	for parameters, want := range map[string]bool{
		fmt.Sprint("since=", since.UnixMilli()-1): true, "until=2030-01-01": true,
		fmt.Sprint("since=", since.UnixMilli()): false, "since=0&state=RUNNING": false, "state=FAILED": false,
	} {
		assert.Equal(t, "whether "+parameters+" is incomplete", completeSince(parameters) != nil, want)
	}
	const msPerJob = 3000
	assert.Equal(t, "drivers since then", searchAll(v, fmt.Sprint("since=", since.UnixMilli())), int(v.TimeMs()-since.UnixMilli())/msPerJob)
}

func TestADateIsAWholeDayInTheGivenZone(t *testing.T) {
	zone := time.FixedZone("", 3600)
	p := assert.Must(ParsePeriod(url.Values{"since": {"2026-11-01"}, "until": {"2026-11-01"}}, zone))
	start := time.Date(2026, 11, 1, 0, 0, 0, 0, zone)
	assert.Equal(t, "the period", p, fsm.Period{SinceMs: start.UnixMilli(), UntilMs: start.AddDate(0, 0, 1).UnixMilli()})
	_, err := ParsePeriod(url.Values{"until": {"2026-13-01"}}, zone)
	assert.ErrorContains(t, err, "until must be")
}

func TestOnlyRedactedLabelsThatFitAreKept(t *testing.T) {
	kept := LabelsToKeep(`a:x\,y,long:` + strings.Repeat("x", maxKeptLabels) + ",url:jdbc\\:db;password=hunter2222,b:c")
	assert.NotContains(t, kept, "hunter2222", "long")
	labels := Labels(&fsm.Driver{IsOutcome: true, Labels: []byte(kept)}, nil)
	assert.Equal(t, "whether the others are kept", HasLabels(labels, []string{"a:x,y", "url", "b:c"}), true)
}

func TestThePagesOfApplicationsHaveEachOnce(t *testing.T) {
	const count = maxAppOutcomes + 250
	n := fake.NewState()
	for i := range count {
		id := n.Apply(fsmpb.NumberHostApp, &fsmpb.HostApp{
			App: &fsmpb.RegisterApp{}, IdPrefix: "app-", FailoverTimeoutMs: 1000, Summary: &fsmpb.AppSummary{Name: strconv.Itoa(i)},
		}).AppId
		n.Apply(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: id, Force: true})
	}
	v, seen := n.State.View(), map[string]int{}
	for q, more := (AppQuery{Period: fsm.Period{SinceMs: 1}}), true; more; {
		var kept api.AppList
		for a := range v.Apps {
			kept.Applications = append(kept.Applications, appOutcome(a))
		}
		page := q.Page(v, kept)
		for _, a := range page.Applications {
			seen[a.Name]++
			assert.Equal(t, "pages with "+a.Name, seen[a.Name], 1)
		}
		q.Before, _ = strconv.ParseUint(page.NextCursor, 10, 64)
		more = q.Before != 0
	}
	assert.Equal(t, "applications", len(seen), count)
}

// timeCPU runs a benchmark, and also reports its CPU time, which depends less on what else the machine does.
func timeCPU(b *testing.B, do func()) {
	usedNs := func() int64 {
		var usage syscall.Rusage
		assert.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
		return usage.Utime.Nano() + usage.Stime.Nano()
	}
	before := usedNs()
	for b.Loop() {
		do()
	}
	b.ReportMetric(float64(usedNs()-before)/1e6/float64(b.N), "cpu-ms/op")
}

// BenchmarkHistory yields the figures in docs/performance.md.
func BenchmarkHistory(b *testing.B) {
	heapMiB := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc) / (1 << 20)
	}
	for _, size := range []struct{ jobs, historyMiB int32 }{{100_000, 0}, {1_000_000, 1000}} {
		b.Run(strconv.Itoa(int(size.jobs)), func(b *testing.B) {
			before := heapMiB()
			n := withHistory(int(size.jobs), size.historyMiB)
			used, v := heapMiB()-before, n.State.View()
			assert.Equal(b, "what is forgotten", v.Forgotten(), fsm.Forgotten{})
			const msPerJob = 3000
			dayMs := int64(size.jobs) * msPerJob / 30
			first := assert.Must(ParseDriverQuery(url.Values{"since": {"0"}}))
			b.Run("first page", func(b *testing.B) {
				timeCPU(b, func() { first.Page(v) })
				b.ReportMetric(used, "heap-MiB")
			})
			for _, c := range [][2]string{
				{"failures of a day", fmt.Sprint("state=FAILED&since=", v.TimeMs()-dayMs)},
				{"the oldest day", fmt.Sprint("until=", v.TimeMs()-29*dayMs)},
				{"all failures", "state=FAILED&since=0"},
				{"a label", "label=dag:orders7&since=0"},
				{"a text", "q=nothing&since=0"},
			} {
				b.Run(c[0], func(b *testing.B) { timeCPU(b, func() { searchAll(v, c[1]+"&limit=1000") }) })
			}
			runtime.KeepAlive(n)
		})
	}
}

// endWith applies a submission, kills its driver, and pushes its record out.
func endWith(n *fake.StateNode, c *fsmpb.SubmitDriver) {
	n.Apply(fsmpb.NumberSetPolicy, &fsm.Policy{MaxDrivers: 9, RetainedDrivers: 1, DedupWindow: 10})
	n.Apply(fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: n.Apply(fsmpb.NumberSubmitDriver, c).DriverId})
	n.SubmitInState(fsm.DriverKilled)
}

func TestASearchForTextDecodesOnlyOutcomesThatMayMatch(t *testing.T) {
	n := withHistory(100, 0)
	endWith(n, &fsmpb.SubmitDriver{IdPrefix: "Odd-", Name: "Größe", MainClass: "a.Main", User: "Ann", Labels: []byte(`to:x\,Y`)})
	endWith(n, &fsmpb.SubmitDriver{IdPrefix: "d-", Name: "İzmir"})
	endWith(n, &fsmpb.SubmitDriver{IdPrefix: "d-", Name: "\u212Aelvin"})
	v := n.State.View()
	for _, filter := range []string{
		"q=oDD-", "q=GRÖßE", "q=ö", "q=A.mAIN", "q=ann", "user=Ann", "name=Größe", `label=to:x\,Y`, "q=izmir", "q=kelvin",
	} {
		assert.Equal(t, "drivers for "+filter, searchAll(v, "since=0&"+filter), 1)
	}
	page := DriverQuery{Period: fsm.Period{SinceMs: 1}, Text: "nothing", Limit: 1}.Page(v)
	assert.Equal(t, "outcomes examined", page.Scanned-v.Len(), 2)
}

func TestASearchForLabelsSaysIfOutcomesLackThem(t *testing.T) {
	field := func(b []byte, number protowire.Number, value string) []byte {
		return protowire.AppendString(protowire.AppendTag(b, number, protowire.BytesType), value)
	}
	const propertiesField = 6
	spec := field(nil, propertiesField, string(field(field(nil, 1, LabelsKey), 2, "team:etl")))
	n := fake.NewState()
	isComplete := func(parameters string) bool {
		return assert.Must(ParseDriverQuery(assert.Must(url.ParseQuery(parameters)))).CompleteSince(n.State.View()) == nil
	}
	endWith(n, &fsmpb.SubmitDriver{IdPrefix: "d-", Spec: spec, Labels: []byte("team:etl")})
	assert.Equal(t, "complete with all labels", isComplete("since=0&label=team"), true)
	endWith(n, &fsmpb.SubmitDriver{IdPrefix: "d-", Spec: spec}) // as 0.9.0 submits it
	assert.Equal(t, "drivers found", searchAll(n.State.View(), "since=0&label=team"), 1)
	assert.Equal(t, "complete without the labels of one", isComplete("since=0&label=team"), false)
	assert.Equal(t, "complete afterward", isComplete(fmt.Sprint("label=team&since=", n.State.View().TimeMs())), true)
	assert.Equal(t, "complete for other filters", isComplete("since=0"), true)
}
