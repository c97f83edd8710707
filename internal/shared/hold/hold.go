// Package hold explains why a cluster lacks a command set: its members run an older release, or an operator holds them back.
package hold

import (
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Announced reports whether a node has announced a hold. Only its warning tells it from an older release. n may be nil.
func Announced(n *fsm.Node) bool {
	return slices.ContainsFunc(n.GetWarnings(), func(w string) bool { return strings.HasPrefix(w, Warning) })
}

// Warning begins the warning of a node that has a hold. Released nodes announce the same words.
const Warning = "it holds the cluster at command set"

// Blockers lists the members that keep the cluster below a command set.
type Blockers struct{ held, old []string }

// BlockersOf returns what keeps the cluster below set. It needs the members, because the state also has nodes that were removed.
func BlockersOf(set uint32, state *fsm.State, members []raftstore.Member) (o Blockers) {
	for _, m := range members {
		switch n, found := state.Node(m.ID); {
		case !found || n.CommandVersion >= set:
		case Announced(n):
			o.held = append(o.held, m.ID)
		default:
			o.old = append(o.old, m.ID)
		}
	}
	return o
}

// Held reports whether a hold is in the way.
func (o Blockers) Held() bool { return len(o.held) > 0 }

// Refusal says why a feature is unavailable, and what to do. purpose follows "too old", as in "for run names".
func (o Blockers) Refusal(purpose string) string {
	if !o.Held() {
		return "a node of the cluster is too old " + purpose + "; upgrade all nodes first"
	}
	remedy := "restart " + strings.Join(o.held, ", ") + " without " + sparkconf.HoldCommandSet.Name
	if len(o.held) > 1 {
		remedy += ", one at a time"
	}
	if len(o.old) > 0 {
		remedy = "upgrade " + strings.Join(o.old, ", ") + " and " + remedy
	}
	return "the cluster is held at a command set that is too old " + purpose + "; once you no longer need to roll back, " + remedy
}
