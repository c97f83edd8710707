package simulation

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/apphost"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/spark"
)

const (
	forEver     = 1000 * time.Hour
	overheadMiB = 384 // what an executor takes beyond spark.executor.memory
)

// spec describes a job. It only makes progress while it has an executor or a task, unless it needs none.
type spec struct {
	queue, user, role, rack string
	driverRack              string
	port                    string // that its executors need; no agent offers any

	driver           int64         // cores; 0 in client mode
	cores, executors int64         // no executors: its driver does the work; no cores: they take what is offered
	memory           int64         // of each executor, in MiB; 0 for the default
	fine             bool          // it runs tasks of a few seconds
	longTasks        bool          // or tasks that only the test ends
	think            time.Duration // before its driver answers
	startup, work    time.Duration
}

type job struct {
	spec
	c        *cluster
	number   int
	name, id string // of its application and its driver

	submitted, launched, asked, began time.Time
	ended                             bool

	random     *rand.Rand // its own, so that the time of its start changes no other choice
	tasks      *taskDriver
	disconnect func()
}

func (c *cluster) start(s spec) *job {
	c.count++
	return c.startAs(fmt.Sprint("job", c.count), s)
}

func (c *cluster) startAs(name string, s spec) *job {
	j := &job{spec: s, c: c, number: c.count, name: name, submitted: time.Now(), disconnect: func() {}}
	j.random = rand.New(rand.NewPCG(uint64(c.count), 3))
	c.jobs = append(c.jobs, j)
	if s.driver == 0 {
		j.register("")
		return j
	}
	properties := j.properties()
	properties["spark.driver.cores"] = fmt.Sprint(s.driver)
	properties["spark.mesos.dispatcher.queue"] = cmp.Or(s.queue, "default")
	if s.driverRack != "" {
		properties["spark.mesos.driver.constraints"] = "rack:" + s.driverRack
	}
	if s.executors == 0 {
		properties[launch.KeyDriverMaster] = "mesos://master:5050"
	}
	submission := launch.Submission{AppResource: "http://h/job.jar", MainClass: "Job", Properties: properties}
	receipt, err := c.service.Submit(c.t.Context(), submission, dispatcher.Request{User: s.user})
	c.settle(err)
	j.id = receipt.DriverID
	return j
}

// settle checks the result of a request. Where there are lanes, the leader hears of it before the next one.
func (c *cluster) settle(err error) {
	c.t.Helper()
	c.must(err)
	synctest.Wait()
}

func (j *job) properties() map[string]string {
	p := map[string]string{"spark.app.name": j.name, "spark.mesos.role": cmp.Or(j.role, "batch")}
	if j.cores > 0 {
		p["spark.executor.cores"] = fmt.Sprint(j.cores)
	}
	if j.memory > 0 {
		p["spark.executor.memory"] = fmt.Sprint(j.memory-overheadMiB, "m")
		p["spark.mesos.executor.memoryOverhead"] = fmt.Sprint(overheadMiB)
	}
	if j.port != "" {
		p["spark.blockManager.port"] = j.port
	}
	if j.rack != "" {
		p["spark.mesos.constraints"] = "rack:" + j.rack
	}
	return p
}

// register asks for executors or tasks.
func (j *job) register(frameworkID string) {
	c, p := j.c, j.properties()
	if frameworkID != "" {
		p["spark.mesos.driver.frameworkId"] = frameworkID
	} else if j.queue != "" {
		p["spark.mesos.dispatcher.app.queue"] = j.queue
	}
	if j.fine {
		p["spark.mesos.coarse"] = "false"
	} else {
		p["spark.dynamicAllocation.enabled"] = "true"
	}
	app := api.Application{ID: j.name, Name: j.name, DriverURL: "spark://CoarseGrainedScheduler@h:1", Properties: p}
	_, _, err := c.host.Load().Register(c.t.Context(), app, dispatcher.Request{User: j.user})
	c.settle(err)
	if j.asked = time.Now(); j.fine {
		j.connect()
		return
	}
	c.setTotal(j, j.executors)
}

func (j *job) live() (all []*fsm.Executor) {
	j.c.view().Live(j.name, func(e *fsm.Executor) bool {
		all = append(all, e)
		return true
	})
	return all
}

func (j *job) hasBegun() bool { return !j.began.IsZero() }

// reason returns what users are told about a job that has not begun, or about its further executors.
func (j *job) reason() string {
	if d, found := j.c.state.Driver(j.id); found && j.launched.IsZero() {
		if p := j.c.service.Waiting(j.c.t.Context(), d); p != nil {
			return p.Reason
		}
	}
	p, _ := j.c.host.Load().Explain(j.name)
	return p.Reason
}

func (c *cluster) advanceJobs() {
	for _, j := range c.jobs {
		j.advance()
	}
	c.jobs = slices.DeleteFunc(c.jobs, func(j *job) bool { return j.ended })
}

func (j *job) advance() {
	c, now := j.c, time.Now()
	if j.driver > 0 {
		d, _ := c.state.Driver(j.id)
		if d.State != fsm.DriverRunning {
			return
		}
		j.launched = cmp.Or(j.launched, now)
		if j.executors > 0 && j.asked.IsZero() && now.Sub(j.launched) >= j.startup {
			j.register(d.Current().FrameworkID)
		}
	}
	live := j.live()
	if j.executors > 0 && len(live) == 0 {
		return
	}
	j.began, j.work = cmp.Or(j.began, now), j.work-tick
	for _, e := range live {
		if j.fine && !j.longTasks && j.random.IntN(4) == 0 {
			c.finish(e.FrameworkID, e.TaskID())
		}
	}
	if j.work <= 0 {
		j.end()
	}
}

func (j *job) end() {
	c := j.c
	j.ended = true
	j.disconnect()
	if !j.asked.IsZero() {
		c.settle(c.host.Load().Stop(c.t.Context(), j.name, "done", dispatcher.Request{}))
	}
	if d, found := c.state.Driver(j.id); found {
		c.finish(c.state.Framework().ID, d.Current().TaskID)
	}
}

// taskDriver is the driver of a fine-grained session, which always has tasks for all cores.
type taskDriver struct {
	picky    atomic.Bool // it uses no offer, as while it waits for locality
	session  string
	received uint64
	next     int64
	running  []int64
}

func (j *job) connect() {
	ctx, cancel := context.WithCancel(context.Background())
	var work sync.WaitGroup
	j.tasks, j.disconnect = new(taskDriver), func() {
		cancel()
		work.Wait()
	}
	work.Go(func() {
		for again := true; again; again = retry.Sleep(ctx, 100*time.Millisecond) {
			j.c.await(ctx, j.driverLane(), time.Millisecond)
			if j.c.isReconciled(j.name) { // an earlier connection would race with the leader's first step
				j.serveTasks(ctx, j.c.host.Load())
			}
		}
	})
}

// serveTasks answers a leader until it stops. Each answer covers all that has arrived by then, however it was batched.
func (j *job) serveTasks(ctx context.Context, h *apphost.Host) {
	inbox := make(chan []spark.TaskMessage, 1024)
	connection := spark.TaskConnection{Session: j.tasks.session, Running: slices.Clone(j.tasks.running)}
	stream, end := context.WithCancel(ctx)
	go func() {
		defer close(inbox)
		defer end()
		_ = h.Tasks(stream, j.name, &connection, func(batch ...spark.TaskMessage) error {
			inbox <- batch
			return nil
		})
	}()
	for batch := range inbox {
		j.c.await(stream, j.driverLane(), j.c.latency)
		for range len(inbox) {
			batch = append(batch, <-inbox...)
		}
		if stream.Err() != nil {
			continue
		}
		if j.think > 0 {
			retry.Sleep(stream, j.think)
		}
		if _, err := h.AnswerTasks(stream, j.name, j.tasks.answer(batch)); err != nil {
			end()
		}
	}
}

func (d *taskDriver) answer(batch []spark.TaskMessage) *spark.TaskAnswer {
	answer := &spark.TaskAnswer{Waiting: true}
	for _, m := range batch {
		if m.Session != "" && m.Session != d.session {
			d.session, d.received = m.Session, 0
			answer.Revive = true
		}
		if m.Number != 0 && m.Number <= d.received {
			continue
		}
		for _, o := range m.Offers {
			answer.Offers = m.Number
			if d.picky.Load() {
				continue
			}
			for range o.Cores {
				answer.Tasks = append(answer.Tasks, spark.Task{ID: d.next, Name: "task", Agent: o.Agent, CPUs: 1, Data: []byte("work")})
				d.running = append(d.running, d.next)
				d.next++
			}
		}
		if up := m.Update; up != nil && up.State != "RUNNING" {
			d.running = slices.DeleteFunc(d.running, func(id int64) bool { return id == up.ID })
		}
		d.received = max(d.received, m.Number)
	}
	answer.Session, answer.Received = d.session, d.received
	return answer
}
