package propose

import (
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/refusal"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// This file explains why a cluster does not support a command set yet. Either some members run an older release, or
// an operator has set a hold (spark.mesos.dispatcher.holdCommandSet), which makes a node report an older set so that a
// rollback stays possible. The two cases need different advice.

// AnnouncedHold reports whether the node n has announced a hold. A held node reports the same command set as an older
// release would, and in the records of 0.9.0, only its warning tells them apart. n may be nil.
func AnnouncedHold(n *fsm.Node) bool {
	return slices.ContainsFunc(n.GetWarnings(), func(w string) bool { return strings.HasPrefix(w, HoldWarningPrefix) })
}

// HoldWarningPrefix is the prefix of the warning that a node with a hold announces. The nodes of 0.9.0 use the same words, so they
// must not change.
const HoldWarningPrefix = "it holds the cluster at command set"

// Blockers lists the IDs of the members that keep the cluster below a command set: those with a hold, and those that
// run an older release.
type Blockers struct{ held, old []string }

// BlockersOf returns the members that keep the cluster below set. It takes the current members as an argument, because
// the state also has records of nodes that were removed. A member without a record is skipped.
func BlockersOf(set uint32, state *fsm.State, members []raftstore.Member) (b Blockers) {
	for _, m := range members {
		switch n, found := state.Node(m.ID); {
		case !found || n.CommandVersion >= set:
		case AnnouncedHold(n):
			b.held = append(b.held, m.ID)
		default:
			b.old = append(b.old, m.ID)
		}
	}
	return b
}

// Held reports whether at least one of the members has a hold.
func (b Blockers) Held() bool { return len(b.held) > 0 }

// Err returns the error for a request that needs the command set. Its message is Refusal(purpose).
func (b Blockers) Err(code fsm.Code, purpose string) error {
	return &fsm.RefusedError{Code: code, Subcode: refusal.NeedsUpgrade.Code, Message: b.Refusal(purpose)}
}

// Refusal returns the message for a request that needs the command set: why the feature is unavailable, and what to do.
// purpose completes the phrase "too old", as in "for run names".
func (b Blockers) Refusal(purpose string) string {
	if !b.Held() {
		return "a node of the cluster is too old " + purpose + "; upgrade all nodes first"
	}
	remedy := "restart " + strings.Join(b.held, ", ") + " without " + sparkconf.HoldCommandSet.Name
	if len(b.held) > 1 {
		remedy += ", one at a time"
	}
	if len(b.old) > 0 {
		remedy = "upgrade " + strings.Join(b.old, ", ") + " and " + remedy
	}
	return "the cluster is held at a command set that is too old " + purpose + "; once you no longer need to roll back, " + remedy
}
