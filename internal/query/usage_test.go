package query

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// usageSite is a state with a clock.
type usageSite struct {
	state *fsm.State
	now   time.Time
	index uint64
}

func newUsageSite(begin time.Time) *usageSite {
	s := &usageSite{state: fsm.New(), now: begin}
	s.apply(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: "fw"})
	return s
}

func (s *usageSite) apply(number fsmpb.Number, body proto.Message) *fsmpb.Result {
	s.index++
	stamp := fsm.Stamp{TimeMs: s.now.UnixMilli()}
	binary.BigEndian.PutUint64(stamp.RequestID[:], s.index)
	entry := fsm.StampClock(assert.Must(fsm.Encode(number, stamp, body)), stamp.TimeMs, fsm.CommandVersion)
	r := assert.Must(fsmpb.DecodeResult(s.state.Apply(s.index, entry)))
	return assert.Must(r, fsm.ResultError(r))
}

// start launches a driver with 2 cores and 4 GiB. Without a secret, it lacks the plug-in.
func (s *usageSite) start(queue, user, secret string) string {
	id := s.apply(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{IdPrefix: "d-", Queue: queue, User: user, Cores: 2, MemMib: 4096}).DriverId
	s.apply(fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{{DriverId: id, TaskId: id, SecretHash: []byte(secret)}}})
	return id
}

func (s *usageSite) run(queue, user string, d time.Duration) {
	id := s.start(queue, user, "secret")
	s.now = s.now.Add(d)
	s.apply(fsmpb.NumberRecordStatuses, &fsmpb.RecordStatuses{Statuses: []*fsm.Status{{TaskId: id, State: int32(fsmpb.TaskFinished)}}})
}

func (s *usageSite) report(q api.UsageQuery) *api.UsageReport {
	return assert.Must(UsageReport(s.state.View(), q, s.now))
}

func missingKinds(r *api.UsageReport) (kinds []string) {
	for _, m := range r.Missing {
		kinds = append(kinds, m.Kind)
	}
	return kinds
}

// twoMonths returns a site at 02:00 on March 31, with jobs around the end of February.
func twoMonths() *usageSite {
	s := newUsageSite(time.Date(2026, 1, 15, 0, 0, 0, 0, time.UTC))
	s.now = time.Date(2026, 2, 28, 20, 0, 0, 0, time.UTC)
	s.run("etl", "ann", time.Hour)
	s.run("", "", 2*time.Hour)
	s.run("etl", "bob", 4*time.Hour)
	s.now = time.Date(2026, 3, 31, 1, 0, 0, 0, time.UTC)
	s.start("etl", "ann", "")
	s.now = s.now.Add(time.Hour).In(time.FixedZone("far west", -11*3600))
	return s
}

func TestUsageIsAddedUpByPeriodQueueAndUser(t *testing.T) {
	s := twoMonths()
	for q, want := range map[api.UsageQuery]string{
		{}:                              "2026-03-01 2026-03-31 etl,8,16,1,1",
		{Month: "last"}:                 "2026-02-01 2026-02-28 default,4,8,1,0 etl,4,8,2,0",
		{Month: "2026-02", By: "user"}:  "2026-02-01 2026-02-28 (none),4,8,1,0 ann,2,4,1,0 bob,2,4,1,0",
		{To: "2026-02-27"}:              "2026-02-01 2026-02-27",
		{To: "2030-01-01", User: "bob"}: "2026-03-01 2026-03-31 etl,6,12,0,0",
		{From: "2026-02-28", To: "2026-03-01", By: "day,user", Queue: "etl"}: "2026-02-28 2026-03-01 " +
			"2026-02-28,ann,2,4,1,0 2026-02-28,bob,2,4,1,0 2026-03-01,bob,6,12,0,0",
		{From: "2026-02-01", By: "month"}: "2026-02-01 2026-03-31 2026-02,8,16,3,0 2026-03,8,16,1,1",
	} {
		r := s.report(q)
		got := append([]string{r.From, r.To}, strings.Fields(string(UsageCSV(r)))[1:]...)
		assert.Equal(t, fmt.Sprintf("the report for %+v", q), strings.Join(got, " "), want)
	}
	assert.Equal(t, "the total", s.report(api.UsageQuery{Month: "last"}).Total, api.UsageAmounts{CoreHours: 8, GiBHours: 16, Jobs: 3})
}

func TestAReportOfUsageSaysWhatItLacks(t *testing.T) {
	s := twoMonths()
	wantMissing := func(q api.UsageQuery, want ...string) {
		t.Helper()
		assert.Elements(t, fmt.Sprintf("what %+v lacks", q), missingKinds(s.report(q)), want)
	}
	wantMissing(api.UsageQuery{Month: "last"})
	wantMissing(api.UsageQuery{}, "without-plugin")
	wantMissing(api.UsageQuery{User: "bob"})
	wantMissing(api.UsageQuery{Month: "2025-02"}, "not-begun")
	wantMissing(api.UsageQuery{From: "0001-01-01", To: "2025-01-31"}, "expired", "not-begun")

	s.now = s.now.AddDate(0, 1, 0)
	s.state.Recover(s.now)
	wantMissing(api.UsageQuery{Month: "2026-04"}, "restore")
	wantMissing(api.UsageQuery{Month: "2026-02"})

	s.apply(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "etl", Private: true, AllowedUsers: []string{"ann"}}})
	r := assert.Must(UsageReport(s.state.View().SeenBy("eve", fsm.RoleRead), api.UsageQuery{Month: "2026-02"}, s.now))
	assert.Elements(t, "what an outsider's report lacks", missingKinds(r), []string{"private"})
	assert.Equal(t, "the jobs in an outsider's report", r.Total.Jobs, 1)

	s.now = s.now.AddDate(0, 2, 0)
	for i := range 40 {
		s.run(fmt.Sprint(i, strings.Repeat("q", 2000)), "", time.Second)
	}
	wantMissing(api.UsageQuery{Queue: "39"}, "others")
	assert.Contains(t, string(UsageCSV(s.report(api.UsageQuery{}))), "\n(others),")

	held := assert.Must(UsageReport(fsm.New().View(), api.UsageQuery{}, s.now))
	assert.Contains(t, held.Missing, "not-begun", "once all nodes are upgraded")
}

func TestTheOldestMonthOfAReportIsStillKept(t *testing.T) {
	for month := range 48 {
		first := time.Date(2026, time.Month(month), 1, 0, 0, 0, 0, time.UTC)
		if end := first.AddDate(0, usageMonths+1, 0); end.After(first.AddDate(0, 0, fsm.UsageDays)) {
			t.Errorf("the totals of %v expire before %v", first, end)
		}
	}
}

func TestAnInvalidQueryForUsageIsRefused(t *testing.T) {
	s := twoMonths()
	for q, want := range map[api.UsageQuery]string{
		{Month: "March"}: "such as 2026-01", {Month: "last", To: "2026-03-01"}: "cannot be combined",
		{Month: "2026-04"}: "no later than today, 2026-03-31", {From: "2026-03-02", To: "2026-03-01"}: "no later than it ends",
		{From: "2026-02-30"}: "must be dates", {To: "yesterday"}: "must be dates",
		{By: "team"}: "'by' must be", {By: "user,user"}: "'by' must be", {By: "user,"}: "'by' must be",
	} {
		_, err := UsageReport(s.state.View(), q, s.now)
		assert.ErrorContains(t, err, want)
	}
}

func TestNamesStayTextInCSV(t *testing.T) {
	for name, want := range map[string]string{
		"zoë": "zoë", "=1+1": "'=1+1", "+x": "'+x", "-x": "'-x", "@x": "'@x", "＝1": "'＝1", " =1": "' =1", "007": "'007", "True": "'True",
		"'x": "''x", "(none)": "'(none)", "a;=1": "a;'=1", "a\t=1": `a\t=1`, "a\n=1": `a\n=1`, "\r=1": `'\r=1`, `a,="1"`: `"a,=""1"""`,
	} {
		r := &api.UsageReport{By: []string{"queue", "user"}, Rows: []api.UsageRow{{UsageGroup: api.UsageGroup{Queue: name, User: name}}}}
		assert.Equal(t, "the CSV", string(UsageCSV(r)), "queue,user,core_hours,gib_hours,jobs,hours_without_plugin\n"+want+","+want+",0,0,0,0\n")
	}
}

// The jobs of 200 users in 10 queues are spread over 13 months, and 1,000 more have been running for a month.
func BenchmarkUsageReport(b *testing.B) {
	for _, jobs := range []int{100_000, 1_000_000} {
		b.Run(fmt.Sprint(jobs, " jobs"), func(b *testing.B) {
			s := newUsageSite(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC))
			for i := range jobs {
				s.run(fmt.Sprint("queue-", i%10), fmt.Sprint("user-", i%200), 396*24*time.Hour/time.Duration(jobs))
				if i == jobs/13*12 {
					for j := range 1000 {
						s.start("streams", fmt.Sprint("user-", j%200), "secret")
					}
				}
			}
			for name, q := range map[string]api.UsageQuery{
				"last month": {Month: "last", By: "user"}, "13 months": {From: "2026-01-01"}, "every row": {From: "2026-01-01", By: "day,queue,user"},
			} {
				b.Run(name, func(b *testing.B) {
					for b.Loop() {
						s.report(q)
					}
				})
			}
		})
	}
}
