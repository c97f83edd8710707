package api

import "time"

// Queue is a queue with its drivers that have not ended.
type Queue struct {
	Name         string     `json:"name"`
	Priority     float64    `json:"priority"`               // the highest is launched first
	Waiting      int        `json:"waiting"`                // for an agent with room, or held back by a quota
	Retrying     int        `json:"retrying"`               // after a pause
	Launched     int        `json:"launched"`               // launched and not yet ended
	WaitingSince *time.Time `json:"waitingSince,omitempty"` // of the first in the queue
	Limits       string     `json:"limits,omitempty"`       // what its quota allows, in words
	Undeclared   bool       `json:"undeclared,omitempty"`   // the node accepts no drivers for it
	Usage        *Usage     `json:"usage,omitempty"`        // nil if the node is older than 0.4.0
	// GuaranteeProblem says why its guarantee is not met, or may not be.
	GuaranteeProblem string `json:"guaranteeProblem,omitempty"`

	// OutsideQueues is reported with the default queue, although it is no part of its Usage. nil: nothing is held.
	OutsideQueues *OutsideQueues `json:"outsideQueues,omitempty"`
}

// OutsideQueues is what the applications in client mode hold that name no queue.
type OutsideQueues struct {
	Applications   int     `json:"applications"` // those that hold anything
	TotalCores     float64 `json:"totalCores"`
	TotalMemoryMiB int64   `json:"totalMemoryMiB"`
}

// QueueList has the declared queues, and others that have drivers or a quota; those with the highest
// priority first.
type QueueList struct {
	Queues []Queue `json:"queues"`
}

// Quota limits what a queue or a user can hold at once. The quota of the user "*" is the default for each
// user who has no limit of their own.
type Quota struct {
	Queue          string    `json:"queue,omitempty"` // or:
	User           string    `json:"user,omitempty"`
	Running        uint32    `json:"running,omitempty"`        // number of launched drivers; 0: no limit
	Cores          float64   `json:"cores,omitempty"`          // of these drivers; 0: no limit
	TotalCores     float64   `json:"totalCores,omitempty"`     // of drivers, executors and tasks; 0: no limit
	TotalMemoryMiB int64     `json:"totalMemoryMiB,omitempty"` // likewise
	Paused         bool      `json:"paused,omitempty"`         // no driver is launched
	Note           string    `json:"note,omitempty"`           // why
	ChangedBy      string    `json:"changedBy,omitempty"`
	ChangedAt      time.Time `json:"changedAt"`

	// Only a queue has these.
	GuaranteedCores     float64   `json:"guaranteedCores,omitempty"`     // counted like TotalCores; 0: no guarantee
	GuaranteedMemoryMiB int64     `json:"guaranteedMemoryMiB,omitempty"` // likewise
	AllowedUsers        *[]string `json:"allowedUsers,omitempty"`        // sorted; nil: the queue is open to everybody

	// Firm means that other queues start drivers and first executors only outside the guarantee.
	Firm bool `json:"firm,omitempty"`
}

// QuotaChange changes a quota. Omitted fields keep their values.
type QuotaChange struct {
	Queue          string   `json:"queue,omitempty"` // or:
	User           string   `json:"user,omitempty"`
	Running        *uint32  `json:"running,omitempty"`
	Cores          *float64 `json:"cores,omitempty"`
	TotalCores     *float64 `json:"totalCores,omitempty"`
	TotalMemoryMiB *int64   `json:"totalMemoryMiB,omitempty"`
	Paused         *bool    `json:"paused,omitempty"`
	Note           string   `json:"note,omitempty"` // why it is paused

	// Only a queue has these.
	GuaranteedCores     *float64  `json:"guaranteedCores,omitempty"`
	GuaranteedMemoryMiB *int64    `json:"guaranteedMemoryMiB,omitempty"`
	AllowedUsers        *[]string `json:"allowedUsers,omitempty"` // replaces the list; an empty one opens the queue

	// Firm makes the queue's guarantee firm; see Quota. Removing the whole guarantee also turns it off.
	Firm *bool `json:"firm,omitempty"`
}

// Usage is what a queue or a user holds, and what is waiting there.
type Usage struct {
	Queue          string     `json:"queue,omitempty"` // or:
	User           string     `json:"user,omitempty"`
	Running        int        `json:"running"`                // number of launched drivers
	Cores          float64    `json:"cores"`                  // of these drivers
	TotalCores     float64    `json:"totalCores"`             // of drivers, executors and tasks
	TotalMemoryMiB int64      `json:"totalMemoryMiB"`         // likewise
	Waiting        int        `json:"waiting"`                // number of queued drivers
	Held           int        `json:"held"`                   // how many of them Quota holds back
	WaitingSince   *time.Time `json:"waitingSince,omitempty"` // of the one that has waited longest
	Quota          *Quota     `json:"quota,omitempty"`        // the one that applies; its User is "*" if it is the default
}

// QuotaList is the response to GET /v1/quotas, and to a change.
type QuotaList struct {
	Quotas   []Quota  `json:"quotas"`
	Usage    []Usage  `json:"usage,omitempty"`    // queues and then users, each sorted by name; not in the response to a change
	Warnings []string `json:"warnings,omitempty"` // about a change
	Repeated bool     `json:"repeated,omitempty"` // see SubmissionResponse
}
