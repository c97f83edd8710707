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
	ID      string            `json:"id"`      // random
	Node    string            `json:"node"`    // whose data it was
	Of      string            `json:"of"`      // the id of the old cluster
	Log     format.Position   `json:"log"`     // how far the node had got there
	Members map[string]string `json:"members"` // the addresses of the old cluster's nodes, by id
	At      time.Time         `json:"at"`      // by the clock of the node that keeps this record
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

// VoidRecoveries makes a stopped node ignore all recoveries of its cluster so far, including those that it has yet to hear of.
func VoidRecoveries(path string) error {
	d, err := OpenDir(path, "", &crypt.Keyring{})
	if err != nil {
		return err
	}
	defer d.Close()
	served := markFile[servedMark]{path: filepath.Join(path, servedFile)}
	defer served.close()
	if err := served.writeDurably(markOf(allThePast())); err != nil {
		return cannotUse(served.path, err)
	}
	return d.Update(func(m *NodeInfo) {
		list := m.Recoveries()
		for i, r := range list {
			list[i].Void = r.Void || r.Of == m.Cluster
		}
		m.SetRecoveries(list)
	})
}
