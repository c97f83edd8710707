package query

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

func TestFailuresWithTheSameCauseAreAlike(t *testing.T) {
	for want, texts := range map[string][]string{
		"Command exited with status 1":   {"Command exited with status 1"},
		"Command exited with status 137": {"Command exited with status 137"},
		"KeyError: 'amount'":             {"KeyError: 'amount'"},
		"Failed to fetch 'http://h/app.jar': received HTTP return code 404": {"Failed to fetch 'http://h/app.jar': received HTTP return code 404"},
		"RemoteException: Cannot create file /reports/…/part-…. It is safe": {"RemoteException: Cannot create file /reports/2026/11/22/part-00000. It is safe", "RemoteException: Cannot create file /reports/2026/11/23/part-7. It is safe"},
		"java.net.ConnectException: Call to node….example/… failed after …": {"java.net.ConnectException: Call to node12.example/10.0.0.1:8020 failed after 03:04:05.678", "java.net.ConnectException: Call to node7.example/10.0.0.9:8020 failed after 1.5s"},
		"py4j.protocol.Py4JJavaError: s3a://in/… of …, request id: …":       {"py4j.protocol.Py4JJavaError: s3a://in/1 of 2, request id: 4B0FEXAMPLE", "py4j.protocol.Py4JJavaError: s3a://in/77 of 100, request id: TX234S0F24A06C7"},
		"container … is gone":          {"container 7d86abcd-12ab-abcd-beef-0123456789ab is gone", "container 01234567-dead-4bad-9999-abcdefabcdef is gone"},
		"Foo@… in application_… at :…": {"Foo@1a2b3c in application_1410901929261_0013 at :1", "Foo@deadbee9 in application_1410901929261_7 at :22"},
		"":                             {""},
		"ошибка …":                     {"ошибка 5", "ошибка 17"},
	} {
		for _, text := range texts {
			if got := NormalizeCause(text); got != want || NormalizeCause(got) != got {
				t.Errorf("%s\nis  %s\nnot %s\nand %s", text, got, want, NormalizeCause(got))
			}
		}
	}
}

// A driver that has been started again still has its cause.
func TestADriverKeepsTheCauseOfItsLastFailure(t *testing.T) {
	lost := func(host string) *fsm.Attempt {
		return &fsm.Attempt{TaskID: "d-1", AgentHost: host, Last: &fsm.Status{State: int32(fsm.TaskFailed), Message: "bad disk on " + host}}
	}
	running := &fsm.Attempt{Last: &fsm.Status{State: int32(fsm.TaskRunning)}}
	for name, c := range map[string]struct {
		d    fsm.Driver
		want string
	}{
		"waits for a retry": {fsm.Driver{State: fsm.DriverRetrying, Attempts: []*fsm.Attempt{lost("a.example")}}, "bad disk on …"},
		"gave up":           {fsm.Driver{State: fsm.DriverFailed, Reason: "gave up after 3 retries: bad disk on b.example", Attempts: []*fsm.Attempt{lost("b.example")}}, "bad disk on …"},
		"runs again":        {fsm.Driver{State: fsm.DriverRunning, Retries: 1, Attempts: []*fsm.Attempt{lost("a.example"), running}}, "bad disk on …"},
		"a lost agent":      {fsm.Driver{State: fsm.DriverLost, Attempts: []*fsm.Attempt{{AgentHost: "alpha", Last: &fsm.Status{State: int32(fsm.TaskUnknown)}}}}, "Mesos no longer knows the task or its agent …"},
		"no failure":        {fsm.Driver{State: fsm.DriverRunning, Attempts: []*fsm.Attempt{lost("a.example"), running}}, ""},
		"killed":            {fsm.Driver{State: fsm.DriverKilled, Reason: "killed on request", Attempts: []*fsm.Attempt{lost("a.example")}}, ""},
		"refused by Mesos":  {fsm.Driver{State: fsm.DriverError, Reason: "needs 3 ports"}, "needs … ports"},
		"without framework": {fsm.Driver{State: fsm.DriverLost, Reason: "the framework was removed", Attempts: []*fsm.Attempt{running}}, "the framework was removed"},
	} {
		if got := FailureCause(&c.d); got != c.want {
			t.Errorf("%s: %q, not %q", name, got, c.want)
		}
	}
}
