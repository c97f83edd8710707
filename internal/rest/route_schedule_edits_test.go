package rest

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func (n *node) DiffSchedule(
	_ context.Context, name string, when dispatcher.ScheduleTimes, _ launch.Submission, _ string,
) (*api.ScheduleDiff, error) {
	return &api.ScheduleDiff{Name: name, Changes: []api.FieldChange{{Field: "cron", New: &when.Cron}}}, n.failure()
}

func (n *node) GiveSchedule(_ context.Context, name, owner string, r dispatcher.Request) error {
	return cmp.Or(n.failure(),
		fsm.ResultError(n.apply(r.Key, fsmpb.NumberGiveSchedule, &fsmpb.GiveSchedule{Name: name, Owner: owner, User: r.User})))
}

func TestSchedulesAreUpdatedAndGivenAway(t *testing.T) {
	cfg := testConfig()
	cfg.Auth.TokenFile = tokenFile(t, "root:"+annsToken)
	n := newNode()
	s := newServer(t, cfg, n)
	tokenOf := func(name, user string, role fsm.Role) []string {
		secret, err := n.CreateToken(t.Context(), &fsm.Token{Name: name, User: user, Role: string(role)}, 0)
		if err != nil {
			t.Fatal(err)
		}
		return []string{"Authorization", "Bearer " + secret}
	}
	ann, bob, root := tokenOf("ann", "", fsm.RoleSubmit), tokenOf("bob", "", fsm.RoleSubmit), tokenOf("operator", "", fsm.RoleOperate)
	tokenOf("laptop", "ann", fsm.RoleSubmit)
	hourly := `{"cron":"@hourly","overlap":"queue","submission":` + minimal + `}`
	const path = "/v1/schedules/report"
	for _, c := range []struct {
		method, path, body string
		header             []string
		status             int
		says               string
	}{
		{"POST", path + "/update", `{"keep":3}`, ann, 404, "No schedule"},
		{"PUT", path, strings.Replace(hourly, "{", `{"timezone":"UTC",`, 1), ann, 200, ""},
		{"POST", path + "/update", `{"keep":3,"sparkProperties":{"spark.x":null}}`, ann, 200, "nothing to remove"},
		{"GET", path + "/definition", "", ann, 200, `"overlap":"queue"`},
		{"GET", path + "/definition", "", ann, 200, `"keep":3`},
		{"POST", path + "/update", `{"keep":0}`, ann, 400, "at least 1"},
		{"POST", path + "/update", `{"kep":4}`, ann, 400, "unknown field"},
		{"POST", path + "/update", `{"sparkProperties":{"` + launch.KeyCommand + `":"true"}}`, ann, 400, "either a shell command"},
		{"POST", path + "/update", `{"keep":4}`, append(ann[:2:2], "If-Match", `"1"`), 409, "read it again"},
		{"POST", path + "/update", `{"keep":4}`, bob, 403, "somebody else"},
		{"POST", path + "/diff", hourly, bob, 403, "somebody else"},
		{"POST", path + "/diff", hourly, ann, 200, `"field":"cron"`},
		{"POST", path + "/give", `{"user":"bob"}`, ann, 403, "operate"},
		{"DELETE", "/v1/tokens/laptop", "", root, 200, `"revoked":true}`},
		{"DELETE", "/v1/tokens/ann", "", root, 200, `"schedules":["report"]`},
		{"POST", path + "/give", `{}`, root, 400, "new owner"},
		{"POST", path + "/give", `{"user":"bob "}`, root, 400, "without spaces"},
		{"POST", path + "/update", `{"timezone":""}`, root, 400, "must not be empty"},
		{"POST", path + "/update", `{"overlap":""}`, root, 400, "must not be empty"},
		{"POST", path + "/give", `{"user":"bobb"}`, root, 200, "no cluster token"},
		{"POST", path + "/give", `{"user":"bob"}`, root, 200, `"user":"bob"`},
		{"POST", path + "/update", `{"keep":4}`, bob, 200, `"keep":4`},
	} {
		if w := do(s, c.method, c.path, c.body, c.header...); w.Code != c.status || !strings.Contains(w.Body.String(), c.says) {
			t.Errorf("%s %s %s: status %d, want %d and %s: %s", c.method, c.path, c.body, w.Code, c.status, c.says, w.Body)
		}
	}
}

func TestADerivedNameFollowsTheCommand(t *testing.T) {
	const secret = "report --password hunter2"
	for _, c := range []struct{ name, old, command, given, want string }{
		{"date", "date", "uptime", "", "uptime"},
		{"date", "date", secret, "", "command"},
		{"command", secret, "date", "", "date"},
		{secret, secret, "date", "", "date"},
		{"mine", "date", "uptime", "", "mine"},
		{"date", "date", "uptime", "date", "date"},
	} {
		properties := []launch.KV{{Key: launch.KeyAppName, Value: c.name}, {Key: launch.KeyCommand, Value: c.old}}
		d := &launch.Description{Command: c.old, Properties: properties}
		u := &api.ScheduleUpdate{SparkProperties: map[string]*string{launch.KeyCommand: &c.command}}
		if c.given != "" {
			u.SparkProperties[launch.KeyAppName] = &c.given
		}
		if sub, _, err := updatedSubmission(d, u); err != nil || sub.Properties[launch.KeyAppName] != c.want {
			t.Errorf("%+v: got %v, %v, want the name %q", c, sub.Properties, err, c.want)
		}
	}
}

func TestAnUpdateRemovesWhatItSetsToNull(t *testing.T) {
	d := &launch.Description{
		Properties: []launch.KV{{Key: launch.KeyAppName, Value: "a"}, {Key: "spark.x"}}, Environment: []launch.KV{{Key: "X"}},
	}
	u := &api.ScheduleUpdate{SparkProperties: map[string]*string{"spark.x": nil}, EnvironmentVariables: map[string]*string{"X": nil}}
	sub, warnings, err := updatedSubmission(d, u)
	assert.NoError(t, err)
	assert.Equal(t, "properties", len(sub.Properties), 1)
	assert.Equal(t, "variables", len(sub.Environment), 0)
	assert.Equal(t, "warnings", len(warnings), 0)
}

func TestOnlyAScheduleThatHadBothKeepsACommandAndAnApplication(t *testing.T) {
	for _, c := range []struct {
		resource string
		args     []string
		refused  bool
	}{{"", nil, true}, {"app.jar", nil, false}, {"", []string{"1"}, false}} {
		d := &launch.Description{
			Command: "date", AppResource: c.resource, Args: c.args,
			Properties: []launch.KV{{Key: launch.KeyAppName, Value: "a"}, {Key: launch.KeyCommand, Value: "date"}},
		}
		_, _, err := updatedSubmission(d, &api.ScheduleUpdate{AppArgs: &[]string{"2"}})
		assert.Equal(t, fmt.Sprint("refused for ", c), err != nil, c.refused)
	}
}

func TestAnUpdateGivesUpAfterEndlessConflicts(t *testing.T) {
	n := &scheduler{node: newNode(), err: &fsm.RefusedError{Code: fsm.CodeConflict, Message: "changed"}}
	n.scheduleOf(t, "")
	expect(t, n, []expectation{{"POST", "/v1/schedules/s/update", `{"keep":3}`, 409, "changed"}})
	assert.Equal(t, "attempts", len(n.calls), maxUpdateAttempts)
}

func TestNobodyIsWarnedAboutTheirOwnName(t *testing.T) {
	n := newNode()
	n.scheduleOf(t, "ann")
	s, _ := auditedServer(t, n, false)
	w := do(s, "POST", "/v1/schedules/s/give", `{"user":"root"}`, "Authorization", "Bearer "+annsToken)
	assert.Equal(t, "status", w.Code, 200)
	assert.NotContains(t, w.Body, "no cluster token")
}
