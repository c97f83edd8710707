package fsm

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestSubmitQueuesValidDriversUnderUniqueIDs(t *testing.T) {
	t.Run("gives the next number", func(t *testing.T) {
		n := subscribed(t)
		for i := range 3 {
			if id, want := n.submit(nil), fmt.Sprintf("driver-%04d", i+1); id != want {
				t.Errorf("id %s, want %s", id, want)
			}
		}
		n.s.scalars.nextSeq = 123456
		if id := n.submit(nil); id != "driver-123456" {
			t.Errorf("id %s, want driver-123456", id)
		}
	})
	t.Run("stores the submitted fields", func(t *testing.T) {
		n := subscribed(t)
		d := n.driver(n.submit(func(c *fsmpb.SubmitDriver) {
			c.MainClass, c.Queue, c.Priority, c.Supervise, c.MaxRetries = "Main", "q", 2.5, true, 7
			c.Spec, c.User, c.SubmittedMs = []byte{1, 2}, "u", 42
		}))
		assert.Equal(t, "MainClass", d.MainClass, "Main")
		assert.Equal(t, "Queue", d.Queue, "q")
		assert.Equal(t, "Priority", d.Priority, 2.5)
		assert.Equal(t, "Supervise", d.Supervise, true)
		assert.Equal(t, "MaxRetries", d.MaxRetries, 7)
		assert.Equal(t, "Spec", string(d.Spec), "\x01\x02")
		assert.Equal(t, "User", d.User, "u")
		assert.Equal(t, "SubmittedMs", d.SubmittedMs, 42)
		assert.Equal(t, "ChangedMs", d.ChangedMs, n.now)
		assert.Equal(t, "Name", d.Name, "job")
		wantState(t, d, DriverQueued)
	})
	t.Run("an id that is taken is skipped permanently", func(t *testing.T) {
		n := subscribed(t)
		n.policy(func(p *Policy) { p.RetainedDrivers = 1 })
		n.submit(func(c *fsmpb.SubmitDriver) { c.DriverId = "driver-0002" }) // takes number 1
		if id := n.submit(nil); id != "driver-0003" {
			t.Fatalf("id %s, want driver-0003", id)
		}
		n.kill("driver-0003")
		n.kill("driver-0002") // forgets driver-0003
		if id := n.submit(nil); id != "driver-0004" {
			t.Errorf("id %s, want driver-0004, which was never used", id)
		}
	})
	for _, c := range []struct {
		name   string
		change func(*fsmpb.SubmitDriver)
		want   Code
	}{
		{"NaN priority", func(c *fsmpb.SubmitDriver) { c.Priority = math.NaN() }, CodeMalformed},
		{"infinite priority", func(c *fsmpb.SubmitDriver) { c.Priority = math.Inf(-1) }, CodeMalformed},
		{"NaN cores", func(c *fsmpb.SubmitDriver) { c.Cores = math.NaN() }, CodeMalformed},
		{"infinite cores", func(c *fsmpb.SubmitDriver) { c.Cores = math.Inf(1) }, CodeMalformed},
		{"negative cores", func(c *fsmpb.SubmitDriver) { c.Cores = -1 }, CodeMalformed},
		{"negative memory", func(c *fsmpb.SubmitDriver) { c.MemMib = -1 }, CodeMalformed},
		{"negative time of submission", func(c *fsmpb.SubmitDriver) { c.SubmittedMs = -1 }, CodeMalformed},
		{"endless time of submission", func(c *fsmpb.SubmitDriver) { c.SubmittedMs = math.MaxInt64 }, CodeMalformed},
		{"id taken", func(c *fsmpb.SubmitDriver) { c.DriverId = "driver-0001" }, CodeConflict},
		{"id of a retry", func(c *fsmpb.SubmitDriver) { c.DriverId = "driver-0001-retry-1" }, CodeMalformed},
		{"prefix of a retry", func(c *fsmpb.SubmitDriver) { c.IdPrefix = "driver-0001-retry-" }, CodeMalformed},
		{"prefix that would become one", func(c *fsmpb.SubmitDriver) { c.IdPrefix = "a-retry-b" }, CodeMalformed},
		{"id that is a path", func(c *fsmpb.SubmitDriver) { c.DriverId = ".." }, CodeMalformed},
		{"id with a slash", func(c *fsmpb.SubmitDriver) { c.DriverId = "a/b" }, CodeMalformed},
		{"prefix with a line end", func(c *fsmpb.SubmitDriver) { c.IdPrefix = "a\n" }, CodeMalformed},
		{"long prefix", func(c *fsmpb.SubmitDriver) { c.IdPrefix = strings.Repeat("x", maxDriverID) }, CodeMalformed},
	} {
		t.Run(c.name, func(t *testing.T) {
			n := subscribed(t)
			n.submit(nil)
			body := &fsmpb.SubmitDriver{IdPrefix: "driver-"}
			c.change(body)
			r := n.do(NumberSubmitDriver, body)
			wantCode(t, r.Code, c.want)
			if r.Message == "" || r.DriverId != "" || n.s.View().Len() != 1 {
				t.Errorf("result {%v} and %d drivers, want a message, no driver id and 1 driver", r, n.s.View().Len())
			}
			checkInvariants(t, n.s)
		})
	}
}

func TestTheQueueHasALimit(t *testing.T) {
	submit := &fsmpb.SubmitDriver{IdPrefix: "d-"}
	t.Run("of drivers that wait", func(t *testing.T) {
		n := subscribed(t)
		n.policy(func(p *Policy) { p.MaxDrivers = 2 })
		id := n.submit(nil)
		n.submit(nil)
		r := n.do(NumberSubmitDriver, submit)
		wantCode(t, r.Code, CodeQueueFull)
		assert.Equal(t, "Message", r.Message, "Already reached maximum submission size")
		n.launch(id)
		wantCode(t, n.do(NumberSubmitDriver, submit).Code, CodeOK)
		wantCode(t, n.do(NumberSubmitDriver, submit).Code, CodeQueueFull)
	})
	t.Run("of drivers launched, upstream's way", func(t *testing.T) {
		n := subscribed(t)
		n.policy(func(p *Policy) { p.MaxDrivers, p.MaxDriversCountsLaunched = 1, true })
		id := n.submit(nil)
		n.submit(nil)
		n.launch(id)
		wantCode(t, n.do(NumberSubmitDriver, submit).Code, CodeQueueFull)
		n.status(id, TaskFinished)
		wantCode(t, n.do(NumberSubmitDriver, submit).Code, CodeOK) // regardless of how many are waiting
	})
	t.Run("of zero", func(t *testing.T) {
		n := subscribed(t)
		n.policy(func(p *Policy) { p.MaxDrivers = 0 })
		wantCode(t, n.do(NumberSubmitDriver, submit).Code, CodeQueueFull)
	})
}

func TestTheOutcomeOfAKillDependsOnTheDriversState(t *testing.T) {
	for _, c := range []struct {
		before  DriverState
		code    Code
		message string
		after   DriverState
	}{
		{DriverQueued, CodeKilledQueued, "Removed driver while it's still pending", DriverKilled},
		{DriverRetrying, CodeKilledRetrying, "Removed driver while it's being retried", DriverKilled},
		{DriverLaunching, CodeKillingRunning, "Killing running driver", DriverKilling},
		{DriverRunning, CodeKillingRunning, "Killing running driver", DriverKilling},
		{DriverKilling, CodeKillingRunning, "Killing running driver", DriverKilling},
		{DriverFinished, CodeTerminated, "Driver already terminated", DriverFinished},
	} {
		t.Run(string(c.before), func(t *testing.T) {
			n := subscribed(t)
			id := n.in(c.before, c.before == DriverRetrying)
			r := n.kill(id)
			wantCode(t, r.Code, c.code)
			assert.Equal(t, "Message", r.Message, c.message)
			assert.Equal(t, "DriverId", r.DriverId, id)
			wantState(t, n.driver(id), c.after)
			if c.code != CodeTerminated && n.driver(id).Reason != "asked" {
				t.Errorf("reason %q, want \"asked\"", n.driver(id).Reason)
			}
			checkInvariants(t, n.s)
		})
	}
	t.Run("unknown", func(t *testing.T) {
		n := subscribed(t)
		r := n.kill("nobody")
		wantCode(t, r.Code, CodeNotFound)
		assert.Equal(t, "Message", r.Message, "Cannot find driver")
		assert.Equal(t, "DriverId", r.DriverId, "nobody")
	})
	t.Run("the first kill gives the reason", func(t *testing.T) {
		n := subscribed(t)
		id := n.submit(nil)
		n.launch(id)
		n.kill(id)
		changed := n.driver(id).ChangedMs
		n.now += 1000
		n.do(NumberKillDriver, &fsmpb.KillDriver{DriverId: id})
		d := n.driver(id)
		assert.Equal(t, "Reason", d.Reason, "asked")
		assert.Equal(t, "ChangedMs", d.ChangedMs, changed)
	})
}

func TestOnlyTheNextAttemptOfAWaitingDriverIsLaunched(t *testing.T) {
	n := subscribed(t)
	id := n.submit(supervised)
	try := func(attempt uint32, task string) *fsmpb.LaunchResult {
		return n.ok(NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{
			{DriverId: id, Attempt: attempt, TaskId: task, AgentId: "a"},
		}}).Launches[0]
	}
	wantCode(t, try(1, id+"-retry-1").Code, CodeConflict)
	wantCode(t, try(0, id+"-retry-0").Code, CodeMalformed)
	wantCode(t, try(0, "").Code, CodeMalformed)
	wantCode(t, n.ok(NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{{DriverId: id, TaskId: id, AgentHost: strings.Repeat("h", maxText+1)}}}).Launches[0].Code, CodeMalformed)
	wantCode(t, try(0, id).Code, CodeOK)
	wantCode(t, try(0, id).Code, CodeConflict)
	wantCode(t, try(1, id+"-retry-1").Code, CodeIllegal)
	n.status(id, TaskFailed)
	wantCode(t, try(0, id).Code, CodeConflict)
	wantCode(t, try(1, id+"-retry-1").Code, CodeOK)
	a := n.driver(id).Current()
	assert.Equal(t, "Number", a.Number, 1)
	assert.Equal(t, "TaskID", a.TaskID, id+"-retry-1")
	assert.Equal(t, "LaunchedMs", a.LaunchedMs, n.now)
	assert.Equal(t, "AgentID", a.AgentID, "a")
	t.Run("a batch has one answer each", func(t *testing.T) {
		a, b := n.submit(nil), n.submit(nil)
		r := n.ok(NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{
			{DriverId: a, TaskId: a}, {DriverId: "nobody", TaskId: "nobody"}, {DriverId: a, TaskId: a}, {DriverId: b, TaskId: b},
		}})
		want := []Code{CodeOK, CodeNotFound, CodeConflict, CodeOK}
		for i, l := range r.Launches {
			wantCode(t, l.Code, want[i])
		}
		if len(n.ok(NumberLaunchDrivers, &fsmpb.LaunchDrivers{}).Launches) != 0 {
			t.Error("an empty batch has results, want none")
		}
	})
	t.Run("only with a registered framework", func(t *testing.T) {
		id := n.submit(nil)
		for _, event := range []string{FrameworkDisconnect, FrameworkRemove, FrameworkReset} {
			n.ok(NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: event})
			if event == FrameworkDisconnect {
				continue // an intent is still valid when its leader is about to lose the connection
			}
			l := n.ok(NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{{DriverId: id, TaskId: id}}}).Launches[0]
			wantCode(t, l.Code, CodeNotReady)
			wantState(t, n.driver(id), DriverQueued)
		}
	})
}

func TestOnlyAWaitingDriverCanBeRejected(t *testing.T) {
	n := subscribed(t)
	id := n.submit(nil)
	reject := func(id string) Code {
		return Code(n.do(NumberRejectDriver, &fsmpb.RejectDriver{DriverId: id, Reason: "no home"}).Code)
	}
	c := reject(id)
	assert.Equal(t, "outcome", c, CodeOK)
	assert.Equal(t, "State", n.driver(id).State, DriverError)
	assert.Equal(t, "Reason", n.driver(id).Reason, "no home")
	if c := reject(id); c != CodeIllegal {
		t.Errorf("second time: %s, want %v", c, CodeIllegal)
	}
	if c := reject("nobody"); c != CodeNotFound {
		t.Errorf("unknown driver: %s, want %v", c, CodeNotFound)
	}
	running := n.submit(nil)
	n.launch(running)
	if c := reject(running); c != CodeIllegal || n.driver(running).State != DriverLaunching {
		t.Errorf("launched driver: outcome %s in state %s, want %s in %s", c, n.driver(running).State, CodeIllegal, DriverLaunching)
	}
}

func TestATaskIDNamesItsDriverAndAttempt(t *testing.T) {
	for _, c := range []struct {
		driver  string
		attempt uint32
		task    string
	}{{"d", 0, "d"}, {"d", 1, "d-retry-1"}, {"d-retry", 2, "d-retry-retry-2"}, {"d", math.MaxUint32, "d-retry-4294967295"}} {
		if got := TaskID(c.driver, c.attempt); got != c.task || DriverOfTask(got) != c.driver {
			t.Errorf("attempt %d of %s is %s, of %s; want %s, of %s", c.attempt, c.driver, got, DriverOfTask(got), c.task, c.driver)
		}
	}
}

func TestALaunchRecordsTheAgentForItsFirstExecutorFromSet10(t *testing.T) {
	for set, want := range map[uint32]string{commandset.ExecutorAgentSince - 1: "", commandset.ExecutorAgentSince: "b"} {
		n := newNode(t)
		n.set = set
		n.ok(NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: FrameworkSubscribe, FrameworkId: "fw"})
		id := n.submit(supervised)
		n.ok(NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{{DriverId: id, TaskId: id, AgentId: "a", ExecutorAgentId: "b"}}})

		d, _ := restored(t, snapshot(t, n.s)).Driver(id)
		assert.Equal(t, fmt.Sprint("the restored agent at set ", set), d.Current().ExecutorAgentID, want)
	}
}
