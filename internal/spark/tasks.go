package spark

import "github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"

// This file has the messages of fine-grained mode, in which an application's driver chooses Mesos tasks itself. The
// leader sends it numbered TaskMessages with offers and updates, and the driver replies with TaskAnswers. A path that
// starts with ... is relative to /v1/apps/{id}. docs/reference/applications-api.md describes the protocol.

// TaskConnection is the body of POST .../tasks, with which the driver of an application in
// fine-grained mode connects to the leader. The response is a stream of TaskMessages, one per line. An
// empty line is a heartbeat.
type TaskConnection struct {
	// Session is the session of the driver's latest connection, if any. If it is still valid, the stream repeats the
	// messages that the driver has not acknowledged.
	Session string `json:"session,omitempty"`
	// Running lists the ids of all tasks that the driver believes to be running. If Session is no
	// longer valid, the driver gets a terminal update for each of them that is not.
	Running []int64 `json:"running,omitempty"`
}

// TaskMessage is one message from the leader to the driver. Number counts the messages of a session.
type TaskMessage struct {
	Number uint64 `json:"number,omitempty"`
	// Session is in the first message of a stream, together with Executors.
	Session string `json:"session,omitempty"`
	// Executors are the agents on which the application has an executor.
	Executors []string `json:"executors,omitempty"`
	// App is the application, when it or the members of the cluster have changed.
	App *api.AppStatus `json:"app,omitempty"`
	// Offers are agents that can run tasks. The driver has to send a TaskAnswer at once.
	Offers []TaskOffer `json:"offers,omitempty"`
	Update *TaskUpdate `json:"update,omitempty"` // a task's state has changed
	Lost   *TaskLoss   `json:"lost,omitempty"`   // an executor has ended
}

// TaskOffer is an agent that can run tasks.
type TaskOffer struct {
	Agent string `json:"agent"` // the agent's id
	Host  string `json:"host"`  // the agent's host name
	Cores int    `json:"cores"` // the cores that tasks can use there
}

// TaskUpdate is a change in a task's state.
type TaskUpdate struct {
	ID      int64  `json:"id"`    // the task's id
	State   string `json:"state"` // a value of Spark's TaskState
	Data    []byte `json:"data,omitempty"`
	Message string `json:"message,omitempty"`
}

// TaskLoss reports that the application's executor on an agent has ended.
type TaskLoss struct {
	Agent  string `json:"agent"`            // the agent's id
	Reason string `json:"reason,omitempty"` // why the executor has ended
}

// TaskAnswer is the body of POST .../tasks/answer, with which the driver acknowledges messages, and launches and kills
// tasks. It is safe to repeat.
type TaskAnswer struct {
	Session  string `json:"session"`            // from the stream's first TaskMessage
	Received uint64 `json:"received,omitempty"` // the number of the latest message that the driver has processed
	// Offers is the number of the message on whose offers Tasks are to be launched.
	Offers uint64  `json:"offers,omitempty"`
	Tasks  []Task  `json:"tasks,omitempty"`
	Kill   []int64 `json:"kill,omitempty"` // ids of tasks; repeat them until they have ended
	// Shutdown lists agents whose executor does not respond to the driver. Repeat each until its executor has ended.
	Shutdown []string `json:"shutdown,omitempty"`
	// Waiting reports whether more tasks are waiting for offers, and Revive whether agents
	// that were declined can be used now.
	Waiting bool `json:"waiting,omitempty"`
	Revive  bool `json:"revive,omitempty"`
}

// Task is a task to launch.
type Task struct {
	ID    int64   `json:"id"` // larger than that of each earlier task
	Name  string  `json:"name"`
	Agent string  `json:"agent"` // the agent's id, from a TaskOffer
	CPUs  float64 `json:"cpus"`
	Data  []byte  `json:"data"` // passed to the executor
}

// TaskReceipt is the response to a TaskAnswer.
type TaskReceipt struct {
	// Expired means that the tasks came too late for their offers. None of them was launched.
	Expired bool `json:"expired,omitempty"`
}
