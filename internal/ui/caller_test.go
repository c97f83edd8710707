package ui

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestVisitorsOfReadOnlyPagesNeedCredentialsToFindSecrets(t *testing.T) {
	for _, c := range []struct {
		user          string
		actions, want bool
	}{{"", true, true}, {"", false, false}, {"ann", false, true}} {
		ctx := query.WithCaller(t.Context(), query.Caller{User: c.user, Role: fsm.RoleOperate})
		v := &pageRequest{Pages: &Pages{cfg: Config{Actions: c.actions}}, req: httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil)}
		if got := v.callerOf(v.req).MayChange(&fsm.Driver{}); got != c.want {
			t.Errorf("user %q, actions %t: got %t, want %t", c.user, c.actions, got, c.want)
		}
	}
}

func TestVisitorsGetOnlyTheButtonsThatTheyMayUse(t *testing.T) {
	b, cfg := newBackend(t), testConfig()
	anonymous := b.full()
	b.user = "ann"
	anns := b.full()
	b.schedules()
	b.apply(fsmpb.NumberHostApp, &fsmpb.HostApp{
		App: &fsmpb.RegisterApp{AppId: "mine", Name: "notebook", FrameworkId: "fw"}, FailoverTimeoutMs: 1000, RegisteredBy: "ann",
	})
	cfg.Actions = true
	cfg.Applications = hosted{apps: []api.AppStatus{{ID: "mine", State: api.AppRunning}, {ID: "over", State: api.AppStopped}}}
	p := b.pages(cfg)
	offers := []struct{ name, target, text string }{
		{"kill", "/driver?id=" + anns[fsm.DriverRunning], "v1/submissions/kill/"},
		{"resubmit", "/driver?id=" + anns[fsm.DriverFailed], "/resubmit"},
		{"select", "/drivers?user=ann", `type="checkbox"`},
		{"run", "/schedule?id=weekly", "v1/schedules/weekly/"},
		{"stop", "/app?id=mine", `data-method="DELETE"`},
		{"stop-listed", "/apps", `data-method="DELETE"`},
		{"stop-again", "/app?id=over", `data-method="DELETE"`},
		{"pause", "/queues", "v1/quotas"},
		{"kill-anonymous", "/driver?id=" + anonymous[fsm.DriverRunning], "v1/submissions/kill/"},
		{"resubmit-anonymous", "/driver?id=" + anonymous[fsm.DriverFailed], "/resubmit"},
		{"login", "/queues", `class="enter" href="./login?next=queues">Log in`},
	}
	const own = "kill resubmit select run stop stop-listed"
	for caller, want := range map[query.Caller]string{
		{}:                                   "login",
		{Role: fsm.RoleSubmit}:               "kill-anonymous login", // from a trusted network
		{User: "ann", Role: fsm.RoleRead}:    "",
		{User: "bob", Role: fsm.RoleSubmit}:  "",
		{User: "ann", Role: fsm.RoleSubmit}:  own,
		{User: "bob", Role: fsm.RoleOperate}: own + " pause kill-anonymous resubmit-anonymous",
		{Role: fsm.RoleOperate}:              own + " pause kill-anonymous resubmit-anonymous", // the node needs no credentials
	} {
		as := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			p.ServeHTTP(w, r.WithContext(query.WithCaller(r.Context(), caller)))
		})
		var got []string
		for _, o := range offers {
			if strings.Contains(getOK(t, as, o.target), o.text) {
				got = append(got, o.name)
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%+v: got %q, want %q", caller, got, want)
		}
	}
	cfg.Actions = false
	for _, o := range offers {
		assert.NotContains(t, getOK(t, b.pages(cfg), o.target), o.text)
	}
}

func TestOnlyItsOwnerFindsAnApplicationByASecretInItsName(t *testing.T) {
	b, cfg := newBackend(t), testConfig()
	b.apply(fsmpb.NumberHostApp, &fsmpb.HostApp{
		App: &fsmpb.RegisterApp{AppId: "mine", Name: "hunter2"}, FailoverTimeoutMs: 1000, RegisteredBy: "ann",
	})
	cfg.Applications = hosted{apps: []api.AppStatus{{ID: "mine", Name: "redacted", State: api.AppRunning}}}
	p := b.pages(cfg)
	for user, want := range map[string]bool{"ann": true, "bob": false} {
		as := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			p.ServeHTTP(w, r.WithContext(query.WithCaller(r.Context(), query.Caller{User: user, Role: fsm.RoleSubmit})))
		})
		if got := strings.Contains(getOK(t, as, "/apps?q=hunter2"), "id=mine"); got != want {
			t.Errorf("%s finds it: %t, want %t", user, got, want)
		}
	}
}

func TestSelectedDriversAreResubmittedOnlyOnce(t *testing.T) {
	b, cfg := newBackend(t), testConfig()
	cfg.Actions = true
	failed := b.full()[fsm.DriverFailed]
	if page := getOK(t, b.pages(cfg), "/drivers"); !strings.Contains(page, failed+"/resubmit?once=true") {
		t.Errorf("the list would resubmit %s each time that it is selected", failed)
	}
}

func TestOnlyTheOwnerAndOperatorsSeeTheValuesOfVariables(t *testing.T) {
	b := newBackend(t)
	desc := description("job")
	desc.Environment = []launch.KV{{Key: "OPENAI_KEY", Value: "value-1"}}
	desc.Properties = append(desc.Properties, launch.KV{Key: "spark.executorEnv.A", Value: "value-2"})
	driver := &fsmpb.SubmitDriver{DriverId: "d", User: "ann", Spec: assert.Must(dispatcher.EncodeSpec(desc))}
	b.apply(fsmpb.NumberSubmitDriver, driver)
	b.apply(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: &fsmpb.Schedule{
		Name: "s", Cron: "@daily", Overlap: schedule.OverlapForbid, Keep: 1,
		Driver: &fsmpb.SubmitDriver{User: "ann", Cores: 1, Spec: driver.Spec},
	}})
	p := b.pages(testConfig())
	for caller, sees := range map[query.Caller]bool{
		{User: "ann", Role: fsm.RoleRead}: true, {User: "olga", Role: fsm.RoleOperate}: true,
		{User: "bob", Role: fsm.RoleSubmit}: false, {}: false,
	} {
		for _, target := range []string{"/driver?id=d", "/schedule?id=s"} {
			w := httptest.NewRecorder()
			p.ServeHTTP(w, httptest.NewRequestWithContext(query.WithCaller(t.Context(), caller), http.MethodGet, target, nil))
			assert.Contains(t, w.Body.String(), "OPENAI_KEY", "spark.executorEnv.A")
			for _, value := range []string{"value-1", "value-2"} {
				assert.Equal(t, caller.User+" sees "+value+" at "+target, strings.Contains(w.Body.String(), value), sees)
			}
		}
	}
}
