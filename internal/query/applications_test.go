package query

import (
	"fmt"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
)

func TestOnlyWebAddressesBecomeLinks(t *testing.T) {
	for override, want := range map[string]string{
		"": "http://h:4040", "javascript:alert(1)": "http://h:4040", "//proxy": "http://h:4040",
		"http:///ui": "http://h:4040", "http://%": "http://h:4040", "ftp://proxy": "http://h:4040",
		"https://proxy/ui?a=1": "https://proxy/ui?a=1", "https://ann:tiger@proxy/ui?token=tiger": "https://proxy/ui",
	} {
		a := &fsm.App{Spec: fmt.Appendf(nil, `{"webUiUrl":"http://h:4040","properties":{"spark.mesos.driver.webui.url":%q}}`, override)}
		if ui, history := AppLinks(a, "http://history"); ui != want || history != "" {
			t.Errorf("%q: got %q, %q, want only %q", override, ui, history, want)
		}
	}
}

func TestADriverThatHasEndedLinksToItsHistory(t *testing.T) {
	for framework, want := range map[string]string{"fw": "http://history/history/fw", "": ""} {
		d := &fsm.Driver{FinishedMs: 2, Attempts: []*fsm.Attempt{{StartedMs: 1, FrameworkID: framework}}} // Mesos never reported the end
		_, history := DriverLinks(fsm.New().View(), d, func(string) string { return "" }, "http://history")
		assert.Equal(t, "history", history, want)
	}
}

func TestOnlyHostedApplicationsWithItsNumberingBelongToAnAttempt(t *testing.T) {
	n := fake.NewState()
	for _, id := range []string{"fw-d-0001", "fw-d-1", "fw-d_0002"} {
		n.Apply(fsmpb.NumberHostApp, &fsmpb.HostApp{
			App: &fsmpb.RegisterApp{AppId: id, Spec: []byte("{}"), FrameworkId: id}, FailoverTimeoutMs: 60_000,
		})
	}
	n.Apply(fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: "embedded", FrameworkId: "fw-d-0003"})
	apps := Applications(n.State.View(), &fsm.Attempt{FrameworkID: "fw-d"})
	assert.Equal(t, "applications", len(apps), 1)
	assert.Equal(t, "id", apps[0].ID, "fw-d-0001")
}

func TestAPreemptionIsReportedWhileItsApplicationLacksTheExecutor(t *testing.T) {
	n := fake.NewState()
	n.SetQuota(&fsm.Quota{Queue: "etl", GuaranteedCores: 4})
	total := func(total int64) {
		n.Apply(fsmpb.NumberSetTotals, &fsmpb.SetTotals{AppId: "app", Totals: []*fsm.ProfileTotal{{Total: total}}})
	}
	n.Apply(fsmpb.NumberHostApp, &fsmpb.HostApp{App: &fsmpb.RegisterApp{AppId: "app", Spec: []byte("{}")}, FailoverTimeoutMs: 60_000})
	n.Apply(fsmpb.NumberAppFrameworkEvent, &fsmpb.AppFrameworkEvent{
		AppId: "app", Event: &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: "f"},
	})
	total(2)
	launches := []*fsmpb.ExecutorLaunch{{Number: 0, AgentId: "a", Cores: 1}, {Number: 1, AgentId: "a", Cores: 1}}
	n.Apply(fsmpb.NumberLaunchExecutors, &fsmpb.LaunchExecutors{AppId: "app", Launches: launches})
	n.Apply(fsmpb.NumberEnforceGuarantees, &fsmpb.EnforceGuarantees{
		Claims: []*fsm.Claim{{Queue: "etl", DriverId: n.Queue(1, "etl", "")[0]}}, GraceMs: 30_000,
		Preemptions: []*fsmpb.Preemption{{Executors: []*fsmpb.ExecutorRef{{AppId: "app", Number: 0}}}},
	})
	assert.Contains(t, DescribePreemption(n.State.View(), "app"), "executor 0 was preempted")
	total(1)
	assert.Equal(t, "once it needs fewer", DescribePreemption(n.State.View(), "app"), "")
}
