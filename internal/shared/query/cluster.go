package query

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// Certificates converts the certificates of the node at addr to their API form.
func Certificates(n *fsm.Node, addr string, now time.Time) (all []api.Certificate) {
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
		all = append(all, out)
	}
	return all
}

// NodeWarning joins the warnings that a node has announced and the one that was observed about it, if any.
func NodeWarning(n *fsm.Node, observed string) string {
	all := slices.Clone(n.Warnings)
	if observed != "" {
		all = append(all, observed)
	}
	return strings.Join(all, "; also, ")
}

// Journal returns the cluster's events, newest first. Token names are shown only to operators.
func Journal(v *fsm.View, operator bool) []api.ClusterEvent {
	events := []api.ClusterEvent{}
	v.Journal(func(e *fsm.ClusterEvent) bool {
		out := clusterEvent(e)
		if !operator && strings.HasPrefix(e.What, "token ") {
			out.Subject, out.Change = "", "" // its user may be the name of another token
		}
		events = append(events, out)
		return true
	})
	return events
}

func clusterEvent(e *fsm.ClusterEvent) api.ClusterEvent {
	out := api.ClusterEvent{
		At: Time(e.LastMs), Event: e.What, Node: e.Node, Subject: Redact(e.Subject), User: e.User, Message: Redact(e.Message), Count: int(e.Count),
		Change: Redact(e.Change),
	}
	if e.Count > 1 {
		out.Since = OptionalTime(e.FirstMs)
	}
	return out
}
