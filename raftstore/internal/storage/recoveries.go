package storage

import (
	"path/filepath"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/crypt"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// Recovery records that a node's data was turned into a new cluster. The nodes of both clusters keep it; see membership/DESIGN.md.
type Recovery struct {
	ID         string            `json:"id"`      // random
	Node       string            `json:"node"`    // whose data it was
	OldCluster string            `json:"of"`      // the id of the old cluster
	Log        format.Position   `json:"log"`     // how far the node had got there
	Members    map[string]string `json:"members"` // the addresses of the old cluster's nodes, by id
	At         time.Time         `json:"at"`      // by the clock of the node that keeps this record
	// Started is when the new cluster first had a leader, by the same clock. It is zero until then.
	Started time.Time `json:"started,omitzero"`
	// HadActivity means that the new cluster has applied a command other than housekeeping. It is never reset.
	HadActivity bool `json:"worked,omitempty"`
	// Moved means that several members got new addresses. Whatever still runs at the old ones is a leftover, and not the original.
	Moved bool `json:"moved,omitempty"`
	// StoppedAt is the last index of the node that keeps this record, if the recovery has stopped that node. Otherwise, it is 0.
	StoppedAt uint64 `json:"stopped_at,omitempty"`
	// Void means that the old cluster goes on all the same. It is never reset.
	Void bool `json:"void,omitempty"`
}

// Recoveries returns a copy of the recoveries that the node knows of.
func (m NodeInfo) Recoveries() []Recovery {
	if m.KnownRecoveries == nil {
		return nil
	}
	return slices.Clone(*m.KnownRecoveries)
}

// SetRecoveries replaces them. The list must not be changed afterward.
func (m *NodeInfo) SetRecoveries(list []Recovery) {
	m.KnownRecoveries = nil
	if len(list) > 0 {
		m.KnownRecoveries = &list
	}
}

// stillStopped reports whether a recovery has stopped the node, and no earlier release has added to its log since.
func (m NodeInfo) stillStopped(lastIndex uint64) bool {
	return slices.ContainsFunc(m.Recoveries(), func(r Recovery) bool {
		return !r.Void && r.OldCluster == m.Cluster && r.StoppedAt > 0 && lastIndex <= r.StoppedAt
	})
}

// VoidRecoveries makes a stopped node ignore all recoveries of its cluster so far, including those that it has yet to hear of.
// It reports whether the node had been replaced by one.
func VoidRecoveries(path string) (replaced bool, _ error) {
	d, err := OpenDir(path, "", &crypt.Keyring{})
	if err != nil {
		return false, err
	}
	defer d.Close()
	served := markFile[servedMark]{path: filepath.Join(path, servedFile)}
	defer served.close()
	if err := served.writeDurably(markOf(allThePast())); err != nil {
		return false, cannotUse(served.path, err)
	}
	err = d.Update(func(m *NodeInfo) {
		list := m.Recoveries()
		for i, r := range list {
			if !r.Void && r.OldCluster == m.Cluster {
				list[i].Void, replaced = true, true
			}
		}
		m.SetRecoveries(list)
	})
	return replaced, err
}
