package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
)

// calmLimit is how long work may take to end after the last fault. It is less than the 15 minutes between two full
// reconciliations, which would hide a forgotten task.
const calmLimit = 10 * time.Minute

// FinalCheck lets all work end, step by step, and compares the state with what has really happened.
func (p *program) FinalCheck() {
	d := p.NewRNG("finish")
	if p.ledger.era.Load() > 0 {
		p.repeatLostRequests(d)
		p.resume(d)
	}
	before := p.ledger.scheduled.Load()
	p.await("a scheduled run", func(*fsm.View) error {
		if p.ledger.scheduled.Load() == before {
			return errors.New("none has started")
		}
		return nil
	})
	for _, name := range []string{scheduleName, periodsName} {
		p.insist(d, "the pause of "+name, func(ctx context.Context, c *client.Client) error {
			_, err := c.PauseSchedule(ctx, name, "")
			return err
		})
	}
	p.await("the drivers to end", p.onlyStreamsRun)
	for driver := range p.view().Active {
		p.kill(d, driver.ID)
	}
	p.await("the streams to end", noDrivers)
	if d.OneIn(3) {
		p.reclaimGuarantee(d)
	}
	p.stop(d, notebook)
	p.await("Mesos to be empty", p.nothingIsLeft)
	p.checkJobs(p.view(), true)
	p.checkWebhook()
	p.insist(d, "a comparison of the nodes", func(ctx context.Context, c *client.Client) error {
		v, err := c.Verify(ctx)
		if err == nil && slices.ContainsFunc(v.Nodes, func(n api.NodeChecksum) bool { return n.Differs || n.Skipped != "" }) {
			p.Failf("the nodes' states differ, or were not compared: %+v", v)
		}
		return err
	})
}

// view returns the current state.
func (p *program) view() *fsm.View {
	v := fsm.New().View()
	p.WaitFor(time.Minute, "a read", func() error {
		return p.Call(p.LeadingHost(), "Linearize", time.Second, func(ctx context.Context, process *sim.Process) error {
			_, err := process.Store.Linearize(ctx)
			v = nodeOf(process).State().View()
			return err
		})
	})
	return v
}

func (p *program) await(what string, check func(*fsm.View) error) {
	p.Logf("waiting for %s", what)
	p.WaitFor(calmLimit, what, func() error {
		p.Sleep(time.Second / 2)
		return check(p.view())
	})
}

// repeatLostRequests does what users must do after a recovery.
func (p *program) repeatLostRequests(rng sim.RNG) {
	p.setUp(rng)
	v := p.view()
	for _, x := range v.AgentExclusions() {
		if x.Paused {
			p.resumeAgent(rng, x.AgentId)
		}
	}
	v.After(0, func(driver *fsm.Driver) bool {
		if j := p.ledger.jobs[driver.Name]; j != nil && j.killed && j.era < p.ledger.era.Load() {
			p.kill(rng, driver.ID)
		}
		return true
	})
	for app := range v.Apps {
		if app.ID != notebook {
			p.stop(rng, app.ID)
		}
		p.orphans = slices.DeleteFunc(p.orphans, func(f localmesos.FrameworkView) bool { return f.ID == app.Framework.ID })
	}
	p.orphans = slices.DeleteFunc(p.orphans, func(f localmesos.FrameworkView) bool { return f.ID == v.Framework().ID })
	p.ledger.locked(func() {
		for process := range p.ledger.alive {
			if p.isOrphan(process.Getenv("MESOS_FRAMEWORK_ID")) {
				process.Kill()
			}
		}
	})
}

func (p *program) isOrphan(framework string) bool {
	return slices.ContainsFunc(p.orphans, func(f localmesos.FrameworkView) bool { return f.ID == framework })
}

// onlyStreamsRun returns nil if each job that nobody ends has one process, and all others have ended.
func (p *program) onlyStreamsRun(v *fsm.View) (err error) {
	processes := p.ledger.processes()
	v.After(0, func(d *fsm.Driver) bool {
		ok := d.State.Terminal() && processes[d.Name] == 0
		if j := p.ledger.jobs[d.Name]; j != nil && j.takes == 0 && !j.killed {
			ok = d.State == fsm.DriverRunning && processes[d.Name] == 1
		}
		if !ok {
			err = fmt.Errorf("%s (%s) is %s, and has %d processes: %s", d.Name, d.ID, d.State, processes[d.Name], d.Reason)
		}
		return ok
	})
	return err
}

func noDrivers(v *fsm.View) error {
	if c := v.Counts(); c.Waiting+c.Active+c.Retrying > 0 {
		return fmt.Errorf("there are %+v", c)
	}
	return nil
}

// reclaimGuarantee has the notebook take all cores. A job must run all the same, although the leader dies meanwhile.
func (p *program) reclaimGuarantee(rng sim.RNG) {
	p.scale(rng, notebook, allExecutors+1)
	p.await("the notebook to fill the cluster", func(v *fsm.View) error {
		app, _ := v.App(notebook)
		if n := p.ledger.processes()[notebook]; n != allExecutors {
			return fmt.Errorf("it has %d of %d executors: %+v", n, allExecutors, app)
		}
		return nil
	})
	p.submitWithKey(rng)
	p.Sleep(rng.LogUniform(time.Second, time.Minute))
	p.Inject("kill", p.LeadingHost(), time.Second)
	p.await("a job to get its guaranteed room", noDrivers)
}

func (p *program) nothingIsLeft(v *fsm.View) error {
	processes := p.ledger.processes()
	for _, f := range p.mesos.Frameworks() {
		// If an application stops before its subscription is committed, its empty framework is left to the failover timeout.
		used := f.Connected || slices.ContainsFunc(p.mesos.Tasks(), func(t localmesos.TaskView) bool { return t.FrameworkID == f.ID })
		if used && !f.Completed && f.ID != v.Framework().ID && !p.isOrphan(f.ID) {
			return fmt.Errorf("a framework is left: %+v", f)
		}
	}
	for _, task := range p.mesos.Tasks() {
		if task.Unacked > 0 && !p.isOrphan(task.FrameworkID) {
			return fmt.Errorf("an update is not acknowledged: %+v", task)
		}
	}
	if len(processes) > 0 {
		return fmt.Errorf("processes are left: %v", processes)
	}
	return nil
}

// checkJobs compares each job's record with what its user was told, and with its processes. Unless all work
// has ended, it leaves out the jobs that have not.
func (p *program) checkJobs(v *fsm.View, allEnded bool) {
	drivers := make(map[string][]*fsm.Driver)
	for d := range v.Finished {
		drivers[d.Name] = append(drivers[d.Name], d)
	}
	p.ledger.locked(func() {
		for name, j := range p.ledger.jobs {
			if len(drivers[name]) == 0 && !allEnded {
				continue
			}
			if problem := p.ledger.contradiction(j, drivers[name]); problem != "" && p.ledger.unbrokenSince(j.era) {
				p.Failf("%s %s: %+v", name, problem, *j)
			}
		}
	})
}

func (l *ledger) contradiction(j *job, drivers []*fsm.Driver) string {
	switch {
	case len(drivers) > 1:
		return "has several drivers"
	case len(drivers) == 0 && (j.id != "" || j.starts > 0):
		return "is lost"
	case len(drivers) == 0:
		return ""
	case j.id != "" && j.id != drivers[0].ID:
		return "has another id than its user was told"
	case j.refused:
		return "was refused, but has a driver"
	}
	d := drivers[0]
	succeeded := j.exited && j.code == 0
	var truthful bool
	switch d.State {
	case fsm.DriverFinished:
		truthful = succeeded
	case fsm.DriverKilled:
		truthful = j.takes == 0
	case fsm.DriverLost: // nobody can know what has become of it
		_, truthful = l.unreachable.Load(d.ID)
	default:
		truthful = j.exited && j.code != 0
	}
	if !truthful {
		return fmt.Sprintf("is wrongly reported as %s (%s)", d.State, d.Reason)
	}
	return ""
}
