// Package refusal defines the codes by which clients tell apart the refusals of the REST API that share an HTTP status.
package refusal

import "strings"

// Kind is a kind of refusal. It is an error, so that errors.Is can find it in a client.APIError.
type Kind struct {
	Code  string // the value of api.ErrorResponse.Code
	words string // what the message contains, for a kind that is sent without its code
}

// The kinds that nodes send with their code, unless the refusal is only part of another message.
var (
	// NeedsUpgrade means that a hold or an older member keeps a feature off.
	NeedsUpgrade = Kind{Code: "needs_upgrade"}
	// NoCredentials means that the request has no token. A wrong token has the same HTTP status.
	NoCredentials = Kind{Code: "no_credentials"}
	// NoLeader means that a read needs a leader, and would succeed if it accepted stale data.
	NoLeader = Kind{Code: "no_leader"}
	// FileTooLarge means that a file exceeds the limit for a single upload.
	FileTooLarge = Kind{Code: "file_too_large"}

	UnknownPath      = Kind{Code: "unknown_path"}
	UnknownParameter = Kind{Code: "unknown_parameter"}
	UnknownApp       = Kind{Code: "unknown_app"}
	UnknownMember    = Kind{Code: "unknown_member"}
)

// The kinds that come from the state machine. Its results never change, so the nodes of 0.9.0 and later
// send these without a code.
var (
	// QueueFull means that spark.mesos.maxDrivers allows no more drivers.
	QueueFull = Kind{"queue_full", "maximum submission size"}
	// HeldBack is a QueueFull because a limit or a pause holds back too many drivers. That lasts until drivers end or an
	// operator acts.
	HeldBack = Kind{"held_back", "Already reached maximum submission size: "}
	// NotReady means that the framework is not subscribed to Mesos.
	NotReady     = Kind{"not_ready", "Scheduler is not ready"}
	UnknownToken = Kind{"unknown_token", "no token has the name"}
)

func (k Kind) Error() string { return k.Code }

// Matches reports whether a response with this code and message is a refusal of the kind k.
func (k Kind) Matches(code, message string) bool {
	return code == k.Code || (code == "" && k.words != "" && strings.Contains(message, k.words))
}
