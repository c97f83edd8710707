package fsm

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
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
			r := n.do(fsmpb.NumberSubmitDriver, body)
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
		r := n.do(fsmpb.NumberSubmitDriver, submit)
		wantCode(t, r.Code, CodeQueueFull)
		assert.Equal(t, "Message", r.Message, "Already reached maximum submission size")
		n.launch(id)
		wantCode(t, n.do(fsmpb.NumberSubmitDriver, submit).Code, CodeOK)
		wantCode(t, n.do(fsmpb.NumberSubmitDriver, submit).Code, CodeQueueFull)
	})
	t.Run("of drivers launched, upstream's way", func(t *testing.T) {
		n := subscribed(t)
		n.policy(func(p *Policy) { p.MaxDrivers, p.MaxDriversCountsLaunched = 1, true })
		id := n.submit(nil)
		n.submit(nil)
		n.launch(id)
		wantCode(t, n.do(fsmpb.NumberSubmitDriver, submit).Code, CodeQueueFull)
		n.status(id, fsmpb.TaskFinished)
		wantCode(t, n.do(fsmpb.NumberSubmitDriver, submit).Code, CodeOK) // regardless of how many are waiting
	})
	t.Run("of zero", func(t *testing.T) {
		n := subscribed(t)
		n.policy(func(p *Policy) { p.MaxDrivers = 0 })
		wantCode(t, n.do(fsmpb.NumberSubmitDriver, submit).Code, CodeQueueFull)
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
		n.do(fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: id})
		d := n.driver(id)
		assert.Equal(t, "Reason", d.Reason, "asked")
		assert.Equal(t, "ChangedMs", d.ChangedMs, changed)
	})
}

func TestOnlyTheNextAttemptOfAWaitingDriverIsLaunched(t *testing.T) {
	n := subscribed(t)
	id := n.submit(supervised)
	try := func(attempt uint32, task string) *fsmpb.LaunchResult {
		return n.ok(fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{
			{DriverId: id, Attempt: attempt, TaskId: task, AgentId: "a"},
		}}).Launches[0]
	}
	wantCode(t, try(1, id+"-retry-1").Code, CodeConflict)
	wantCode(t, try(0, id+"-retry-0").Code, CodeMalformed)
	wantCode(t, try(0, "").Code, CodeMalformed)
	wantCode(t, n.ok(fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{{DriverId: id, TaskId: id,
		AgentHost: strings.Repeat("h", maxText+1)}}}).Launches[0].Code, CodeMalformed)
	wantCode(t, try(0, id).Code, CodeOK)
	wantCode(t, try(0, id).Code, CodeConflict)
	wantCode(t, try(1, id+"-retry-1").Code, CodeIllegal)
	n.status(id, fsmpb.TaskFailed)
	wantCode(t, try(0, id).Code, CodeConflict)
	wantCode(t, try(1, id+"-retry-1").Code, CodeOK)
	a := n.driver(id).Current()
	assert.Equal(t, "Number", a.Number, 1)
	assert.Equal(t, "TaskID", a.TaskID, id+"-retry-1")
	assert.Equal(t, "LaunchedMs", a.LaunchedMs, n.now)
	assert.Equal(t, "AgentID", a.AgentID, "a")
	t.Run("a batch has one answer each", func(t *testing.T) {
		a, b := n.submit(nil), n.submit(nil)
		r := n.ok(fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{
			{DriverId: a, TaskId: a}, {DriverId: "nobody", TaskId: "nobody"}, {DriverId: a, TaskId: a}, {DriverId: b, TaskId: b},
		}})
		want := []Code{CodeOK, CodeNotFound, CodeConflict, CodeOK}
		for i, l := range r.Launches {
			wantCode(t, l.Code, want[i])
		}
		if len(n.ok(fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{}).Launches) != 0 {
			t.Error("an empty batch has results, want none")
		}
	})
	t.Run("only with a registered framework", func(t *testing.T) {
		id := n.submit(nil)
		for _, event := range []string{FrameworkDisconnect, FrameworkRemove, FrameworkReset} {
			n.ok(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: event})
			if event == FrameworkDisconnect {
				continue // an intent is still valid when its leader is about to lose the connection
			}
			l := n.ok(fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{{DriverId: id, TaskId: id}}}).Launches[0]
			wantCode(t, l.Code, CodeNotReady)
			wantState(t, n.driver(id), DriverQueued)
		}
	})
}

func TestOnlyAWaitingDriverCanBeRejected(t *testing.T) {
	n := subscribed(t)
	id := n.submit(nil)
	reject := func(id string) Code {
		return Code(n.do(fsmpb.NumberRejectDriver, &fsmpb.RejectDriver{DriverId: id, Reason: "no home"}).Code)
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
		n.ok(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: FrameworkSubscribe, FrameworkId: "fw"})
		id := n.submit(supervised)
		n.ok(fsmpb.NumberLaunchDrivers,
			&fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{{DriverId: id, TaskId: id, AgentId: "a", ExecutorAgentId: "b"}}})

		d, _ := restored(t, snapshot(t, n.s)).Driver(id)
		assert.Equal(t, fmt.Sprint("the restored agent at set ", set), d.Current().ExecutorAgentID, want)
	}
}

func (n *node) expire(ids ...string) {
	n.t.Helper()
	n.ok(fsmpb.NumberExpireDrivers, &fsmpb.ExpireDrivers{DriverIds: ids})
}

func limited(run, queue, keep int64) func(*fsmpb.SubmitDriver) {
	return func(c *fsmpb.SubmitDriver) {
		c.Supervise, c.TimeLimits = true, &TimeLimits{RunMs: run, QueueMs: queue, KeepMs: keep}
	}
}

// smallLimits adds drivers whose time limits run, and quotas.
func smallLimits(n *node) {
	n.submit(limited(1000, 2000, 3000))
	kept := n.submit(limited(0, 0, 3000))
	n.kill(kept)
	n.expire(kept)
	n.quota(&Quota{Queue: "q", Running: 3, Cores: 1.5, ChangedBy: "ann"})
	n.quota(&Quota{User: "joe", TotalCores: 8.5, TotalMemMib: 4096})
	n.quota(&Quota{User: "bob", Paused: true, Note: "holidays"})
	n.quota(&Quota{User: "eve", Running: 1})
	n.quota(&Quota{User: "eve"})
}

func TestTimeLimitsEndAttemptsAndWaits(t *testing.T) {
	n := subscribed(t)
	waits, runs := n.submit(limited(0, 5000, 0)), n.submit(limited(3000, 5000, 0))
	n.now += 4000
	n.status(n.launch(runs), fsmpb.TaskRunning)
	var next []string
	n.s.View().Expiring(func(d *Driver) bool { next = append(next, d.ID); return true })
	if !slices.Equal(next, []string{waits, runs}) {
		t.Errorf("the drivers expire in the order %v, want [%s %s]", next, waits, runs)
	}
	n.now += 999
	n.expire(waits, runs, "unknown")
	wantState(t, n.driver(waits), DriverQueued)
	n.now++
	n.expire(waits, runs)
	wantState(t, n.driver(waits), DriverKilled)
	wantState(t, n.driver(runs), DriverRunning)
	n.now += 2000
	n.expire(runs)
	wantState(t, n.driver(runs), DriverKilling)
	n.status(runs, fsmpb.TaskKilled)
	for id, says := range map[string]string{waits: "maximum time of 5s", runs: "maximum time of 3s"} {
		d := n.driver(id)
		wantState(t, d, DriverKilled) // though it is supervised
		if !strings.Contains(d.Reason, says) {
			t.Errorf("%s has the reason %q, want it to contain %q", id, d.Reason, says)
		}
	}
	checkInvariants(t, n.s)
}

// Each attempt has the whole time.
func TestARetryRestartsTheTimeLimit(t *testing.T) {
	n := subscribed(t)
	id := n.submit(limited(3000, 0, 0))
	n.status(n.launch(id), fsmpb.TaskRunning)
	n.now += 2999
	n.status(id, fsmpb.TaskFailed)
	wantState(t, n.driver(id), DriverRetrying)
	n.now += 10_000
	n.expire(id)
	n.status(n.launch(id), fsmpb.TaskRunning)
	n.now += 2999
	n.expire(id)
	wantState(t, n.driver(id), DriverRunning)
	n.now++
	n.expire(id)
	wantState(t, n.driver(id), DriverKilling)
}

func TestADriverIsKeptForItsOwnRetentionTime(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.RetainedDrivers = 2 })
	kept := n.submit(limited(0, 0, 10_000))
	n.kill(kept)
	for range 10 {
		n.in(DriverFinished, false)
	}
	n.now += 9999
	n.expire(kept)
	wantState(t, n.driver(kept), DriverKilled)
	var last *Driver
	n.s.View().Finished(func(d *Driver) bool { last = d; return true })
	c := n.s.Counts()
	assert.Equal(t, "last.ID", last.ID, kept)
	assert.Equal(t, "Finished", c.Finished, 3)
	assert.Equal(t, "Retained()", n.s.View().Retained(), 2)
	n.s = restored(t, snapshot(t, n.s))
	n.now++
	n.expire(kept)
	if _, found := n.s.Driver(kept); found {
		t.Errorf("%s is still known after its retention time, want it deleted", kept)
	}
	checkInvariants(t, n.s)
}

func TestTimeLimitsEndALaunchThatHangs(t *testing.T) {
	for _, c := range []struct {
		set        uint32
		run, queue int64
		want       DriverState
	}{
		{7, 2000, 0, DriverKilling}, {7, 0, 2000, DriverKilling}, {7, 9000, 2000, DriverKilling}, {7, 9000, 9000, DriverLaunching},
		{6, 2000, 2000, DriverLaunching},
	} {
		n := subscribed(t)
		n.set = c.set
		id := n.submit(limited(c.run, c.queue, 0))
		n.status(n.launch(id), fsmpb.TaskStaging)
		n.now += 2000
		n.expire(id)
		if d := n.driver(id); d.State != c.want || c.want == DriverKilling && !strings.Contains(d.Reason, "not started within its maximum time of 2s") {
			t.Errorf("%+v: state %s with the reason %q, want %s, and a kill to name the limit of 2s", c, d.State, d.Reason, c.want)
		}
	}
}

func TestAnAttemptHasTheFieldsOfItsLaunch(t *testing.T) {
	n := subscribed(t)
	id := n.submit(nil)
	n.ok(fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{{
		DriverId: id, TaskId: id, AgentHost: "host", FrameworkId: "app", SecretHash: []byte("secret"), FetchHash: []byte("fetch"),
	}}})
	a := n.driver(id).Current()
	assert.Equal(t, "AgentHost", a.AgentHost, "host")
	assert.Equal(t, "FrameworkID", a.FrameworkID, "app")
	assert.Equal(t, "SecretHash", string(a.SecretHash), "secret")
	assert.Equal(t, "FetchHash", string(a.FetchHash), "fetch")
	assert.Equal(t, "LaunchedClockMs", a.LaunchedClockMs, n.logMs())
}

func TestTheTimeLimitsCountFromTheLatestWaitAndTheFirstStart(t *testing.T) {
	n := subscribed(t)
	id := n.submit(limited(3000, 5000, 0))
	n.now += 1000
	task := n.launch(id)
	assert.Equal(t, "the deadline of the launch", n.driver(id).Deadline(), n.logMs()+3000)
	n.now += 1000
	n.status(task, fsmpb.TaskDropped)
	assert.Equal(t, "the deadline after a dropped launch", n.driver(id).Deadline(), n.logMs()+5000)
	task = n.launch(id)
	n.now += 1000
	n.status(task, fsmpb.TaskRunning)
	n.now += 1000
	n.status(task, fsmpb.TaskRunning, reason(reasonReconciliation))
	assert.Equal(t, "the deadline after a reconciliation", n.driver(id).Deadline(), n.logMs()+2000)
	n.now += 2000
	n.expire(id)
	assert.Equal(t, "TimedOut", n.driver(id).TimedOut, true)
	assert.Equal(t, "the reason is a time limit", IsTimeLimit(n.driver(id).Reason), true)
}
