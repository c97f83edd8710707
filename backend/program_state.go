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
	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/statemachine"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// A Program and its backend share one log. The backend's state is embedded in the program's state machine, and each
// launch or end of a task reaches Program.Apply within the same entry that records it for the backend. The two states
// therefore cannot disagree, and the program gets each event exactly once, whichever node leads.

// embeddedState is the backend's state machine inside the log of a Program. C is the type of the program's commands.
// statemachine.Embedded describes the methods.
type embeddedState[C any] struct {
	state  *fsm.State
	onTask func(TaskEvent) C // Program.OnTask
	host   statemachine.Host // zero unless Attach was called, which does not happen offline or for a copy
	logger *slog.Logger
}

var _ statemachine.Embedded = (*embeddedState[int])(nil)

func newEmbeddedState[C any](onTask func(TaskEvent) C, logger *slog.Logger) *embeddedState[C] {
	return &embeddedState[C]{state: fsm.New(), onTask: onTask, logger: logger}
}

func (m *embeddedState[C]) Version() uint32              { return fsm.CommandVersion }
func (m *embeddedState[C]) Attach(h statemachine.Host)   { m.host = h }
func (m *embeddedState[C]) Empty() statemachine.Embedded { return newEmbeddedState(m.onTask, m.logger) }
func (m *embeddedState[C]) Snapshot() []byte             { return snapshotOf(m.state.View()) }

// OldestVersion makes a leader stamp no entry with an older set, even while a member is absent.
func (m *embeddedState[C]) OldestVersion() uint32 { return commandset.Oldest }

// Apply applies a command of the backend, and calls execute with the program's command for each TaskEvent that it
// causes. An error from execute for the launch of a fine-grained task rejects that launch.
func (m *embeddedState[C]) Apply(e statemachine.Entry, execute func(command any) error) ([]byte, error) {
	if err := fsm.CheckCommand(e.Command); err != nil {
		return nil, err
	}
	// Stamp the command with the entry's log time and command set, so that every node applies it alike.
	command := fsm.StampClock(e.Command, e.TimeMs, max(e.Version, commandset.ProgramsSince))
	return m.state.ApplyObserved(e.Index, command, func(task *fsm.Executor, result []byte) error {
		// Programs may store the event in their state, so a new field needs a new command set.
		event := TaskEvent{
			ID: int64(task.Number), Key: task.Key, State: taskState(task.State), AgentID: task.AgentID, Host: task.Host,
			Result: result, Message: task.Reason, Ports: portsOfTask(task),
			Refused: task.State == fsm.ExecutorFailed && wasRefused(task), // before FaultsSince, a refused task is lost
		}
		err := execute(new(m.onTask(event)))
		// Every node gets the same error, but only the leader logs it.
		if err != nil && m.host.Leads != nil && m.host.Leads() {
			m.logger.Warn("Program.Apply returned an error for a task",
				"task", event.ID, "key", event.Key, "state", event.State, "error", err)
		}
		return err
	}), nil
}

// Restore replaces the state. A nil snapshot is the empty state.
func (m *embeddedState[C]) Restore(snapshot []byte) error {
	if snapshot == nil {
		snapshot = snapshotOf(fsm.New().View())
	}
	return m.state.Restore(bytes.NewReader(snapshot))
}

// PrepareRestore turns the snapshot in an archive into the one to restore. It rejects an archive that lacks the
// application, or that has another framework ID while tasks are running, because those tasks would be abandoned.
func (m *embeddedState[C]) PrepareRestore(snapshot []byte, at time.Time) ([]byte, error) {
	if snapshot == nil {
		snapshot = snapshotOf(fsm.New().View())
	}
	current := m.state.View()
	present := fsm.Present{State: current, Time: at}
	if m.host.Version != nil {
		present.CommandSet = m.host.Version()
	}
	restored, err := fsm.PrepareRestoreAt(bytes.NewReader(snapshot), present)
	if err != nil {
		return nil, err
	}
	for a := range current.Apps {
		switch archived, found := restored.App(a.ID); {
		case !found && !a.Over():
			return nil, fmt.Errorf("%w: the archive has no framework named %s; restore it into a new cluster, before calling Start",
				raftstore.ErrWrongCluster, a.ID)
		case found && archived.Framework.ID != a.Framework.ID && StatusOf(current, a.ID).Live > 0:
			return nil, fmt.Errorf("%w: the archive has another Mesos framework, and this one still has tasks; end them first",
				raftstore.ErrWrongCluster)
		}
	}
	return snapshotOf(restored), nil
}

// Recover prepares the state for a new cluster, after the loss of the majority.
func (m *embeddedState[C]) Recover(now time.Time) { m.state.Recover(now) }

// snapshotOf encodes a view of the backend's state. It leaves out the dispatcher's pause, which holds nothing back here. A member on
// release 0.9.0 would drop that, and then seem to differ.
func snapshotOf(v *fsm.View) []byte {
	var b bytes.Buffer
	if _, err := v.WithoutPause().WriteTo(&b); err != nil {
		panic(err) // can't fail: the records were decoded from protobuf
	}
	return b.Bytes()
}

// embeddedLog is the Log that the backend of a Program uses. It marks the backend's commands, so that they reach
// embeddedState instead of Program.Apply, and reports the backend's command set in place of the program's version.
type embeddedLog struct {
	*raftstore.Store
	host statemachine.Host
}

var _ statusLog = embeddedLog{}

// Propose commits a command of the backend from any node.
func (l embeddedLog) Propose(ctx context.Context, command []byte) ([]byte, error) {
	return l.Store.Propose(ctx, l.host.Wrap(command))
}

// ProposeLocal is like Propose, but does not forward the command to another leader.
func (l embeddedLog) ProposeLocal(ctx context.Context, command []byte) ([]byte, error) {
	return l.Store.ProposeLocal(ctx, l.host.Wrap(command))
}

// MinVersion returns the backend's command set instead of the program's version.
func (l embeddedLog) MinVersion() uint32 { return max(l.host.Version(), commandset.Oldest) }

// Status returns the store's status, with MinVersion replaced by the backend's command set.
func (l embeddedLog) Status() raftstore.Status {
	st := l.Store.Status()
	st.MinVersion = l.MinVersion()
	return st
}

// portsOfTask parses the comma-separated ports that the state has for a task.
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
