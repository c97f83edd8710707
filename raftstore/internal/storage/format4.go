package storage

import (
	"slices"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// format4 has the same files as formats 2 and 3. It keeps releases up to 0.6.0 away from data format 2.
const format4 = 4

// RaiseDataFormat records a data format that the cluster has committed.
func (m *NodeInfo) RaiseDataFormat(to uint32) {
	if to > max(m.DataFormat, format.DataFormat1) {
		m.DataFormat = to
	}
}

// prepareForSwitch must be called before entries are stored. It leaves NodeInfo.DataFormat alone, because they may
// never be committed.
func (d *Dir) prepareForSwitch(entries []*raft.Log) error {
	if !slices.ContainsFunc(entries, func(l *raft.Log) bool { return format.EntryKind(l) == format.EntryMetadata2 }) {
		return nil
	}
	return d.Update(func(m *NodeInfo) { m.raiseTo(format4) })
}

// prepareForSnapshot must be called before a snapshot with this metadata is moved into place.
func (d *Dir) prepareForSnapshot(c format.Metadata) error {
	if err := d.prepareFor(c.Version); err != nil || c.DataFormat <= d.Info().DataFormat {
		return err
	}
	return d.Update(func(m *NodeInfo) { m.RaiseDataFormat(c.DataFormat) })
}
