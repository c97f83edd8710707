package storage

import (
	"slices"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// format3 has the same files as format 2. Its only purpose is that earlier releases refuse it: the offline commands
// of some of them ignore NodeInfo.Version, and would silently drop the data that they don't know.
//
// So node.json must get this format before any such data reaches the disk, but not before the cluster has committed
// the version, because a rollback is possible until then. Applying the metadata is too late for a follower, which
// stores entries and snapshots first. It therefore takes the version from those.
const format3 = 3

// UseFormat3Since gives the directory format 3 as soon as its cluster uses this version, which may be now.
// 0 means never. Call it before the directory is shared with other goroutines.
func (d *Dir) UseFormat3Since(version uint32) error {
	d.format3Since = version
	return d.Update(func(*NodeInfo) {})
}

// raiseFormat is part of every update, so that the version and the format change in the same write.
func (d *Dir) raiseFormat(m *NodeInfo) {
	switch {
	case m.Bootstrapping: // a founder may start over with a lower version or data format
	case m.DataFormat >= format.DataFormat2:
		m.raiseTo(format4)
	case d.format3Since > 0 && m.Version >= d.format3Since:
		m.raiseTo(format3)
	}
}

func (m *NodeInfo) raiseTo(dirFormat int) {
	m.Unconverted = m.hasFormat1Files()
	m.Format = max(m.Format, dirFormat)
}

// hasFormat1Files reports whether the log and the votes are in format 1. They are converted only when a node starts.
func (m NodeInfo) hasFormat1Files() bool { return m.Format == 1 || m.Unconverted }

// prepareFor must be called before data of a committed version is stored. Releases with format 3 go by that version.
func (d *Dir) prepareFor(version uint32) error {
	if d.format3Since == 0 || version < d.format3Since || version <= d.Info().Version {
		return nil
	}
	return d.Update(func(m *NodeInfo) { m.Version = max(m.Version, version) })
}

// prepareForEntries must be called before entries are stored. versionOf is Config.VersionOf.
func (d *Dir) prepareForEntries(entries []*raft.Log, versionOf func(*raft.Log) uint32) error {
	if d.format3Since > 0 {
		var version uint32
		for _, entry := range entries {
			version = max(version, versionOf(entry))
		}
		if err := d.prepareFor(version); err != nil {
			return err
		}
	}
	return d.prepareForSwitch(entries)
}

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
