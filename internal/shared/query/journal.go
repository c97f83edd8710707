package query

import (
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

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
