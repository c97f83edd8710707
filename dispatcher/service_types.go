package dispatcher

import (
	"errors"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// Consistency is how fresh a read must be.
type Consistency int

const (
	// Linearizable reads see everything that any node acknowledged before the read
	// began. They need a leader.
	Linearizable Consistency = iota
	// Stale reads return what this node has applied, without asking other nodes.
	Stale
)

// Request identifies a client's request.
type Request = api.Request

// Receipt acknowledges a submission: a majority has it in its log.
type Receipt struct {
	DriverID string
	Repeated bool            // this is the outcome of an earlier request with the same key
	Skipped  bool            // ResubmitOnce has submitted nothing; DriverID is the earlier resubmission
	Warnings []string        // for properties that are unknown or have no effect
	Run      api.RunDecision // only for a NamedRun
}

// KillReceipt is the result of a kill request.
type KillReceipt struct {
	Code    fsm.Code
	Success bool
	Message string // as worded by Spark
}

// Errors that callers can act on. Errors from raftstore (no leader, outcome
// unknown), *launch.InvalidError and *fsm.RefusedError are returned unchanged.
var (
	// ErrNotFound: no driver has this id.
	ErrNotFound = errors.New("no such driver")
)
