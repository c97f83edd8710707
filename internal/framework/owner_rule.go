package framework

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// This file has the rules by which a cluster that is about to subscribe (the contender) decides whether it may take a
// framework from the cluster that has subscribed last (the incumbent). See owner.go for an overview.
//
// Each subscription labels the framework with the cluster's ID and a generation. The generation orders the clusters
// that have had the framework, much as a term orders Raft's leaders. The rules keep two invariants:
//
//  1. A cluster that takes the framework never lowers the generation, either in the labels or in its own state.
//  2. The first subscription after a restore, a recovery or a reinstatement goes beyond both. The cluster that it
//     displaces then finds a later generation than its own, and yields. If Mesos has not said which cluster that is,
//     the generation is raised only once an operator has confirmed the ownership.

// The labels of a framework that name its owner. Other releases read them, so they never change.
const (
	clusterLabel    = "ha-dispatcher.cluster"
	generationLabel = "ha-dispatcher.generation"
	originLabel     = "ha-dispatcher.origin"     // the application's identity; see Config.Origin
	challengeLabel  = "ha-dispatcher.challenger" // marks a challenge: the connection is not that of the labeled cluster
	// unconfirmedLabel marks a cluster that has subscribed without knowing the owner. Its value is "true" if that cluster
	// has also gone back in time, and otherwise "false".
	unconfirmedLabel = "ha-dispatcher.unconfirmed"
)

// unseenGenerations is how many generations a cluster skips if an operator has confirmed it, but it has not seen the
// previous owner's labels. That owner may have had restores that the backup does not know.
const unseenGenerations = 1000

// clusterIDPattern matches a well-formed cluster ID. Labels come from outside, and their text ends up in logs and in
// the state.
var clusterIDPattern = regexp.MustCompile(`^[\w-]{1,64}$`)

// incumbent is the cluster that has subscribed as a framework last, according to the framework's labels. It is zero
// if there are no such labels.
type incumbent struct {
	cluster    string
	generation uint64
	connected  bool          // Mesos has a connection from this cluster
	host       string        // the hostname of its subscription, for messages
	grace      time.Duration // if it is disconnected but alive, how long it may need to return
	// unconfirmed means that it has subscribed without knowing the owner, and mayBeCopy that it had gone back in time.
	unconfirmed, mayBeCopy bool
}

// incumbentOf reads the incumbent from a framework's labels. Malformed labels count as missing.
func incumbentOf(f mesosapi.Framework) incumbent {
	// 63 bits, so that raising the generation cannot overflow.
	generation, err := strconv.ParseUint(f.Label(generationLabel), 10, 63)
	if err != nil || !clusterIDPattern.MatchString(f.Label(clusterLabel)) {
		return incumbent{}
	}
	inc := incumbent{cluster: f.Label(clusterLabel), generation: generation, host: fsmpb.Clip(f.Hostname, 255)}
	inc.connected, inc.grace = f.Connected, failoverGrace
	inc.unconfirmed, inc.mayBeCopy = f.Label(unconfirmedLabel) != "", f.Label(unconfirmedLabel) == "true"
	// The incumbent has lost its connection through no fault of its own, to a new master or to a challenge.
	if f.Recovered || f.Label(challengeLabel) != "" {
		inc.connected, inc.grace = false, reconnectGrace
	}
	return inc
}

// String says why a cluster yields to inc.
func (inc incumbent) String() string {
	text := "cluster " + inc.cluster
	if inc.host != "" {
		text += fmt.Sprintf(" on %q", inc.host)
	}
	if inc.connected {
		return text + " was connected to Mesos as this framework"
	}
	return text + " has the better claim after a restore or a recovery"
}

// contender is this cluster, when it is about to subscribe.
type contender struct {
	cluster      string   // the cluster's ID; empty if the Log does not know it
	predecessors []string // the clusters that it was recovered from, and that are believed to be lost
	originals    []string // the clusters that it was recovered from, but that have kept serving
	replaces     []string // the clusters that it has taken over from, or that an operator has told it to replace
}

// contests reports whether subscribing would take the framework from another cluster although this one has no reliable
// generation to compare with. The other cluster may still be at work. So the owner check waits for a disconnected
// incumbent to return, and challenges a connected one unless mustYield has decided already.
func (c contender) contests(fw fsm.Framework, inc incumbent) bool {
	isOtherCluster := inc.cluster != "" && inc.cluster != c.cluster && !slices.Contains(c.replaces, inc.cluster)
	return isOtherCluster && raisesGeneration(fw)
}

// mustYield reports whether the cluster has to leave a framework to the incumbent.
func (c contender) mustYield(fw fsm.Framework, inc incumbent) bool {
	if inc.cluster == "" || inc.cluster == c.cluster {
		return false
	}
	// Mesos shows a cluster whose machines have lost power as connected, until TCP gives up. So the connection of a
	// cluster that this one replaces proves nothing.
	replaces := slices.Contains(c.replaces, inc.cluster) || slices.Contains(c.predecessors, inc.cluster)
	switch {
	case !raisesGeneration(fw) && inc.unconfirmed && inc.generation < fw.Owner.Generation,
		!raisesGeneration(fw) && inc.mayBeCopy && inc.generation == fw.Owner.Generation:
		// The incumbent would have yielded, had Mesos answered it.
		return false
	case raisesGeneration(fw), inc.generation < fw.Owner.Generation:
		// The incumbent's generation is earlier, or ours is about to be raised. Yield only to a live cluster.
		return (inc.connected || slices.Contains(c.originals, inc.cluster)) && !replaces
	case inc.generation == fw.Owner.Generation:
		// Neither has displaced the other, so whoever is connected keeps the framework.
		return inc.connected
	}
	// The incumbent has a later generation, so it has taken over from this cluster. That holds while it is down, too.
	return true
}

// raisesGeneration reports whether the next subscription goes beyond the generation of any other cluster that it finds,
// instead of comparing it with its own. That is so after a restore, a recovery or a reinstatement (Owner.Pending),
// because an old state cannot know the latest generation. Nor can an application that registers again because it was
// not in the backup.
func raisesGeneration(fw fsm.Framework) bool { return fw.Owner.Pending || fw.State == fsm.FrameworkNew }

// needsConfirmation reports whether the cluster subscribes without knowing that it is the owner. answered says whether
// Mesos has named the incumbent. An unconfirmed incumbent has overwritten the owner's labels, so that is no answer either.
func (c contender) needsConfirmation(fw fsm.Framework, inc incumbent, answered bool) bool {
	known := answered && (!inc.unconfirmed || slices.Contains(c.replaces, inc.cluster))
	return fw.Owner.Unconfirmed || (!known && !fw.Owner.Confirmed)
}

// nextOwnership returns the ownership that the cluster has once it has subscribed in place of inc. The caller must have
// checked mustYield.
func (c contender) nextOwnership(fw fsm.Framework, inc incumbent) fsm.Ownership {
	// The labels may be ahead of the state even if they are ours: a leader may have died before it committed a raise.
	next := fsm.Ownership{Generation: max(fw.Owner.Generation, inc.generation), Replaces: fw.Owner.Replaces}
	takesOver := raisesGeneration(fw) && inc.cluster != "" && inc.cluster != c.cluster
	if takesOver {
		next.Replaces = inc.cluster
	}
	if takesOver || fw.Owner.Pending {
		next.Generation++
	}
	if fw.Owner.Pending && fw.Owner.Confirmed && next.Replaces == "" {
		next.Generation += unseenGenerations
	}
	return next
}

// ownerLabels returns the labels that name a cluster as a framework's owner.
func ownerLabels(cluster string, generation uint64) []mesosapi.Label {
	return []mesosapi.Label{{Key: clusterLabel, Value: cluster}, {Key: generationLabel, Value: strconv.FormatUint(generation, 10)}}
}

// statusLog is a Log that knows its cluster. With any other Log, the owner check is off and frameworks have no labels.
type statusLog interface{ Status() raftstore.Status }

var _ statusLog = (*raftstore.Store)(nil)

// contenderOf returns what the log knows about its own cluster. It leaves replaces empty; see ownerCheck.contender.
func contenderOf(log Log) contender {
	withStatus, ok := log.(statusLog)
	if !ok {
		return contender{}
	}
	st := withStatus.Status()
	return contender{cluster: st.Cluster, predecessors: st.Predecessors, originals: st.Originals}
}
