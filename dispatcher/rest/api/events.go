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
	Type   string    `json:"type"`
	Change uint64    `json:"change"`          // the number of the change, which is the same on every node
	Index  uint64    `json:"index,omitempty"` // the log index of the change
	At     time.Time `json:"at,omitzero"`
	ID     string    `json:"id,omitempty"` // ID of the driver, the node or the framework
	Event  string    `json:"event,omitempty"`
	From   string    `json:"from,omitempty"` // the state before the change
	To     string    `json:"to,omitempty"`   // the state after the change
	TaskID string    `json:"taskId,omitempty"`
	Reason string    `json:"reason,omitempty"`
	Driver *Summary  `json:"driver,omitempty"` // after the change
}
