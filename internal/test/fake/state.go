package fake

import (
	"encoding/binary"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// This file builds a replicated state from commands, without a log, for tests of the code that reads it.

// StateNode is a state to which commands are applied.
type StateNode struct {
	State *fsm.State
	index uint64 // the log index of the latest command
}

// NewState returns a node whose framework is subscribed.
func NewState() *StateNode {
	n := &StateNode{State: fsm.New()}
	n.Apply(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: "fw"})
	n.Apply(fsmpb.NumberSetPolicy, &fsm.Policy{MaxDrivers: 1000, RetainedDrivers: 1000, RetryWaitMaxS: 60, DedupWindow: 10})
	return n
}

// Apply applies a command one second after the last. It panics if the command is refused.
func (n *StateNode) Apply(number fsmpb.Number, body proto.Message) *fsmpb.Result {
	n.index++
	stamp := fsm.Stamp{TimeMs: 1_700_000_000_000 + int64(n.index)*1000}
	binary.BigEndian.PutUint64(stamp.RequestID[:], n.index)
	entry := fsm.StampClock(assert.Must(fsm.Encode(number, stamp, body)), stamp.TimeMs, fsm.CommandVersion)
	r := assert.Must(fsmpb.DecodeResult(n.State.Apply(n.index, entry)))
	if err := fsm.ResultError(r); err != nil {
		panic(err)
	}
	return r
}

// Launch launches a driver, and then records a status update with the given task state. A state of 0 means no update.
func (n *StateNode) Launch(id string, state fsm.TaskState) {
	n.Apply(fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{{DriverId: id, TaskId: id, AgentId: "a"}}})
	if state != 0 {
		n.Apply(fsmpb.NumberRecordStatuses, &fsmpb.RecordStatuses{Statuses: []*fsm.Status{{TaskId: id, State: int32(state)}}})
	}
}

// SubmitInState submits a driver, applies the commands that bring it to the given state, and returns its ID. For a state that has
// no case below, the driver stays queued.
func (n *StateNode) SubmitInState(state fsm.DriverState) string {
	id := n.Apply(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{
		IdPrefix: "d-", Name: string(state), Supervise: state == fsm.DriverRetrying,
	}).DriverId
	kill := func() { n.Apply(fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: id}) }
	switch state {
	case fsm.DriverLaunching:
		n.Launch(id, 0)
	case fsm.DriverRunning:
		n.Launch(id, fsmpb.TaskRunning)
	case fsm.DriverKilling:
		n.Launch(id, fsmpb.TaskRunning)
		kill()
	case fsm.DriverRetrying:
		n.Launch(id, fsmpb.TaskFailed)
	case fsm.DriverFinished:
		n.Launch(id, fsmpb.TaskFinished)
	case fsm.DriverKilled:
		kill()
	}
	return id
}

// SetQuota sets a quota.
func (n *StateNode) SetQuota(q *fsm.Quota) { n.Apply(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: q}) }

// Queue submits count drivers that need one core and 1 GiB each, and returns their IDs.
func (n *StateNode) Queue(count int, queue, user string) (ids []string) {
	for range count {
		submission := &fsmpb.SubmitDriver{IdPrefix: "d-", Queue: queue, User: user, Cores: 1, MemMib: 1024}
		ids = append(ids, n.Apply(fsmpb.NumberSubmitDriver, submission).DriverId)
	}
	return ids
}
