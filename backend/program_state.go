package backend

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/embedded"
)

// embeddedState runs the backend's state in the log of a Program.
type embeddedState[C any] struct {
	state  *fsm.State
	onTask func(TaskEvent) C
	host   embedded.Host // zero offline and in a copy
	logger *slog.Logger
}

var _ embedded.Machine = (*embeddedState[int])(nil)

func newEmbeddedState[C any](onTask func(TaskEvent) C, logger *slog.Logger) *embeddedState[C] {
	return &embeddedState[C]{state: fsm.New(), onTask: onTask, logger: logger}
}

func (m *embeddedState[C]) Version() uint32         { return fsm.CommandVersion }
func (m *embeddedState[C]) Attach(h embedded.Host)  { m.host = h }
func (m *embeddedState[C]) Empty() embedded.Machine { return newEmbeddedState(m.onTask, m.logger) }
func (m *embeddedState[C]) Snapshot() []byte        { return snapshotOf(m.state.View()) }

func (m *embeddedState[C]) Apply(e embedded.Entry, execute func(command any) error) ([]byte, error) {
	if err := fsm.CheckCommand(e.Command); err != nil {
		return nil, err
	}
	command := fsm.StampClock(e.Command, e.TimeMs, max(e.Version, commandset.ProgramsSince))
	return m.state.ApplyObserved(e.Index, command, func(task *fsm.Executor, result []byte) error {
		event := TaskEvent{ // programs may store it, so a new field needs a new command set
			ID: int64(task.Number), Key: task.Key, State: taskState(task.State), AgentID: task.AgentID, Host: task.Host,
			Result: result, Message: task.Reason, Ports: portsOfTask(task),
			Refused: task.State == fsm.ExecutorFailed && refused(task), // before FaultsSince, a refused task is lost
		}
		err := execute(new(m.onTask(event)))
		if err != nil && m.host.Leads != nil && m.host.Leads() {
			m.logger.Warn("Program.Apply returned an error for a task", "task", event.ID, "key", event.Key, "state", event.State, "error", err)
		}
		return err
	}), nil
}

func (m *embeddedState[C]) Restore(snapshot []byte) error {
	if snapshot == nil {
		snapshot = snapshotOf(fsm.New().View())
	}
	return m.state.Restore(bytes.NewReader(snapshot))
}

// PrepareRestore refuses an archive that would abandon running tasks, or that lacks the application.
func (m *embeddedState[C]) PrepareRestore(snapshot []byte, at time.Time) ([]byte, error) {
	if snapshot == nil {
		snapshot = snapshotOf(fsm.New().View())
	}
	now := m.state.View()
	present := fsm.Present{State: now, Time: at}
	if m.host.Version != nil {
		present.CommandSet = m.host.Version()
	}
	restored, err := fsm.PrepareRestoreAt(bytes.NewReader(snapshot), present)
	if err != nil {
		return nil, err
	}
	now.Apps(func(a *fsm.App) bool {
		switch then, found := restored.App(a.ID); {
		case !found && !a.Over():
			err = fmt.Errorf("%w: the archive has no framework named %s; restore it into a new cluster, before calling Start", raftstore.ErrWrongCluster, a.ID)
		case found && then.Framework.ID != a.Framework.ID && StatusOf(now, a.ID).Live > 0:
			err = fmt.Errorf("%w: the archive has another Mesos framework, and this one still has tasks; end them first", raftstore.ErrWrongCluster)
		}
		return err == nil
	})
	return snapshotOf(restored), err
}

func (m *embeddedState[C]) Recover(now time.Time) { m.state.Recover(now) }

func snapshotOf(v *fsm.View) []byte {
	var b bytes.Buffer
	if _, err := v.WriteTo(&b); err != nil {
		panic(err) // can't fail: the records were decoded from protobuf
	}
	return b.Bytes()
}

// embeddedLog is the backend's side of the log of a Program.
type embeddedLog struct {
	*raftstore.Store
	host embedded.Host
}

var _ statusLog = embeddedLog{}

func (l embeddedLog) Propose(ctx context.Context, command []byte) ([]byte, error) {
	return l.Store.Propose(ctx, l.host.Wrap(command))
}

func (l embeddedLog) ProposeLocal(ctx context.Context, command []byte) ([]byte, error) {
	return l.Store.ProposeLocal(ctx, l.host.Wrap(command))
}

// MinVersion returns the backend's command set instead of the program's version.
func (l embeddedLog) MinVersion() uint32 { return max(l.host.Version(), commandset.ProgramsSince) }

func (l embeddedLog) Status() raftstore.Status {
	st := l.Store.Status()
	st.MinVersion = l.MinVersion()
	return st
}

// portsOfTask returns the ports that the log has for a task.
func portsOfTask(e *fsm.Executor) (ports []int) {
	if e.Ports == "" {
		return nil
	}
	for item := range strings.SplitSeq(e.Ports, ",") {
		if port, err := strconv.Atoi(item); err == nil {
			ports = append(ports, port)
		}
	}
	return ports
}
