package query

import (
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
)

// This file converts the records about the cluster itself, rather than about its jobs: the certificates and warnings
// that nodes announce, and the journal of events.

// Certificates converts the certificates that the node n has announced to their API form. A certificate that is due for
// renewal at now gets a warning, which names the host in addr, or the node's ID if addr is malformed.
func Certificates(n *fsm.Node, addr string, now time.Time) (certificates []api.Certificate) {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		host = n.Id
	}
	for _, c := range n.Certificates {
		out := api.Certificate{Node: n.Id, File: c.File, Expires: time.UnixMilli(c.ExpiresMs).UTC()}
		if verb := "expires"; !now.Before(time.UnixMilli(c.RenewMs)) {
			if !now.Before(out.Expires) {
				verb = "expired"
			}
			out.Warning = fmt.Sprintf("%s on %s %s on %s: %s", c.File, host, verb, out.Expires.Format("2006-01-02 15:04 UTC"), c.Remedy)
		}
		certificates = append(certificates, out)
	}
	return certificates
}

// NodeWarning joins the warnings that n has announced itself with observed, which is the caller's warning about n and
// may be empty.
func NodeWarning(n *fsm.Node, observed string) string {
	warnings := slices.Clone(n.Warnings)
	if observed != "" {
		warnings = append(warnings, observed)
	}
	return strings.Join(warnings, "; also, ")
}

// Journal returns the cluster's events, newest first. Unless isOperator is set, it hides the details of the events that
// concern tokens.
func Journal(v *fsm.View, isOperator bool) []api.ClusterEvent {
	events := []api.ClusterEvent{}
	for e := range v.Journal {
		out := toAPIEvent(e)
		if !isOperator && (e.What == fsmpb.JournalTokenCreated || e.What == fsmpb.JournalTokenRevoked) {
			out.Subject, out.Change = "", "" // the change names the token's user, which may be another token's name
		}
		events = append(events, out)
	}
	return events
}

// variableValue matches the value of an environment variable in a change that 0.9.0 has recorded, after the group with its
// name. The end of such a value is not marked, so this also matches all that follows.
var variableValue = regexp.MustCompile(`(?s)(\b(?:environmentVariables|spark\.(?:\w+\.)*\w+Env)\.[^=,]*=).*`)

// toAPIEvent converts a journal entry, which stands for Count occurrences of an event between FirstMs and LastMs.
func toAPIEvent(e *fsm.ClusterEvent) api.ClusterEvent {
	out := api.ClusterEvent{
		At: Time(e.LastMs), Event: e.What, Node: e.Node, Subject: Redact(e.Subject), User: e.User,
		Message: Redact(e.Message), Count: int(e.Count), Change: variableValue.ReplaceAllString(Redact(e.Change), "${1}"+redact.Mask),
	}
	if e.Count > 1 {
		out.Since = OptionalTime(e.FirstMs)
	}
	return out
}

// IsDefaultRetirement reports whether reason is what a retired cluster gives unless it knows of another cause than a rollback. It reads
// the text, because stored results and the responses of 0.9.0 have no code for that.
func IsDefaultRetirement(reason string) bool { return reason == fsmpb.RetiredReason }
