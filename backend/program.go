package backend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/statemachine"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// The limits of a Program's tasks, in bytes.
const (
	MaxTaskKey    = 1 << 10
	MaxTaskResult = 64 << 10
)

// Program is the logic of a Framework. S, C and R are the types of its state, commands and results, as in
// raftstore.Replicate.
//
// Schedule, HasTasks and Kill are only called on the leader. They follow the rules of raftstore.Replicated.Read: they
// must not change or keep the state, wait for anything, or call the Framework.
type Program[S, C, R any] struct {
	// Apply executes a command on every node; see raftstore.Replicate. Required.
	Apply func(*S, C) (R, error)
	// OnTask wraps the launch or the end of a task in a command for Apply, which gets each of them exactly once.
	// If Apply returns an error for the launch of a task from Schedule, the task is not launched and has no end. Other errors
	// are only logged. Like Apply, OnTask must be deterministic. Required.
	OnTask func(TaskEvent) C

	// Schedule chooses tasks for the offered agents. Each needs an ExecutorID, and a Key that no live task has. Its
	// ID is assigned later. A task that is not launched leaves no trace in the state, so the next call can choose it
	// again. Without Schedule, the framework is coarse-grained, and its tasks are its executors.
	Schedule func(state *S, offers []WorkerOffer) []TaskDescription
	// HasTasks reports whether Schedule has anything to launch. While it hasn't, Mesos sends no offers. Required with
	// Schedule.
	HasTasks func(*S) bool
	// Kill returns the IDs of the tasks that must stop. It is called after the state has changed. Optional.
	Kill func(*S) []int64

	// ReportRunning adds an event with the state TaskRunning, between the launch and the end of each task that runs.
	// A release that changes it needs a higher raftstore.Config.Version; it takes effect once all members have that.
	ReportRunning bool
}

// TaskEvent is a step in the life of a task.
type TaskEvent struct {
	ID  int64
	Key string // from the TaskDescription; empty for a coarse-grained executor
	// State is mesosutil.TaskLaunching, TaskRunning (see Program.ReportRunning), or one of these ends:
	//   - TaskFinished.
	//   - TaskFailed, through its own fault or that of its worker, or because it was Refused.
	//   - TaskLost, through the fault of its agent, the master or the network. It may succeed if it is repeated.
	//   - TaskKilled, by the program or by an operator of Mesos.
	State   mesosutil.SparkTaskState
	AgentID string
	Host    string
	// Result is the data of the task's final status. A task with more than MaxTaskResult bytes fails.
	Result  []byte `json:",omitempty"`
	Message string `json:",omitempty"` // why it ended
	// Refused reports that Mesos did not accept the launch, for example because of an ACL. Repeating it only helps
	// if the ACL is that of one agent.
	Refused bool `json:",omitempty"`
	// Ports are those that the task has been given, in ascending order.
	Ports []int `json:",omitempty"`
}

// MachineFor returns the empty state machine of a Framework, for raftstore.ExportSnapshot and raftstore.RecoverPeers.
// Pass it the same node as Replicate; see raftstore.MachineFor.
func (p Program[S, C, R]) MachineFor(node raftstore.Config) raftstore.Machine {
	statemachine.Embed(&node, newEmbeddedState(p.OnTask, slog.Default()))
	return raftstore.MachineFor(node, p.Apply)
}

// check returns an error if a required function is missing.
func (p Program[S, C, R]) check() error {
	switch {
	case p.Apply == nil || p.OnTask == nil:
		return errors.New("backend: Program.Apply and Program.OnTask are required")
	case (p.Schedule == nil) != (p.HasTasks == nil):
		return errors.New("backend: set both Program.Schedule and Program.HasTasks, or neither for a coarse-grained framework")
	}
	return nil
}

// Framework is one node of a Mesos framework whose own state shares a log with its backend. It has Do, Read, Wait and
// everything else of a raftstore.Replicated.
type Framework[S, C, R any] struct {
	*raftstore.Replicated[S, C, R]
	// Fine is the backend if the Program has a Schedule function, and Coarse otherwise. The other one is nil.
	// Start and close it through the Framework.
	Fine   *Fine
	Coarse *Coarse

	// app is the part that Fine and Coarse share, of whichever is set.
	app    *application
	log    embeddedLog
	cancel context.CancelFunc // ends the goroutines in work
	work   sync.WaitGroup     // the goroutines of whileLeader
}

// Replicate opens a node of a framework, as raftstore.Replicate does. Nothing is sent to Mesos before Start.
//
// node.Version is the version of the program alone: the nodes agree on the backend's command set by themselves.
// cfg needs a Master, a Context and a Worker. Leave its State, Log, Feed and LogTime unset. Its Scheduler is optional, and only hears of
// errors and lost executors. Its Logger and Registerer default to those of the node.
func Replicate[S, C, R any](ctx context.Context, node raftstore.Config, cfg Config, p Program[S, C, R]) (*Framework[S, C, R], error) {
	if err := cmp.Or(p.check(), checkShared(node, cfg)); err != nil {
		return nil, err
	}
	cfg.Logger = cmp.Or(cfg.Logger, node.Logger, slog.Default())
	if cfg.Registerer == nil {
		cfg.Registerer = node.Registerer
	}
	m := newEmbeddedState(p.OnTask, cfg.Logger)
	statemachine.Embed(&node, m)
	r, err := raftstore.Replicate(ctx, node, p.Apply)
	if err != nil {
		return nil, err
	}
	openCtx, cancel := context.WithCancel(context.Background())
	f := &Framework[S, C, R]{Replicated: r, log: embeddedLog{r.Store, m.host}, cancel: cancel}
	cfg.State, cfg.Log, cfg.LogTime = m.state, f.log, r.Now
	if err := f.newBackend(openCtx, cfg, p, node.Version); err != nil {
		cancel()
		if invalidErr, ok := errors.AsType[*InvalidError](err); ok && invalidErr.Key == sparkconf.ExecutorHome.Name {
			err = fmt.Errorf(
				"backend: set Config.Worker to the executable that runs on the agents; Spark's executor cannot be used: %w", err)
		}
		return nil, errors.Join(err, r.Close(ctx))
	}
	if p.Kill != nil {
		f.whileLeader(openCtx, func(ctx context.Context) { f.killUnwanted(ctx, p.Kill) })
	}
	return f, nil
}

// checkShared returns an error if the configurations don't allow the program and the backend to share one log.
func checkShared(node raftstore.Config, cfg Config) error {
	switch {
	case cfg.State != nil || cfg.Log != nil || cfg.Feed != nil || cfg.LogTime != nil:
		return errors.New("backend: Replicate opens the log itself; leave Config.State, Log, Feed and LogTime unset")
	case node.MaxCommandBytes != 0 && node.MaxCommandBytes < 2*framework.MaxBatchBytes:
		return fmt.Errorf("backend: MaxCommandBytes must be at least %d, for the backend's commands", 2*framework.MaxBatchBytes)
	}
	return nil
}

// newBackend creates the backend in the mode that the Program calls for. openCtx ends when the framework is closed, and
// version is this node's raftstore.Config.Version.
func (f *Framework[S, C, R]) newBackend(openCtx context.Context, cfg Config, p Program[S, C, R], version uint32) (err error) {
	// Read the members' version first: if this node is the last to be upgraded, the new version is about to be
	// committed.
	minVersion := f.MinVersion()
	if f.Status().Cluster == "" { // the node's disk is empty
		minVersion = version
	}
	info := programInfo{version: version, minVersion: f.MinVersion, reportRunning: p.ReportRunning}
	if p.Schedule == nil {
		if f.Coarse, err = New(cfg); err == nil {
			f.app = &f.Coarse.application
			f.app.program = info
		}
		return err
	}
	s := &programScheduler[S]{
		TaskScheduler: cfg.Scheduler, schedule: p.Schedule, hasTasks: p.HasTasks,
		waitForState: f.Wait, openCtx: openCtx, idle: make(chan struct{}, 1),
	}
	if s.TaskScheduler == nil {
		s.TaskScheduler = noScheduler{}
	}
	cfg.Scheduler = s
	if f.Fine, err = newFine(cfg, MaxTaskResult); err == nil {
		f.app, s.fine = &f.Fine.application, f.Fine
		info.minVersionAtOpen = max(minVersion, 1)
		f.app.program = info
		f.app.settings.allowFractionalOffers()
		f.whileLeader(openCtx, s.reviveWhenBusy)
		f.whileLeader(openCtx, f.commitFirstRelease)
	}
	return err
}

// whileLeader starts a goroutine that calls lead each time this node becomes the leader, until openCtx ends. The
// context that lead gets ends with the leadership.
func (f *Framework[S, C, R]) whileLeader(openCtx context.Context, lead func(context.Context)) {
	f.work.Go(func() {
		_ = f.RunWhileLeader(openCtx, func(ctx context.Context, _ uint64) error { lead(ctx); return nil }) // only fails when the node stops
	})
}

// commitFirstRelease commits the options, which include the program's first version, as soon as the members allow it.
// The policy would only do so once it has subscribed to Mesos. If this node restarted before that, it would no longer
// know which version it was upgraded from.
func (f *Framework[S, C, R]) commitFirstRelease(ctx context.Context) {
	_, term, _ := f.Leader()
	w := &framework.Writer{Log: f.log, Term: term, Clock: f.app.cfg.Clock}
	for retry.Sleep(ctx, 100*time.Millisecond) {
		if a, found := f.app.current(); found && (a.Stopped || a.Options.GetFirstRelease() != 0) {
			return
		}
		_ = f.app.commitOptions(ctx, w) // the loop retries
	}
}

// killUnwanted commits a kill for each live task that Program.Kill lists, until ctx ends. It runs on the leader. A task
// whose kill is committed is no longer framework.TaskLive, so it is not killed twice even if the program keeps listing
// it.
func (f *Framework[S, C, R]) killUnwanted(ctx context.Context, listUnwanted func(*S) []int64) {
	var live []string
	// collectLive sets live to the unwanted tasks that still need a kill, and reports whether there are any.
	collectLive := func(state *S) bool {
		live = nil
		tasks := record{state: f.app.cfg.State, appID: f.app.cfg.AppID}
		for _, id := range listUnwanted(state) {
			if t := tasks.Task(strconv.FormatInt(id, 10)); t.State == framework.TaskLive {
				live = append(live, t.ID)
			}
		}
		return len(live) > 0
	}
	for ctx.Err() == nil {
		if f.Wait(ctx, collectLive) != nil { // a node whose state differs may recover while it still leads
			retry.Sleep(ctx, 100*time.Millisecond)
			continue
		}
		_, term, _ := f.Leader()
		w := framework.Writer{Log: f.log, Term: term, Clock: f.app.cfg.Clock}
		if w.Do(ctx, fsmpb.NumberKillExecutors, f.app.killCommand(live[:min(len(live), tasksPerEntry)])) != nil {
			retry.Sleep(ctx, 100*time.Millisecond)
		}
	}
}

// Start starts the backend, and returns once the framework is registered with Mesos. Call it on every node. The very
// first Start waits for all members. ctx limits only the wait.
//
// Errors: those of Fine.Start or Coarse.Start.
func (f *Framework[S, C, R]) Start(ctx context.Context) error {
	// Catch up with the log, so that checkName sees a current state. A node whose state differs from the others' must keep
	// running, so that it can be compared again.
	if err := f.Read(ctx, func(*S) {}); err != nil && !errors.Is(err, raftstore.ErrStateDiffers) {
		return err
	}
	// The backend has no command set until all members are known to run it, and may have an old one under a leader of 0.9.0.
	for f.log.host.Version() < commandset.Oldest {
		if !retry.Sleep(ctx, 10*time.Millisecond) {
			return fmt.Errorf("%w: a new framework needs all members to be up, and to use backend.Replicate: %w", ErrOldMember, ctx.Err())
		}
	}
	if err := f.checkName(); err != nil {
		return err
	}
	if f.Fine != nil {
		return f.Fine.Start(ctx)
	}
	return f.Coarse.Start(ctx)
}

// checkName returns an error if the log has another application that has not ended. Nobody would end that one's tasks.
func (f *Framework[S, C, R]) checkName() error {
	for a := range f.app.cfg.State.View().Apps {
		if a.ID != f.app.cfg.AppID && !a.Over() {
			return fmt.Errorf("backend: this log belongs to the framework %q, not %q; set Config.AppID to the former", a.ID, f.app.cfg.AppID)
		}
	}
	return nil
}

// Close stops this node, and hands leadership over. The tasks keep running. To end them for good, first call the
// backend's Stop.
func (f *Framework[S, C, R]) Close(ctx context.Context) error {
	defer f.closeBackend()
	return f.Replicated.Close(ctx)
}

// Crash stops this node as if its process had died. It is for tests.
func (f *Framework[S, C, R]) Crash() {
	f.Replicated.Crash()
	f.closeBackend()
}

// closeBackend stops the backend and the framework's own goroutines, and waits for them.
func (f *Framework[S, C, R]) closeBackend() {
	f.cancel()
	f.app.Close()
	f.work.Wait()
}
