// Package refusal defines the codes by which clients tell apart the refusals of the REST API that share an HTTP status.
package refusal

import "regexp"

// Kind is a kind of refusal. It is an error, so that errors.Is can find it in a client.APIError.
type Kind struct {
	Code     string // the value of api.ErrorResponse.Code
	released string // a regular expression for the message in releases up to 0.8.0
}

// NeedsUpgrade means that a hold or an older member keeps a feature off.
var NeedsUpgrade = Kind{"needs_upgrade", "the cluster is held at a command set|a node of the cluster is too old"}

func (k Kind) Error() string { return k.Code }

// Matches reports whether a response with this code and message is a refusal of the kind k. It reads the message only if
// there is no code, as in the responses of releases up to 0.8.0. The clients of those releases read only the message,
// so nodes must keep its words too.
func (k Kind) Matches(code, message string) bool {
	return code == k.Code || (code == "" && regexp.MustCompile(k.released).MatchString(message))
}
