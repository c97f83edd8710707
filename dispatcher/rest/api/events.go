package api

import "time"

// This file has the messages of GET /v1/events, the stream of changes to the replicated state.

// The values of Event.Type.
const (
	EventDriver    = "driver"
	EventFramework = "framework"
	EventPolicy    = "policy"
	EventNode      = "node"
	EventApp       = "app"      // an application in client mode
	EventExecutor  = "executor" // one of its executors
	EventCluster   = "cluster"  // any other event of the Journal
	EventSchedule  = "schedule" // a schedule was changed or became due
	// EventReset means that changes were missed: read the lists again. The stream
	// continues after the change in this event.
	EventReset = "reset"
)

// Event is a change of the replicated state, as sent by GET /v1/events.
type Event struct {
	Type   string    `json:"type"`            // EventDriver and so on
	Change uint64    `json:"change"`          // the number of the change, which is the same on every node
	Index  uint64    `json:"index,omitempty"` // the log index of the change
	At     time.Time `json:"at,omitzero"`     // the timestamp of that log entry
	// ID identifies what has changed, depending on Type:
	//
	//   - EventDriver, EventFramework, EventNode: the id of the driver, the framework or the node.
	//   - EventApp, EventExecutor: the id of the application.
	//   - EventSchedule: the name of the schedule.
	//   - EventPolicy: "queue NAME" or "user NAME" if a quota has changed, and otherwise empty.
	//   - EventCluster: the id of the node concerned, if any.
	//   - EventReset: empty.
	ID string `json:"id,omitempty"`
	// Event says what has happened, such as "launch" for a driver, "set" for the policy, or "remove" for a node. For
	// EventCluster, it is the same as ClusterEvent.Event, or "changes hidden" if the past changes that were requested end
	// with some in private queues.
	Event string `json:"event,omitempty"`
	From  string `json:"from,omitempty"` // the state before the change
	To    string `json:"to,omitempty"`   // the state after the change
	// TaskID is the task of the driver or the executor concerned, if any. In an EventApp about the start or the end of
	// an executor of fine-grained mode, it is the id of the agent instead, which identifies such an executor.
	TaskID string   `json:"taskId,omitempty"`
	Reason string   `json:"reason,omitempty"` // why it has happened, if known; secrets are redacted
	Driver *Summary `json:"driver,omitempty"` // after the change; only for EventDriver
}
