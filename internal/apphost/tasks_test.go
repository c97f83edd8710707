package apphost

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/spark"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// taskDriver is the driver of an application in fine-grained mode.
type taskDriver struct {
	*fixture
	app string

	mu       sync.Mutex
	session  string
	received uint64
	todo     int // tasks to launch
	next     int64
	running  []int64
	ends     map[int64]string
	silent   bool // does not confirm anything
}

func (d *taskDriver) sync(do func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	do()
}

// connect reads messages until cut is called, from whichever leader there is.
func (d *taskDriver) connect() (cut func()) {
	ctx, cancel := context.WithCancel(d.t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		for again := true; again; again = retry.Sleep(ctx, time.Millisecond) {
			c := spark.TaskConnection{}
			d.sync(func() { c.Session, c.Running = d.session, slices.Clone(d.running) })
			if err := d.Tasks(ctx, d.app, &c, d.read); err == nil {
				d.t.Error("the application has ended")
			}
		}
	}()
	return func() { cancel(); <-done }
}

func (d *taskDriver) read(batch ...spark.TaskMessage) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	answer := spark.TaskAnswer{Revive: true}
	for _, m := range batch {
		if m.Session != "" && m.Session != d.session {
			d.session, d.received = m.Session, 0
		}
		if m.Number != 0 && m.Number <= d.received {
			continue
		}
		if len(m.Offers) > 0 {
			answer.Offers = m.Number
			for range min(d.todo, m.Offers[0].Cores) {
				answer.Tasks = append(answer.Tasks, spark.Task{ID: d.next, Name: "task", Agent: m.Offers[0].Agent, CPUs: 1, Data: []byte("work")})
				d.running = append(d.running, d.next)
				d.next++
				d.todo--
			}
		}
		if up := m.Update; up != nil && up.State != "RUNNING" {
			d.ends[up.ID] = up.State + string(up.Data)
			d.running = slices.DeleteFunc(d.running, func(id int64) bool { return id == up.ID })
		}
		d.received = max(d.received, m.Number)
	}
	if d.silent {
		return nil
	}
	answer.Session, answer.Received, answer.Waiting = d.session, d.received, d.todo > 0
	_, err := d.AnswerTasks(d.t.Context(), d.app, &answer)
	return err
}

func (d *taskDriver) ended(want map[int64]string) {
	d.t.Helper()
	testutil.WaitUntil(d.t, fmt.Sprint("the ends ", want), func() bool {
		d.mu.Lock()
		defer d.mu.Unlock()
		return fmt.Sprint(d.ends) == fmt.Sprint(want)
	})
}

func TestTheDriverLaunchesTasksAndConfirmsTheirEnds(t *testing.T) {
	reg := prometheus.NewPedanticRegistry()
	f := newFixture(t, func(c *Config) { c.TaskExecutor, c.Registerer = []byte("jar"), reg })
	f.register(app("a", "spark.mesos.coarse", "false"))
	if err := f.SetTotals(t.Context(), "a", executors(1), propose.Request{}); code(err) != fsm.CodeMalformed {
		t.Errorf("totals of an application in fine-grained mode: %v", err)
	}
	d := &taskDriver{fixture: f, app: "a", todo: 2, ends: make(map[int64]string)}
	cut := d.connect()
	stop := f.lead()
	testutil.WaitUntil(t, "the driver", func() bool { a, _ := f.state.App("a"); return f.entry(a).tasks.HasTasks() })
	f.offer("a", "o1")
	testutil.WaitUntil(t, "two tasks", func() bool { return f.status("a").Running == 2 })
	wantTimedLaunches(t, reg)
	end := func(task string) {
		f.mesos["a"].Update(task, "a", mesos.TASK_FINISHED, func(st *mesos.TaskStatus) { st.Data = []byte(" result") })
	}
	acknowledged := func() int { return len(f.mesos["a"].Calls("ACKNOWLEDGE")) }
	end("0")
	d.ended(map[int64]string{0: "FINISHED result"})
	testutil.WaitUntil(t, "three acknowledgements", func() bool { return acknowledged() == 3 })

	// While the connection is cut, Mesos keeps the result.
	cut()
	end("1")
	testutil.WaitUntil(t, "the end", func() bool { return f.status("a").Live == 0 })
	if n := acknowledged(); n != 3 {
		t.Errorf("got %d acknowledgements, want 3", n)
	}
	cut = d.connect()
	d.ended(map[int64]string{0: "FINISHED result", 1: "FINISHED result"})
	testutil.WaitUntil(t, "the last acknowledgement", func() bool { return acknowledged() == 4 })

	// What the next leader does not know was never launched.
	cut()
	stop()
	d.sync(func() { d.running = []int64{7} })
	defer f.lead()()
	defer d.connect()()
	d.ended(map[int64]string{0: "FINISHED result", 1: "FINISHED result", 7: "LOST"})
}

// connected returns a driver that has tasks to launch. It needs the virtual time of synctest.
func connected(t *testing.T, tasks int) *taskDriver {
	f := newFixture(t, func(c *Config) { c.TaskExecutor = []byte("jar") })
	f.register(app("a", "spark.mesos.coarse", "false"))
	d := &taskDriver{fixture: f, app: "a", todo: tasks, ends: make(map[int64]string)}
	t.Cleanup(f.lead())
	t.Cleanup(d.connect())
	time.Sleep(time.Second)
	return d
}

// Spark counts failed tasks, and repeats lost ones for ever.
func TestOnlyTheApplicationsOwnFaultsAreFailures(t *testing.T) {
	for state, want := range map[mesos.TaskState]string{
		mesos.TASK_FAILED: "FAILED", mesos.TASK_ERROR: "FAILED",
		mesos.TASK_GONE: "LOST", mesos.TASK_GONE_BY_OPERATOR: "LOST", mesos.TASK_UNREACHABLE: "LOST", mesos.TASK_KILLED: "KILLED",
	} {
		synctest.Test(t, func(t *testing.T) {
			d := connected(t, 1)
			d.offer("a", "o1")
			synctest.Wait()
			d.mesos["a"].Update("0", "a", state)
			d.ended(map[int64]string{0: want})
		})
	}
}

func TestTheExecutorOfAnAgentIsListedAndKilledByTheAgentsID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := connected(t, 1)
		d.offer("a", "o1")
		synctest.Wait()
		list, err := d.Executors(d.state.View(), "a")
		if err != nil || len(list.AgentExecutors) != 1 || len(list.Executors) != 1 || list.Executors[0].Cores != 1 {
			t.Fatalf("Executors = %+v, %v, want one agent executor and one task with 1 core", list, err)
		}
		st := d.status("a")
		assert.Equal(t, "the executors of agents in the status", st.AgentExecutors, 1)
		assert.Equal(t, "the cores in the status", st.Cores, 2)
		agent := list.AgentExecutors[0].ID
		for _, try := range []struct {
			ids  []string
			want fsm.Code
		}{
			{[]string{"elsewhere"}, fsm.CodeNotFound},
			{[]string{"0", agent}, fsm.CodeMalformed},
			{[]string{agent}, fsm.CodeOK},
			{[]string{agent}, fsm.CodeOK}, // it is over already
		} {
			if err := d.Kill(t.Context(), "a", try.ids, propose.Request{}); code(err) != try.want {
				t.Errorf("Kill(%q) = %v, want code %v", try.ids, err, try.want)
			}
		}
		d.mesos["a"].Update("0", agent, mesos.TASK_FAILED) // it ends with its executor
		d.ended(map[int64]string{0: "LOST"})
		synctest.Wait()
		if n := len(d.mesos["a"].Calls("SHUTDOWN")); n != 1 {
			t.Errorf("got %d SHUTDOWN calls, want 1", n)
		}
	})
}

// While an offer waits for the driver, no other application can have it.
func TestADriverThatDoesNotAnswerHoldsNoMoreOffers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := connected(t, 100)
		d.sync(func() { d.silent = true })
		d.offer("a", "o1")
		time.Sleep(offerResponseTimeout + time.Second)
		d.offer("a", "o2")
		synctest.Wait()
		if n := len(d.mesos["a"].Calls("DECLINE")); n != 2 {
			t.Errorf("%d offers were declined", n)
		}
		d.sync(func() { d.silent = false })
		time.Sleep(2 * TaskHeartbeat)
		d.offer("a", "o3")
		testutil.WaitUntil(t, "tasks, now that it is back", func() bool { return d.status("a").Running > 0 })
	})
}

func TestOnlyCurrentAnswersOfADriverCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := connected(t, 1)
		d.offer("a", "o1")
		synctest.Wait()
		answer := spark.TaskAnswer{Session: "of the previous leader", Offers: 99, Kill: []int64{0}}
		if _, err := d.AnswerTasks(t.Context(), "a", &answer); code(err) != fsm.CodeConflict {
			t.Errorf("an answer in another session: got %v, want CodeConflict", err)
		}
		d.sync(func() { answer.Session = d.session })
		if receipt, err := d.AnswerTasks(t.Context(), "a", &answer); err != nil || !receipt.Expired {
			t.Errorf("an answer to offers that are gone: got %+v and %v, want it expired", receipt, err)
		}
		d.ended(map[int64]string{0: "KILLED"})
	})
}

func TestADriverLeavesADeposedLeaderAndGetsItsResultFromTheNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, func(c *Config) { c.TaskExecutor = []byte("jar") })
		f.register(app("a", "spark.mesos.coarse", "false"))
		d := &taskDriver{fixture: f, app: "a", todo: 1, ends: make(map[int64]string)}
		stop, cut := f.lead(), d.connect()
		time.Sleep(time.Second)
		f.offer("a", "o1")
		synctest.Wait()
		cut()
		finish := func() {
			synctest.Wait()
			f.mesos["a"].Update("0", "a", mesos.TASK_FINISHED, func(st *mesos.TaskStatus) { st.Data = []byte(" result") })
		}
		finish()

		time.AfterFunc(time.Second, stop)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		stream := f.Tasks(ctx, "a", &spark.TaskConnection{}, func(...spark.TaskMessage) error { return nil })
		_, answer := f.AnswerTasks(t.Context(), "a", &spark.TaskAnswer{Session: d.session})
		if !errors.Is(stream, raftstore.ErrNotLeader) || !errors.Is(answer, raftstore.ErrNotLeader) {
			t.Errorf("the stream ended with %v, and an answer got %v, want ErrNotLeader", stream, answer)
		}

		synctest.Wait()
		defer f.lead()()
		defer d.connect()()
		finish()
		d.ended(map[int64]string{0: "FINISHED result"})
	})
}

func TestTheDriverLearnsOfATaskThatCannotBeLaunched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := connected(t, 1)
		d.sync(func() { d.next = -1 })
		d.offer("a", "o1")
		d.ended(map[int64]string{-1: "FAILED"})
	})
}

func TestAFineGrainedApplicationKillsSeveralTasksAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := connected(t, 2)
		d.offer("a", "o1")
		synctest.Wait()
		d.do(d.Kill(t.Context(), "a", []string{"0", "1"}, propose.Request{}))
		d.ended(map[int64]string{0: "KILLED", 1: "KILLED"})
	})
}

func TestAStreamOfTasksEndsWithItsConnectionOrItsApplication(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, func(c *Config) { c.TaskExecutor = []byte("jar") })
		f.register(app("coarse"))
		f.register(app("a", "spark.mesos.coarse", "false"))
		defer f.lead()()
		time.Sleep(time.Second)
		broken := func(...spark.TaskMessage) error { return io.ErrClosedPipe }
		assert.ErrorContains(t, f.Tasks(t.Context(), "coarse", new(spark.TaskConnection), broken), "not in fine-grained mode")
		assert.ErrorIs(t, "a broken stream", f.Tasks(t.Context(), "a", new(spark.TaskConnection), broken), io.ErrClosedPipe)
		var last string
		f.do(f.Tasks(t.Context(), "a", new(spark.TaskConnection), func(batch ...spark.TaskMessage) error {
			for _, m := range batch {
				if m.App != nil {
					last = m.App.State
				}
			}
			return f.Stop(t.Context(), "a", "", propose.Request{})
		}))
		assert.Equal(t, "the last state that the driver was sent", last, api.AppStopped)
	})
}

func TestALeaderWithoutASessionTakesNoAnswers(t *testing.T) {
	tasks := newRemoteTasks(fsm.New(), "a")
	tasks.setLeading(true)
	_, err := tasks.handleAnswer(new(spark.TaskAnswer))
	assert.ErrorIs(t, "the answer", err, errSessionEnded)
}
