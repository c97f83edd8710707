package api

// This file has what all requests have in common: their sender, and the response if they fail.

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
	Action                 string  `json:"action"`                           // ActionError
	Code                   string  `json:"code,omitempty"`                   // the kind of refusal; see docs/openapi.yaml
	HighestProtocolVersion string  `json:"highestProtocolVersion,omitempty"` // only with StatusUnknownProtocol
	Message                string  `json:"message"`                          // what is wrong, in words
	Outcome                Outcome `json:"outcome,omitempty"`                // whether a change may have been made
	ServerSparkVersion     string  `json:"serverSparkVersion"`               // as in SubmissionResponse
}
