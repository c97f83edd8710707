// Package refusal defines the codes by which clients tell apart the refusals of the REST API that share an HTTP status.
package refusal

import "regexp"

// Kind is a kind of refusal. It is an error, so that errors.Is can find it in a client.APIError.
type Kind struct {
	Code     string // the value of api.ErrorResponse.Code
	released string // a regular expression for the message in releases up to 0.8.0
}

// The kinds that nodes send with their code, unless the refusal is only part of another message.
var (
	// NeedsUpgrade means that a hold or an older member keeps a feature off.
	NeedsUpgrade = Kind{"needs_upgrade", "the cluster is held at a command set|a node of the cluster is too old"}
	// NoCredentials means that the request has no token. A wrong token has the same HTTP status.
	NoCredentials = Kind{"no_credentials", "Authentication is required"}
	// NoLeader means that a read needs a leader, and would succeed if it accepted stale data.
	NoLeader = Kind{"no_leader", "consistency=stale"}
	// FileTooLarge means that a file exceeds the limit for a single upload.
	FileTooLarge = Kind{"file_too_large", `upload\.maxFileSize`}

	UnknownPath      = Kind{"unknown_path", "^There is nothing at this path"}
	UnknownParameter = Kind{"unknown_parameter", "unknown parameter"}
	UnknownApp       = Kind{"unknown_app", "No application has this id"}
	UnknownMember    = Kind{"unknown_member", "no such member"}
)

// The kinds that come from the state machine. Its results never change, so nodes still send these without a code.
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

// Matches reports whether a response with this code and message is a refusal of the kind k. It reads the message only if
// there is no code, as in the responses of releases up to 0.8.0. The clients of those releases read only the message,
// so nodes must keep its words too.
func (k Kind) Matches(code, message string) bool {
	return code == k.Code || (code == "" && regexp.MustCompile(k.released).MatchString(message))
}
