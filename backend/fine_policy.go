package backend

import (
	"context"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// finePolicy runs the tasks of a task scheduler.
type finePolicy struct {
	fine    *Fine
	session *framework.Session
	losses  map[string]*loss // by agent
	orphans []string         // agents whose executor has ended in the log, but perhaps not in Mesos
	adopted bool
	checked map[executorKey]bool // see describe
	release uint32               // see application.workerRelease

	batchCores int // the most that the scheduler is shown of an agent; 0: all

	// These matter under a limit.
	spareSince time.Time         // since when it has had room for another executor
	unused     map[string]uint64 // agents for which the scheduler had no task, with the value of choices then
	choices    uint64
}

func newFinePolicy(f *Fine, s *framework.Session) *finePolicy {
	return &finePolicy{fine: f, session: s, losses: make(map[string]*loss), unused: make(map[string]uint64), checked: make(map[executorKey]bool)}
}

// Close withdraws the demand.
func (f *finePolicy) Close() { f.fine.wantNothing() }

// Subscribed lets the task scheduler adopt what there is. By now every intent is in the
// state whose ACCEPT can have reached Mesos: that of an older leader is refused since
// this one subscribed, and it came after its intent.
func (f *finePolicy) Subscribed(context.Context) error {
	f.adopted = true
	v := f.fine.cfg.State.View()
	if a, found := v.App(f.fine.cfg.AppID); found {
		f.fine.reporter.adopt(v, a)
		f.catchUp()
	}
	return nil
}

// Rescan tells of the ends that were missed.
func (f *finePolicy) Rescan() {
	f.session.Revive()
	if f.adopted {
		f.catchUp()
	}
}

// catchUp reports the ends of executors and tasks that this session has not seen.
func (f *finePolicy) catchUp() {
	for _, agent := range f.fine.reporter.agents() {
		f.executorEnded(agent, "its end was missed")
	}
	f.fine.reporter.checkAll(f.session)
}

// executorEnded reports the end of the executor on an agent, if it has ended, and frees the agent for another.
func (f *finePolicy) executorEnded(agent, reason string) {
	if f.fine.reporter.reportExecutorLost(agent, reason) {
		f.orphans = append(f.orphans, agent)
		f.session.Revive()
	}
}

// StatusCommitted handles a status that is committed but not acknowledged yet.
func (f *finePolicy) StatusCommitted(st *mesos.TaskStatus, res *fsmpb.StatusResult) {
	id, valid := taskNumber(st.TaskID.Value)
	code := fsm.Code(res.Code)
	if !valid || code == fsm.CodeUnknownTask || code.Refused() {
		f.fine.cfg.Logger.Warn("received a status update for a task that is unknown to this "+
			"application", "task", fsm.Clip(st.TaskID.Value, messageLimit))
		return
	}
	f.noteLoss(st, code)
	f.fine.reporter.reportStatus(f.session, id, st)
	if mesosutil.SparkState(st.GetState()).Finished() {
		f.session.ResourcesFreed()
	}
}

// Changed tells the task scheduler of ends that no status of this session brings.
func (f *finePolicy) Changed(_ context.Context, c *fsm.Change) error {
	if !f.fine.own(c) {
		return nil
	}
	if c.Event == fsm.EventExecutorEnded && c.App != nil {
		f.executorEnded(c.TaskID, c.Reason)
	}
	if e := c.Executor; e != nil && e.State.Terminal() {
		f.fine.reporter.check(f.session, int64(e.Number))
		if (e.Dropped || refused(e)) && e.Number == e.First && !f.liveOn(e.AgentID, every) {
			f.lose(e.AgentID, "its first task never reached it", 0)
		}
	}
	return nil
}
