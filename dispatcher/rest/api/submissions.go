package api

import (
	"errors"
	"fmt"
)

// This file has the messages of Spark's submission protocol, with the fields that this server adds to them, and what
// all requests have in common.

// The actions of Spark's submission protocol.
const (
	ActionCreate         = "CreateSubmissionRequest"
	ActionCreateResponse = "CreateSubmissionResponse"
	ActionKillResponse   = "KillSubmissionResponse"
	ActionStatusResponse = "SubmissionStatusResponse"
	ActionError          = "ErrorResponse"
)

// StatusUnknownProtocol is Spark's HTTP status for a request with a different
// protocol version.
const StatusUnknownProtocol = 468

// CreateRequest is Spark's CreateSubmissionRequest, which submits a driver.
type CreateRequest struct {
	Action               string            `json:"action"` // ActionCreate
	AppArgs              []string          `json:"appArgs"`
	AppResource          string            `json:"appResource"` // the application's jar or script
	ClientSparkVersion   string            `json:"clientSparkVersion"`
	EnvironmentVariables map[string]string `json:"environmentVariables"`
	MainClass            string            `json:"mainClass"` // empty for Python and R
	SparkProperties      map[string]string `json:"sparkProperties"`
}

// SubmissionResponse is any response of Spark's protocol. Which fields are set
// depends on Action.
type SubmissionResponse struct {
	Action             string   `json:"action"`
	DriverState        string   `json:"driverState,omitempty"`
	Message            string   `json:"message,omitempty"`
	ServerSparkVersion string   `json:"serverSparkVersion"`
	SubmissionID       string   `json:"submissionId,omitempty"`
	Success            bool     `json:"success"`
	UnknownFields      []string `json:"unknownFields,omitempty"`
	// Warnings lists properties that are unknown or have no effect. Spark's own
	// clients ignore this field.
	Warnings []string `json:"warnings,omitempty"`
	// Repeated means that an earlier request with the same idempotency key has been executed, and this one has not.
	// The client sets it from the header Idempotency-Replayed.
	Repeated bool `json:"repeated,omitempty"`
	// Run is set in the response to a NamedRun.
	Run RunDecision `json:"run,omitempty"`
}

// NamedRun has the parameters of POST /v1/runs.
type NamedRun struct {
	// Name identifies a piece of work among the runs of the same user. It can be any text of up to 4,096 bytes.
	Name string
	// Generation is optional, and has the same limit as Name. A run that has succeeded is repeated only for another
	// generation.
	Generation string
	// Supersede kills a live driver of another generation, instead of attaching to it. The decision is then RunStopping.
	Supersede bool
	// Replace makes a new driver a replacement, as in POST /v1/replacements.
	Replace bool
}

// Validate checks the lengths of the name and the generation.
func (r NamedRun) Validate() error {
	const maxBytes = 4096
	if r.Name == "" {
		return errors.New("the run's name is missing")
	}
	if len(r.Name) > maxBytes || len(r.Generation) > maxBytes {
		return fmt.Errorf("a run's name and generation can have at most %d bytes each; use a hash of a longer text", maxBytes)
	}
	return nil
}

// RunDecision says what the cluster has done about a NamedRun.
type RunDecision string

// The decisions. Only RunStarted creates a driver.
const (
	RunStarted   RunDecision = "started"
	RunAttached  RunDecision = "attached"  // the run's driver is live
	RunSucceeded RunDecision = "succeeded" // the run has already succeeded
	RunStopping  RunDecision = "stopping"  // the driver is being killed; after its end, ask again with a new idempotency key
)

// Request says who has sent a request, and carries the key that makes it safe to retry. It is not sent as JSON: the
// server builds it from the request's headers and credentials.
type Request struct {
	// Key is the client's idempotency key. Without one, the client never retries the
	// request.
	Key string
	// User is the client's name, if known.
	User string
	// Address is where the request comes from.
	Address string
	// Operator means that the client acts as an operator, and not as the owner of what it changes.
	Operator bool
	// Force makes a request to stop an application also end it, without waiting for Mesos.
	Force bool
}

// Requested completes a reason such as "killed on request" with who asked for it, as in "killed on request of alice (an
// operator)".
func (r Request) Requested(what string) string {
	switch {
	case r.User != "":
		what += " of " + r.User
	case r.Address != "":
		what += " from " + r.Address
	}
	if r.Operator {
		what += " (an operator)"
	}
	return what
}

// Outcome says whether a failed request to change state may have had an effect.
type Outcome string

// The outcomes of a failed request.
const (
	// OutcomeNotExecuted means that nothing has changed, and retrying is safe.
	OutcomeNotExecuted Outcome = "not_executed"
	// OutcomeUnknown means that the request may have been executed, or may still be. Retrying is safe only with the
	// same Idempotency-Key.
	OutcomeUnknown Outcome = "unknown"
)

// ErrorResponse is Spark's ErrorResponse. Every failed request gets one, even on
// routes that Spark doesn't have.
type ErrorResponse struct {
	Action                 string  `json:"action"`
	HighestProtocolVersion string  `json:"highestProtocolVersion,omitempty"`
	Message                string  `json:"message"`
	Outcome                Outcome `json:"outcome,omitempty"`
	ServerSparkVersion     string  `json:"serverSparkVersion"`
}
