package rest

import (
	"cmp"
	"context"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func (n *node) SetSchedule(_ context.Context, name string, when dispatcher.ScheduleTimes, s launch.Submission, revision uint64, r dispatcher.Request) ([]launch.Warning, error) {
	return nil, cmp.Or(n.failure(),
		fsm.ResultError(n.apply(r.Key, fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Revision: revision, Schedule: &fsmpb.Schedule{
			Name: name, Cron: when.Cron, Timezone: when.Timezone, Overlap: cmp.Or(when.Overlap, schedule.OverlapForbid),
			Keep: uint32(cmp.Or(when.Keep, 10)), User: r.User,
			Driver: &fsmpb.SubmitDriver{Name: s.Properties["spark.app.name"], User: r.User, Spec: []byte(s.AppResource)},
		}})))
}

func (n *node) pause(name, note string, paused bool, r dispatcher.Request) error {
	return cmp.Or(n.failure(), fsm.ResultError(n.apply(r.Key, fsmpb.NumberPauseSchedule,
		&fsmpb.PauseSchedule{Name: name, Note: note, Paused: paused, User: r.User})))
}

func (n *node) PauseSchedule(_ context.Context, name, note string, r dispatcher.Request) error {
	return n.pause(name, note, true, r)
}

func (n *node) ResumeSchedule(_ context.Context, name string, r dispatcher.Request) error {
	return n.pause(name, "", false, r)
}

func (n *node) DeleteSchedule(_ context.Context, name string, revision uint64, r dispatcher.Request) error {
	return cmp.Or(n.failure(),
		fsm.ResultError(n.apply(r.Key, fsmpb.NumberDeleteSchedule, &fsmpb.DeleteSchedule{Name: name, Revision: revision})))
}

func (n *node) RunSchedule(ctx context.Context, name string, r dispatcher.Request) (string, error) {
	return n.Backfill(ctx, dispatcher.Backfill{Schedule: name, Times: []time.Time{time.UnixMilli(1_700_000_000_000)}}, r)
}

func (n *node) Backfill(_ context.Context, b dispatcher.Backfill, r dispatcher.Request) (string, error) {
	body := &fsmpb.RunSchedule{Name: b.Schedule}
	for _, t := range b.Times {
		body.TimesMs = append(body.TimesMs, t.UnixMilli())
	}
	res := n.apply(r.Key, fsmpb.NumberRunSchedule, body)
	return res.DriverId, cmp.Or(n.failure(), fsm.ResultError(res))
}

func (n *node) ScheduleTimes(_ context.Context, _ string, after, until time.Time, limit int) ([]time.Time, error) {
	times := []time.Time{}
	for at := after.Truncate(time.Hour).Add(time.Hour); len(times) < limit && (until.IsZero() || !at.After(until)); at = at.Add(time.Hour) {
		times = append(times, at.UTC())
	}
	return times, n.failure()
}

// deletingNode has somebody else delete a schedule just after it was paused.
type deletingNode struct{ *node }

func (n deletingNode) PauseSchedule(ctx context.Context, name, note string, r dispatcher.Request) error {
	return cmp.Or(n.node.PauseSchedule(ctx, name, note, r), n.DeleteSchedule(ctx, name, 0, dispatcher.Request{Key: "other"}))
}

func TestAChangeOfAScheduleThatIsThenDeletedIsNotReportedAsRefused(t *testing.T) {
	s := newServer(t, testConfig(), deletingNode{newNode()})
	const path = "/v1/schedules/report"
	assert.Equal(t, "the status of setting", do(s, "PUT", path, `{"cron":"@hourly","submission":`+minimal+`}`).Code, 200)
	body := do(s, "POST", path+"/pause", "{}").Body.String()
	assert.Contains(t, body, "The change was made")
	assert.NotContains(t, body, string(notExecuted))
}

func TestSchedulesAreSetAndChanged(t *testing.T) {
	cfg := testConfig()
	cfg.Auth.TokenFile = tokenFile(t, "root:"+annsToken)
	n := newNode()
	s := newServer(t, cfg, n)
	tokenOf := func(user string, role fsm.Role) []string {
		secret, err := n.CreateToken(t.Context(), &fsm.Token{Name: user, Role: string(role)}, 0)
		if err != nil {
			t.Fatal(err)
		}
		return []string{"Authorization", "Bearer " + secret}
	}
	ann, bob, root := tokenOf("ann", fsm.RoleSubmit), tokenOf("bob", fsm.RoleSubmit), tokenOf("operator", fsm.RoleOperate)
	hourly := `{"cron":"@hourly","submission":` + minimal + `}`
	revision := func() string {
		var s api.Schedule
		v, _ := n.state.View().Schedule("report")
		if v != nil {
			s.Revision = jsonNumber(v.Revision)
		}
		return s.Revision
	}
	const path = "/v1/schedules/report"
	for _, c := range []struct {
		what, method, path, body string
		header                   []string
		match                    bool // sends the current revision
		status                   int
	}{
		{"create", "PUT", path, hourly, ann, false, 200},
		{"create without credentials", "PUT", "/v1/schedules/x", hourly, nil, false, 401},
		{"create again, the same", "PUT", path, hourly, ann, false, 200},
		{"change without the revision", "PUT", path, strings.Replace(hourly, "@hourly", "@daily", 1), ann, false, 409},
		{"change with it", "PUT", path, strings.Replace(hourly, "@hourly", "@daily", 1), ann, true, 200},
		{"somebody else changes it", "PUT", path, hourly, bob, true, 403},
		{"an operator does", "PUT", path, hourly, root, true, 200},
		{"an unknown field", "PUT", path, strings.Replace(hourly, "cron", "corn", 1), ann, true, 400},
		{"an endless jitter", "PUT", path, strings.Replace(hourly, `"@hourly"`, `"@hourly","jitterMs":18446744073710`, 1), ann, true, 400},
		{"a bad name", "PUT", "/v1/schedules/a%2Fb", hourly, ann, false, 400},
		{"without a submission", "PUT", path, `{"cron":"@hourly"}`, ann, true, 400},
		{"read", "GET", path, "", nil, false, 200},
		{"list", "GET", "/v1/schedules", "", nil, false, 200},
		{"list a page", "GET", "/v1/schedules?limit=1&q=rep&cursor=a", "", nil, false, 200},
		{"list with a bad limit", "GET", "/v1/schedules?limit=0", "", nil, false, 400},
		{"pause", "POST", path + "/pause", `{"note":"holidays"}`, ann, false, 200},
		{"pause without a note", "POST", path + "/pause", "", ann, false, 200},
		{"resume", "POST", path + "/resume", "", ann, false, 200},
		{"run", "POST", path + "/run", "", ann, false, 201},
		{"somebody else runs it", "POST", path + "/run", "", bob, false, 403},
		{"repeat failures before any backfill", "POST", path + "/backfill", `{"failed":true}`, ann, false, 200},
		{"backfill", "POST", path + "/backfill", `{"from":"2026-11-01T00:00:00Z","to":"2026-11-01T05:00:00Z"}`, ann, false, 201},
		{"backfill backwards", "POST", path + "/backfill", `{"from":"2026-11-02T00:00:00Z","to":"2026-11-01T05:00:00Z"}`, ann, false, 400},
		{"backfill years", "POST", path + "/backfill", `{"from":"2006-11-01T00:00:00Z","to":"2026-11-01T05:00:00Z"}`, ann, false, 400},
		{"try a backfill of a day", "POST", path + "/backfill", `{"from":"2025-11-01","to":"2025-11-01","dryRun":true}`, ann, false, 200},
		{"backfill no date", "POST", path + "/backfill", `{"from":"2025-11-31","to":"2025-12-01"}`, ann, false, 400},
		{"backfill without an end", "POST", path + "/backfill", `{"from":"2025-11-01","failed":true}`, ann, false, 400},
		{"somebody else cancels it", "POST", path + "/cancel-backfill", "", bob, false, 403},
		{"run some time", "POST", path + "/run?now=soon", "", ann, false, 400},
		{"runs", "GET", path + "/runs", "", nil, false, 200},
		{"times", "GET", path + "/times?limit=3", "", nil, false, 200},
		{"outcomes", "GET", path + "/outcomes?from=2020-01-01&to=2020-02-01&limit=3", "", nil, false, 200},
		{"too many outcomes", "GET", path + "/outcomes?limit=10001", "", nil, false, 400},
		{"outcomes of no date", "GET", path + "/outcomes?from=May", "", nil, false, 400},
		{"outcomes backward", "GET", path + "/outcomes?from=2020-01-02&to=2020-01-01", "", nil, false, 400},
		{"missing without a period", "POST", path + "/backfill", `{"missing":true}`, ann, false, 400},
		{"missing and failed", "POST", path + "/backfill", `{"missing":true,"failed":true}`, ann, false, 400},
		{"too many times", "GET", path + "/times?limit=1000", "", nil, false, 400},
		{"no times", "GET", path + "/times?limit=0", "", nil, false, 400},
		{"the most times", "GET", path + "/times?limit=100", "", nil, false, 200},
		{"no outcomes", "GET", path + "/outcomes?limit=0", "", nil, false, 400},
		{"keep less than nothing", "PUT", path, strings.Replace(hourly, "{", `{"keep":-1,`, 1), ann, true, 400},
		{"a negative jitter", "PUT", path, strings.Replace(hourly, "{", `{"jitterMs":-1,`, 1), ann, true, 400},
		{"a negative catch-up", "PUT", path, strings.Replace(hourly, "{", `{"catchUpMs":-1,`, 1), ann, true, 400},
		{"an endless catch-up", "PUT", path, strings.Replace(hourly, "{", `{"catchUpMs":18446744073710,`, 1), ann, true, 400},
		{"keep too many", "PUT", path, strings.Replace(hourly, "{", `{"keep":4294967297,`, 1), ann, true, 400},
		{"an unknown field of the job", "PUT", path, strings.Replace(hourly, `"action"`, `"args":[],"action"`, 1), ann, true, 400},
		{"delete revision 0", "DELETE", path, "", append(ann[:2:2], "If-Match", `"0"`), false, 400},
		{"delete an earlier revision", "DELETE", path, "", append(ann[:2:2], "If-Match", `"1"`), false, 409},
		{"backfill before 1970", "POST", path + "/backfill", `{"from":"1969-12-31","to":"1970-01-01","dryRun":true}`, ann, false, 400},
		{"backfill without a time", "POST", path + "/backfill", `{"from":"2025-11-01T00:10:00Z","to":"2025-11-01T00:20:00Z"}`, ann, false, 400},
		{"failures without a start", "POST", path + "/backfill", `{"to":"2025-11-01","failed":true}`, ann, false, 400},
		{"runs of nothing", "GET", "/v1/schedules/x/runs", "", nil, false, 404},
		{"pause nothing", "POST", "/v1/schedules/x/pause", "", ann, false, 404},
		{"delete", "DELETE", path, "", ann, true, 200},
		{"delete twice", "DELETE", path, "", ann, false, 404},
	} {
		header := c.header
		if c.match {
			header = append(header[:2:2], "If-Match", `"`+revision()+`"`)
		}
		w := do(s, c.method, c.path, c.body, header...)
		if w.Code != c.status {
			t.Errorf("%s: status %d, want %d: %s", c.what, w.Code, c.status, w.Body)
		}
		if c.what == "an operator does" && !strings.Contains(w.Body.String(), `"user":"ann"`) {
			t.Errorf("%s: got %s, want it to contain %q", c.what, w.Body, `"user":"ann"`)
		}
	}
}

func jsonNumber(n uint64) string {
	text, _ := json.Marshal(n)
	return string(text)
}
