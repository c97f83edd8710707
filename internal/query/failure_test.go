package query

import (
	"strings"
	"testing"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestAFailedAttemptHasAShortAndALongReason(t *testing.T) {
	const oom = "Memory limit exceeded: Requested: 64MB Maximum Used: 64MB"
	said := &fsm.Failure{Reason: "ValueError: no rows", Stderr: "ValueError: no rows"}
	for name, c := range map[string]struct {
		state           mesos.TaskState
		reason          mesos.TaskStatus_Reason
		message, before string
		failure         *fsm.Failure
		short, long     string
	}{
		"an exception":    {message: "Command exited with status 1", failure: said, short: "ValueError: no rows", long: "Command exited with status 1: ValueError: no rows"},
		"given up":        {message: "exited", before: "gave up after 3 retries: ", failure: said, short: "ValueError: no rows", long: "gave up after 3 retries: exited: ValueError: no rows"},
		"silence":         {message: "exited", failure: &fsm.Failure{}, short: "exited", long: "exited"},
		"not fetched":     {reason: mesos.REASON_CONTAINER_LAUNCH_FAILED, message: "Failed to launch container: Failed to fetch all URIs for container '7d86': exited with status 1", failure: &fsm.Failure{Reason: "Failed to fetch 'app.jar'"}, short: "Failed to fetch 'app.jar'", long: "Failed to fetch 'app.jar'"},
		"not yet read":    {message: "exited", short: "exited", long: "exited"},
		"no message":      {short: "TASK_FAILED", long: "TASK_FAILED"},
		"memory limit":    {reason: mesos.REASON_CONTAINER_LIMITATION_MEMORY, message: oom + "\n\nMEMORY STATISTICS: \ncache 4096", failure: said, short: oom, long: oom},
		"killed":          {message: "Command terminated with signal Killed", failure: said, short: "Command terminated with signal Killed; perhaps its host ran out of memory", long: "Command terminated with signal Killed; perhaps its host ran out of memory"},
		"killed by mesos": {state: mesos.TASK_KILLED, message: "Command terminated with signal Killed", short: "Command terminated with signal Killed", long: "Command terminated with signal Killed"},
		"a lost agent":    {reason: mesos.REASON_AGENT_REMOVED, message: "health check timed out", short: "Mesos lost agent h1: health check timed out", long: "Mesos lost agent h1: health check timed out"},
		"a lost history":  {state: mesos.TASK_UNKNOWN, message: "Reconciliation: Task is unknown", short: "Mesos no longer knows the task or its agent h1", long: "Mesos no longer knows the task or its agent h1"},
		"a lost end":      {state: mesos.TASK_GONE, reason: mesos.REASON_RECONCILIATION, message: "Reconciliation: Task is unknown to the agent", short: "agent h1 no longer knows the task, so how it ended is unknown", long: "agent h1 no longer knows the task, so how it ended is unknown"},
	} {
		if c.state == 0 {
			c.state = mesos.TASK_FAILED
		}
		a := &fsm.Attempt{AgentHost: "h1", Failure: c.failure, Last: &fsm.Status{State: int32(c.state), Message: c.message, HasReason: true, Reason: int32(c.reason)}}
		d := &fsm.Driver{State: fsm.DriverFailed, Reason: c.before + c.message, Attempts: []*fsm.Attempt{a}, NextAttempt: 1}
		short, long := AttemptFailure(a), Reason(d)
		if short != c.short {
			t.Errorf("%s: Failure = %q, want %q", name, short, c.short)
		}
		if long != c.long {
			t.Errorf("%s: Reason = %q, want %q", name, long, c.long)
		}
	}
	d := &fsm.Driver{State: fsm.DriverLost, Reason: "the framework was removed", Attempts: []*fsm.Attempt{{Last: &fsm.Status{Message: "x"}}}, NextAttempt: 1}
	if got := Reason(d); got != d.Reason {
		t.Errorf("Reason of a lost driver = %q, want %q", got, d.Reason)
	}
}

func TestFailuresWithTheSameCauseAreAlike(t *testing.T) {
	for want, texts := range map[string][]string{
		"Command exited with status 1":                                      {"Command exited with status 1"},
		"Command exited with status 137":                                    {"Command exited with status 137"},
		"KeyError: 'amount'":                                                {"KeyError: 'amount'"},
		"Failed to fetch 'http://h/app.jar': received HTTP return code 404": {"Failed to fetch 'http://h/app.jar': received HTTP return code 404"},
		"RemoteException: Cannot create file /reports/…/part-…. It is safe": {"RemoteException: Cannot create file /reports/2026/11/22/part-00000. It is safe", "RemoteException: Cannot create file /reports/2026/11/23/part-7. It is safe"},
		"java.net.ConnectException: Call to node….example/… failed after …": {"java.net.ConnectException: Call to node12.example/10.0.0.1:8020 failed after 03:04:05.678", "java.net.ConnectException: Call to node7.example/10.0.0.9:8020 failed after 1.5s"},
		"py4j.protocol.Py4JJavaError: s3a://in/… of …, request id: …":       {"py4j.protocol.Py4JJavaError: s3a://in/1 of 2, request id: 4B0FEXAMPLE", "py4j.protocol.Py4JJavaError: s3a://in/77 of 100, request id: TX234S0F24A06C7"},
		"container … is gone":                                               {"container 7d86abcd-12ab-abcd-beef-0123456789ab is gone", "container 01234567-dead-4bad-9999-abcdefabcdef is gone"},
		"Foo@… in application_… at :…":                                      {"Foo@1a2b3c in application_1410901929261_0013 at :1", "Foo@deadbee9 in application_1410901929261_7 at :22"},
		"":                                                                  {""},
		"ошибка …":                                                          {"ошибка 5", "ошибка 17"},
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
		return &fsm.Attempt{TaskID: "d-1", AgentHost: host, Last: &fsm.Status{State: int32(fsmpb.TaskFailed), Message: "bad disk on " + host}}
	}
	running := &fsm.Attempt{Last: &fsm.Status{State: int32(fsmpb.TaskRunning)}}
	for name, c := range map[string]struct {
		d    fsm.Driver
		want string
	}{
		"waits for a retry": {fsm.Driver{State: fsm.DriverRetrying, Attempts: []*fsm.Attempt{lost("a.example")}}, "bad disk on …"},
		"gave up":           {fsm.Driver{State: fsm.DriverFailed, Reason: "gave up after 3 retries: bad disk on b.example", Attempts: []*fsm.Attempt{lost("b.example")}}, "bad disk on …"},
		"runs again":        {fsm.Driver{State: fsm.DriverRunning, Retries: 1, Attempts: []*fsm.Attempt{lost("a.example"), running}}, "bad disk on …"},
		"a lost agent": {fsm.Driver{State: fsm.DriverLost, Attempts: []*fsm.Attempt{{AgentHost: "alpha",
			Last: &fsm.Status{State: int32(fsmpb.TaskUnknown)}}}}, "Mesos no longer knows the task or its agent …"},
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

func TestARebootIsNotBlamedOnTheDriversOutput(t *testing.T) {
	const executorTerminated = 1
	status, driverError := endMessages(&fsm.Attempt{
		AgentHost: "h1", StartedMs: 1, Failure: &fsmpb.Failure{Reason: "some warning"},
		Last: &fsm.Status{State: int32(fsmpb.TaskFailed), HasReason: true, Reason: executorTerminated,
			Message: "Abnormal executor termination: unknown container"},
	})
	assert.Contains(t, status, "agent h1 rebooted")
	assert.Equal(t, "the driver's error", driverError, "")
}

func TestNormalizingKeepsTheWordsAndGapsBetweenNumbers(t *testing.T) {
	for text, want := range map[string]string{"row 1 2": "row # #", "row 1, 2": "row #, #", "a 5-minute wait": "a #-minute wait"} {
		assert.Equal(t, text, NormalizeCause(text), strings.ReplaceAll(want, "#", placeholder))
	}
}
