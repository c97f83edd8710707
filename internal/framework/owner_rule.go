package framework

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/frameworklist"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// The labels of a framework that name its owner. Other releases read them, so they never change.
const (
	clusterLabel    = "ha-dispatcher.cluster"
	generationLabel = "ha-dispatcher.generation"
	originLabel     = "ha-dispatcher.origin"     // see Config.Origin
	challengeLabel  = "ha-dispatcher.challenger" // the connection is not the owner's
)

var clusterID = regexp.MustCompile(`^[\w-]{1,64}$`)

// holder is the cluster that has subscribed as a framework last. It is zero if the labels are missing.
type holder struct {
	cluster    string
	generation uint64
	connected  bool
	host       string
	grace      time.Duration // how soon it would be back if it is alive
}

func holderOf(f frameworklist.Framework) holder {
	generation, err := strconv.ParseUint(f.Label(generationLabel), 10, 63)
	if err != nil || !clusterID.MatchString(f.Label(clusterLabel)) {
		return holder{}
	}
	h := holder{cluster: f.Label(clusterLabel), generation: generation, host: fsm.Clip(f.Hostname, 255)}
	h.connected, h.grace = f.Connected, failoverGrace
	if f.Recovered || f.Label(challengeLabel) != "" {
		h.connected, h.grace = false, reconnectGrace
	}
	return h
}

func (h holder) String() string {
	text := "cluster " + h.cluster
	if h.host != "" {
		text += fmt.Sprintf(" on %q", h.host)
	}
	if h.connected {
		return text + " was connected to Mesos as this framework"
	}
	return text + " has the better claim after a restore or a recovery"
}

// claimant is a cluster that is about to subscribe.
type claimant struct {
	cluster      string
	set          uint32   // its command set
	predecessors []string // the clusters that it was recovered from
	originals    []string // likewise, but they have kept serving
	replaces     []string // those that it has taken over from, or was told to
}

// remembers reports whether the cluster can store an fsm.Ownership.
func (c claimant) remembers() bool { return c.set >= commandset.OwnersSince }

// contests reports whether the cluster would take the framework from one that may still be at work.
func (c claimant) contests(fw fsm.Framework, h holder) bool {
	other := h.cluster != "" && h.cluster != c.cluster && !slices.Contains(c.replaces, h.cluster)
	return other && (raises(fw) || !c.remembers())
}

// mustYield reports whether the cluster has to leave a framework to its holder.
func (c claimant) mustYield(fw fsm.Framework, h holder) bool {
	if h.cluster == "" || h.cluster == c.cluster {
		return false
	}
	// Mesos takes a cluster whose machines have lost power for connected, until TCP gives up.
	replaces := slices.Contains(c.replaces, h.cluster) || slices.Contains(c.predecessors, h.cluster)
	switch {
	case raises(fw), !c.remembers(), h.generation < fw.Owner.Generation:
		return (h.connected || slices.Contains(c.originals, h.cluster)) && !replaces
	case h.generation == fw.Owner.Generation:
		return h.connected
	}
	return true
}

// raises reports whether the next subscription goes beyond any generation that it finds. An old backup cannot know the
// latest one. Nor can an application that registers again, because it was not in the backup.
func raises(fw fsm.Framework) bool { return fw.Owner.Pending || fw.State == fsm.FrameworkNew }

// ownership returns what the cluster has once it has subscribed in place of the holder.
func (c claimant) ownership(fw fsm.Framework, h holder) fsm.Ownership {
	next := fsm.Ownership{Generation: max(fw.Owner.Generation, h.generation), Replaces: fw.Owner.Replaces}
	takes := raises(fw) && h.cluster != "" && h.cluster != c.cluster
	if takes {
		next.Replaces = h.cluster
	}
	if takes || fw.Owner.Pending {
		next.Generation++
	}
	return next
}

func labels(cluster string, generation uint64) []frameworklist.Label {
	return []frameworklist.Label{{Key: clusterLabel, Value: cluster}, {Key: generationLabel, Value: strconv.FormatUint(generation, 10)}}
}

// statusLog is a Log that knows its cluster. The frameworks of any other have no labels.
type statusLog interface{ Status() raftstore.Status }

var _ statusLog = (*raftstore.Store)(nil)

func claimantOf(log Log) claimant {
	known, ok := log.(statusLog)
	if !ok {
		return claimant{}
	}
	st := known.Status()
	return claimant{cluster: st.Cluster, predecessors: st.Predecessors, originals: st.Originals, set: st.MinVersion}
}
