package simulation

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
)

// job is a driver as its user and its processes see it.
type job struct {
	name       string
	takes      time.Duration // 0: it runs until it is killed
	code       int
	supervised bool
	padding    string // makes its submission larger
	era        int64  // in which it was submitted

	// ledger.mu guards the rest.
	id      string // once it is acknowledged
	refused bool
	killed  bool // its user has asked for that
	starts  int
	exited  bool // by itself
}

// ledger knows what the clients were told and what has really run. It checks each event as it happens.
type ledger struct {
	*sim.World
	// era is odd during a restore or a recovery, which may lose or repeat the work of earlier eras.
	era         atomic.Int64
	scheduled   atomic.Int64                   // how many runs have started
	updates     sync.Map                       // the mesos.TaskState of each update, by its UUID
	unreachable sync.Map                       // the drivers that Mesos has reported as such
	withheld    atomic.Pointer[api.ResumePlan] // what must not happen until the operator resumes the cluster
	mu          sync.Mutex
	jobs        map[string]*job
	period      string                         // the scheduled time of the latest run of periodsName
	states      []*fsm.State                   // of all processes so far; whatever one of them has applied is committed
	earlier     []*fsm.View                    // what those had in earlier eras
	started     map[string]int64               // the era in which each task or scheduled time last started
	alive       map[*localmesos.Process]string // the job or application of each
}

func newLedger(w *sim.World) *ledger {
	return &ledger{World: w, jobs: make(map[string]*job), started: make(map[string]int64), alive: make(map[*localmesos.Process]string)}
}

func (l *ledger) locked(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f()
}

func (l *ledger) nextEra() {
	l.era.Add(1)
	l.keepStates()
}

// keepStates remembers the states while a restore may replace them.
func (l *ledger) keepStates() {
	if l.unbrokenSince(l.era.Load()) {
		return
	}
	l.locked(func() {
		for _, s := range l.states {
			l.earlier = append(l.earlier, s.View())
		}
	})
}

// unbrokenSince reports whether the cluster has surely not gone back in time since an era began.
func (l *ledger) unbrokenSince(era int64) bool { return era%2 == 0 && era == l.era.Load() }

func (l *ledger) watch(s *fsm.State) { l.locked(func() { l.states = append(l.states, s) }) }

func (l *ledger) add(j *job) *job {
	l.locked(func() {
		j.name, j.era = fmt.Sprint("j", len(l.jobs)), l.era.Load()
		l.jobs[j.name] = j
	})
	return j
}

// acknowledged returns the ids that users have got in this era.
func (l *ledger) acknowledged() (ids []string) {
	l.locked(func() {
		for _, j := range l.jobs {
			if j.id != "" && l.unbrokenSince(j.era) {
				ids = append(ids, j.id)
			}
		}
	})
	return ids
}

// once fails the simulation if something has started before, in this era.
func (l *ledger) once(what string) {
	l.locked(func() {
		if era, started := l.started[what]; started && l.unbrokenSince(era) {
			l.Failf("%s has started twice", what)
		}
		l.started[what] = l.era.Load()
	})
}

// live keeps a process alive for some time, or with 0 for ever. It returns false if the process is killed.
func (l *ledger) live(p *localmesos.Process, owner string, d time.Duration) bool {
	task := p.Getenv("MESOS_TASK_ID")
	l.Debugf("task %s of %s starts on %s", task, owner, p.Getenv("MESOS_AGENT_ID"))
	defer l.Debugf("task %s of %s ends", task, owner)
	l.once("task " + task + " of " + owner)
	l.locked(func() { l.alive[p] = owner })
	defer l.locked(func() { delete(l.alive, p) })
	return retry.Sleep(p.Ctx, cmp.Or(d, 1000*time.Hour))
}

func (l *ledger) runJob(p *localmesos.Process, args []string) int {
	var j *job
	l.locked(func() {
		j = l.jobs[args[0]]
		j.starts++
	})
	if !j.supervised {
		l.once("the unsupervised job " + j.name)
	}
	if l.live(p, j.name, j.takes) {
		l.locked(func() { j.exited = true })
	}
	return j.code
}

// alone fails the simulation if owner, which has asked to run once at a time, has a process already.
func (l *ledger) alone(owner string) {
	if l.era.Load() == 0 && l.processes()[owner] > 0 {
		l.Failf("%s runs twice at once", owner)
	}
}

func (l *ledger) runTry(p *localmesos.Process, args []string) int {
	l.alone(args[0])
	l.live(p, args[0], time.Second)
	if args[1] == "fails" {
		return 1
	}
	return 0
}

func (l *ledger) runScheduled(p *localmesos.Process, _ []string) int {
	l.once("the run for " + p.Getenv("HA_DISPATCHER_SCHEDULED_TIME"))
	l.scheduled.Add(1)
	l.live(p, scheduleName, time.Second)
	return 0
}

// runPeriod checks that each run of periodsName begins where the one before it has ended.
func (l *ledger) runPeriod(p *localmesos.Process, _ []string) int {
	l.alone(periodsName)
	l.locked(func() {
		from, to := p.Getenv("HA_DISPATCHER_PREVIOUS_SCHEDULED_TIME"), p.Getenv("HA_DISPATCHER_SCHEDULED_TIME")
		if l.era.Load() == 0 && l.period != "" && l.period != from {
			l.Failf("the period from %s to %s follows one that ended at %s", from, to, l.period)
		}
		l.period = to
	})
	l.live(p, periodsName, 3*time.Second)
	return 0
}

func (l *ledger) runExecutor(p *localmesos.Process, args []string) int {
	l.live(p, args[0], 0)
	return 0
}

// processes counts the live processes of each job and application.
func (l *ledger) processes() map[string]int {
	counts := make(map[string]int)
	l.locked(func() {
		for _, owner := range l.alive {
			counts[owner]++
		}
	})
	return counts
}

// progress is how far a task has got, according to a state.
type progress int

const (
	unknown progress = iota
	launched
	started
	over
)

// checkCall makes sure that nothing reaches Mesos before it is committed.
func (l *ledger) checkCall(call *scheduler.Call) {
	l.checkWithheld(call)
	framework := call.GetFrameworkID().GetValue()
	for _, op := range call.GetAccept().GetOperations() {
		for _, task := range op.GetLaunch().GetTaskInfos() {
			if l.committed(framework, task.TaskID.Value) == unknown && !l.forgotten(framework, task.TaskID.Value) {
				l.Failf("task %s was launched before its intent was committed", task.TaskID.Value)
			}
		}
	}
	if ack := call.Acknowledge; ack != nil && !l.forgotten(framework, ack.TaskID.Value) {
		state, _ := l.updates.Load(string(ack.UUID))
		need := over
		if fsm.TaskState(state.(mesos.TaskState)).Alive() {
			need = started
		}
		if l.committed(framework, ack.TaskID.Value) < need {
			l.Failf("%s of task %s was acknowledged before it was committed", state, ack.TaskID.Value)
		}
	}
}

// forgotten reports whether a restore or a recovery may have lost a task. Its updates are then acknowledged without a record.
func (l *ledger) forgotten(framework, task string) (lost bool) {
	knows := func(v *fsm.View) bool { return progressIn(v, framework, task) != unknown }
	l.locked(func() { lost = slices.ContainsFunc(l.earlier, knows) })
	return lost
}

func (l *ledger) committed(framework, task string) (furthest progress) {
	l.locked(func() {
		for _, s := range l.states {
			furthest = max(furthest, progressIn(s.View(), framework, task))
		}
	})
	return furthest
}

func progressIn(v *fsm.View, framework, task string) progress {
	of := func(startedMs int64, ended bool) progress {
		switch {
		case ended:
			return over
		case startedMs != 0:
			return started
		}
		return launched
	}
	if d, found := v.Driver(fsm.DriverOfTask(task)); found {
		for _, a := range d.Attempts {
			if a.TaskID == task {
				return of(a.StartedMs, !d.State.Active() || a != d.Current())
			}
		}
	}
	if _, found := v.Outcome(fsm.DriverOfTask(task)); found {
		return over
	}
	for app := range v.Apps {
		if e, found := v.Executor(app.ID, task); found && e.FrameworkID == framework {
			return of(e.StartedMs, e.EndedMs != 0)
		}
	}
	return unknown
}
