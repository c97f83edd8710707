package storage

import (
	"path/filepath"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// A recovery turns a stopped node's data into a new cluster. If the old cluster comes back, its nodes must find out
// whether they have been replaced. This file stores the recoveries that they know of, in node.json, and
// service_history.go stores when their cluster was serving. Package membership makes the decision; see "Replaced
// clusters" in its DESIGN.md.

// Recovery records that a node's data was turned into a new cluster. The nodes of both clusters keep the record.
type Recovery struct {
	ID         string            `json:"id"`      // random
	Node       string            `json:"node"`    // the ID of the node whose data was recovered
	OldCluster string            `json:"of"`      // the ID of the old cluster
	Log        format.Position   `json:"log"`     // the end of that node's log in the old cluster
	Members    map[string]string `json:"members"` // the addresses of the old cluster's nodes, by ID
	At         time.Time         `json:"at"`      // when it happened, by the clock of the node that keeps this record
	// Started is when the new cluster first had a leader, by the same clock. It is zero until then.
	Started time.Time `json:"started,omitzero"`
	// HadActivity means that the new cluster has applied a command other than housekeeping. It is never reset.
	HadActivity bool `json:"worked,omitempty"`
	// Moved means that several members got new addresses. Whatever still runs at the old ones is a leftover, and not the original.
	Moved bool `json:"moved,omitempty"`
	// StoppedAt is the last index of the node that keeps this record, if the recovery has stopped that node. Otherwise, it is 0.
	StoppedAt uint64 `json:"stopped_at,omitempty"`
	// Void means that the recovery does not replace the old cluster, which keeps serving. It is never reset.
	Void bool `json:"void,omitempty"`
	// VoidReason tells an operator why. It is empty if an earlier release has set Void.
	VoidReason string `json:"why,omitempty"`
}

// Recoveries returns a copy of the recoveries that the node knows of.
func (n NodeInfo) Recoveries() []Recovery {
	if n.KnownRecoveries == nil {
		return nil
	}
	return slices.Clone(*n.KnownRecoveries)
}

// SetRecoveries replaces the recoveries that the node knows of. The caller must not modify list afterward.
func (n *NodeInfo) SetRecoveries(list []Recovery) {
	n.KnownRecoveries = nil
	if len(list) > 0 {
		n.KnownRecoveries = &list
	}
}

// isStoppedByRecovery reports whether a recovery has stopped the node, and its log has not grown since. An earlier
// release would ignore the recovery, and could have continued the log.
func (n NodeInfo) isStoppedByRecovery(lastIndex uint64) bool {
	return slices.ContainsFunc(n.Recoveries(), func(r Recovery) bool {
		return !r.Void && r.OldCluster == n.Cluster && r.StoppedAt > 0 && lastIndex <= r.StoppedAt
	})
}

// VoidRecoveries makes the stopped node in the directory path ignore all past recoveries of its cluster. It voids those
// that the node knows of, and covers the others by recording that the cluster has served until now. It reports whether
// there was a known recovery to void.
func VoidRecoveries(path string) (voided bool, _ error) {
	d, err := OpenDir(path, "", &Keyring{})
	if err != nil {
		return false, err
	}
	defer d.Close()
	history := recordFile[serviceRecord]{path: filepath.Join(path, serviceHistoryFile)}
	defer history.close()
	if err := history.writeDurably(encodePeriods(servedUntilNow())); err != nil {
		return false, cannotUse(history.path, err)
	}
	err = d.Update(func(m *NodeInfo) {
		list := m.Recoveries()
		for i, r := range list {
			if !r.Void && r.OldCluster == m.Cluster {
				list[i].Void, list[i].VoidReason = true, "an operator has revived the old cluster"
				voided = true
			}
		}
		m.SetRecoveries(list)
	})
	return voided, err
}
