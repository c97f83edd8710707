package testcluster_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/backend/executor"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/apphost"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/spark"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/agent"
)

// echo runs tasks that return their data.
type echo struct{}

func (echo) Run(ctx context.Context, t *executor.Task) executor.Result {
	if !retry.Sleep(ctx, 20*time.Millisecond) {
		return executor.Result{State: mesos.TASK_KILLED}
	}
	return executor.Result{State: mesos.TASK_FINISHED, Data: t.Info.Data}
}

func (h *hosting) runEchoExecutor(p *localmesos.Process, _ []string) int {
	cfg, err := agent.ConfigFromEnv(p.Getenv)
	if err == nil {
		cfg.Dialer, cfg.Logger = h.Loopback, h.Logger()
		err = executor.Run(p.Ctx, executor.Config{Mesos: cfg}, echo{})
	}
	if err != nil {
		return 1
	}
	return 0
}

// echoExecutors makes fine-grained applications use runEchoExecutor.
func echoExecutors(c *apphost.Config) {
	tune := c.Tune
	c.Tune = func(b *backend.Config) {
		tune(b)
		b.Executor = func(backend.AgentExecutorSpec) (*mesos.ExecutorInfo, error) {
			return &mesos.ExecutorInfo{Command: &mesos.CommandInfo{Value: new("echo-executor")}}, nil
		}
	}
}

// taskDriver is the driver of an application in fine-grained mode that always has something to do. Each job is a
// number, and its result is the same number.
type taskDriver struct {
	*hosting
	mu       sync.Mutex
	session  string
	received uint64
	next     int64
	jobs     int              // so far
	todo     []string         // to be repeated
	running  map[int64]string // jobs by task
	done     map[string]int   // how often, by job
	stopped  bool             // no new jobs
}

// run exchanges messages with whichever node leads, until ctx ends.
func (d *taskDriver) run(ctx context.Context) {
	for i := 0; retry.Sleep(ctx, 5*time.Millisecond); i++ {
		nodes := d.Running()
		if len(nodes) == 0 {
			continue
		}
		d.connect(ctx, nodes[i%len(nodes)].Inside().RESTURL()+"/v1/apps/a/tasks")
	}
}

func (d *taskDriver) post(ctx context.Context, url string, body any) (*http.Response, error) {
	data, err := json.Marshal(body)
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(data))
	if err != nil {
		return nil, err
	}
	return d.HTTP.Do(req)
}

func (d *taskDriver) connect(ctx context.Context, url string) {
	d.mu.Lock()
	// The last answer may have been lost although the session continues. Without a session, as the plug-in
	// connects in that case, the leader reports what has become of each task.
	var c spark.TaskConnection
	for id := range d.running {
		c.Running = append(c.Running, id)
	}
	d.mu.Unlock()
	res, err := d.post(ctx, url, c)
	if err != nil {
		return
	}
	defer res.Body.Close()
	d.Logger().Info("driver: connected", "url", url, "status", res.Status, "running", c.Running)
	// A heartbeat is an empty line. It is answered too, because jobs may have come back since the last answer.
	for in := bufio.NewScanner(res.Body); res.StatusCode == http.StatusOK && in.Scan(); {
		var m spark.TaskMessage
		if len(in.Bytes()) > 0 && json.Unmarshal(in.Bytes(), &m) != nil {
			return
		}
		if !d.answer(ctx, url, d.handle(&m)) {
			return
		}
	}
}

// answer sends an answer, and reports whether the leader has received it.
func (d *taskDriver) answer(ctx context.Context, url string, answer spark.TaskAnswer) bool {
	var receipt spark.TaskReceipt
	res, err := d.post(ctx, url+"/answer", answer)
	if err == nil {
		err = json.NewDecoder(res.Body).Decode(&receipt)
		res.Body.Close()
	}
	if err == nil && res.StatusCode != http.StatusOK {
		err = errors.New(res.Status)
	}
	if err != nil || receipt.Expired {
		d.Logger().Info("driver: answer not accepted", "error", err, "expired", receipt.Expired, "tasks", len(answer.Tasks), "next", d.next)
	}
	if err != nil {
		return false
	}
	if receipt.Expired {
		for _, t := range answer.Tasks {
			d.end(t.ID, "KILLED", nil)
		}
	}
	return true
}

func (d *taskDriver) handle(m *spark.TaskMessage) (answer spark.TaskAnswer) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if m.Session != "" && m.Session != d.session {
		d.session, d.received = m.Session, 0
	}
	if m.Number > d.received {
		d.received = m.Number
		if m.Update != nil && m.Update.State != "RUNNING" {
			d.mu.Unlock()
			d.end(m.Update.ID, m.Update.State, m.Update.Data)
			d.mu.Lock()
		}
		for _, o := range m.Offers {
			answer.Offers = m.Number
			for range min(o.Cores, 4) {
				if job := d.job(); job != "" {
					answer.Tasks = append(answer.Tasks, spark.Task{ID: d.next, Name: job, Agent: o.Agent, CPUs: 1, Data: []byte(job)})
					d.running[d.next] = job
					d.next++
				}
			}
		}
	}
	answer.Session, answer.Received = d.session, d.received
	answer.Waiting = !d.stopped || len(d.todo) > 0
	answer.Revive = answer.Waiting
	return answer
}

// job returns the next job, or "" if there is none.
func (d *taskDriver) job() string {
	if n := len(d.todo); n > 0 {
		job := d.todo[n-1]
		d.todo = d.todo[:n-1]
		return job
	}
	if d.stopped {
		return ""
	}
	d.jobs++
	return fmt.Sprint("job ", d.jobs)
}

func (d *taskDriver) end(id int64, state string, data []byte) {
	d.mu.Lock()
	defer d.mu.Unlock()
	job, runs := d.running[id]
	delete(d.running, id)
	switch {
	case !runs: // told again by the next leader
	case state != "FINISHED" || data == nil:
		d.Logger().Info("driver: repeating a job", "task", id, "state", state)
		d.todo = append(d.todo, job)
	case string(data) != job:
		d.tb.Errorf("the result of %s is %q", job, data)
	default:
		d.done[job]++
	}
}

func (d *taskDriver) logUnfinished() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.tb.Logf("%d of %d jobs are done; session %s, message %d; executors in Mesos: %+v", len(d.done), d.jobs, d.session, d.received, d.Mesos.Executors())
	for _, n := range d.Running() {
		a, _ := n.State().App("a")
		d.tb.Logf("%s: term %d, leads %t, framework %+v, executors %v, exclusions %v", n.ID, n.Inside().Store().Status().Term, n.Leads(), a.Framework, a.AgentExecutors, a.Exclusions)
	}
	for _, task := range d.Mesos.Tasks() {
		if task.State != "TASK_FINISHED" || task.Unacked > 0 {
			d.tb.Logf("in Mesos: %+v", task)
		}
	}
	for _, job := range d.todo {
		d.tb.Logf("%s is not launched", job)
	}
	for id, job := range d.running {
		e, _ := d.Running()[0].State().Executor("a", fmt.Sprint(id))
		d.tb.Logf("%s is task %d, which the log has as %+v", job, id, e)
	}
}

// TestTheDriversTasksOutliveTheLeaderWhereverItDies checks that each job is done, and that the executors run on until one
// is killed.
func TestTheDriversTasksOutliveTheLeaderWhereverItDies(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		h := newHosting(t, testcluster.Options{TuneHost: echoExecutors})
		h.WaitReady()
		h.register(application("a", "spark.mesos.coarse", "false", "spark.dynamicAllocation.enabled", "false"))
		d := &taskDriver{hosting: h, running: make(map[int64]string), done: make(map[string]int)}
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { d.run(ctx) })
		defer running.Wait()
		defer cancel()
		defer func() {
			if t.Failed() {
				d.logUnfinished()
			}
		}()
		finished := func() int {
			d.mu.Lock()
			defer d.mu.Unlock()
			return len(d.done)
		}
		executors := func() []localmesos.ExecutorView {
			return slices.DeleteFunc(h.Mesos.Executors(), func(x localmesos.ExecutorView) bool { return x.State != "RUNNING" })
		}
		h.Until("an executor on each agent", func() bool { return len(executors()) == len(h.Mesos.Agents()) })
		first := executors()
		for _, place := range []string{framework.FailIntentCommitted, framework.FailAccepted, framework.FailStatusReceived,
			framework.FailStatusCommitted} {
			t.Log(place)
			before := finished()
			h.Until("more jobs", func() bool { return finished() > before+20 })
			h.crashes(place, func() {}).Start()
		}
		if last := executors(); !slices.EqualFunc(first, last, func(a, b localmesos.ExecutorView) bool { return a.PID == b.PID }) {
			t.Errorf("the executors are %+v, were %+v", last, first)
		}
		h.crashes(framework.FailKillCommitted, func() {
			h.ok("POST", "/v1/apps/a/kill", api.AppKill{Executors: []string{first[0].AgentID}}, nil)
		}).Start()
		h.Until("another executor in place of the killed one", func() bool {
			now := executors()
			return len(now) == len(first) && !slices.ContainsFunc(now, func(x localmesos.ExecutorView) bool { return x.PID == first[0].PID })
		})
		d.mu.Lock()
		d.stopped = true
		d.mu.Unlock()
		h.Until("all jobs", func() bool {
			d.mu.Lock()
			defer d.mu.Unlock()
			return len(d.done) == d.jobs
		})
		for job, times := range d.done {
			if times != 1 {
				t.Errorf("%s was done %d times", job, times)
			}
		}
		h.ok("DELETE", "/v1/apps/a", nil, nil)
		h.await("a", "end", func(st api.AppStatus) bool { return st.State == api.AppStopped })
		if f := h.Mesos.Frameworks(); slices.ContainsFunc(f, func(f localmesos.FrameworkView) bool { return f.Name == "a" && !f.Completed }) {
			t.Errorf("frameworks = %+v, want that of the stopped application completed", f)
		}
		h.Same()
	})
}
