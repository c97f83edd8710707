package storage

import (
	"slices"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// The directory format, NodeInfo.Format, tells a release whether it may use a data directory:
//
//   - Format 1 has the files of the first release; see format1.go.
//   - Format 2 has a log with checksums, and the stable store in votes.db. New directories get this format.
//   - Formats 3 and 4 have the same files as format 2. They only make earlier releases refuse the directory.
//
// The invariant is that node.json gets a format before any data that requires the format reaches the disk.

// format3 keeps earlier releases away from the data of later command sets. The offline commands of some of those
// releases ignore NodeInfo.Version, and would silently drop what they don't know.
//
// The format must not rise before the cluster has committed the command set, because a rollback is possible until then.
// But waiting until the metadata is applied would be too late for a follower, which stores entries and snapshots first.
// So a node takes the command set from the entries and snapshots themselves.
const format3 = 3

// UseFormat3Since makes the directory get format 3 as soon as its cluster uses the command set version, which may be
// right away. A version of 0 means never. It must be called before the directory is shared with other goroutines.
func (d *Dir) UseFormat3Since(version uint32) error {
	d.format3Since = version
	return d.Update(func(*NodeInfo) {})
}

// raiseFormat gives m the directory format that its command set and data format require. It is part of every Update, so
// that they all change in the same write.
func (d *Dir) raiseFormat(m *NodeInfo) {
	switch {
	case m.Bootstrapping: // the bootstrap may start over with a lower command set or data format
	case m.DataFormat >= format.DataFormat2:
		m.raiseTo(format4)
	case d.format3Since > 0 && m.Version >= d.format3Since:
		m.raiseTo(format3)
	}
}

// raiseTo raises Format to at least dirFormat, and remembers whether the files have yet to be converted from format 1.
func (n *NodeInfo) raiseTo(dirFormat int) {
	n.Unconverted = n.hasFormat1Files()
	n.Format = max(n.Format, dirFormat)
}

// hasFormat1Files reports whether the log and the stable store are in format 1. They are only converted at startup.
func (n NodeInfo) hasFormat1Files() bool { return n.Format == 1 || n.Unconverted }

// prepareForVersion must be called before data of the committed command set version is stored. If that set requires
// format 3, it raises NodeInfo.Version, and with it the format. Releases that know format 3 go by NodeInfo.Version.
func (d *Dir) prepareForVersion(version uint32) error {
	if d.format3Since == 0 || version < d.format3Since || version <= d.Info().Version {
		return nil
	}
	return d.Update(func(m *NodeInfo) { m.Version = max(m.Version, version) })
}

// prepareForEntries raises the directory format as far as entries require. It must be called before they are stored.
// versionOf is Config.VersionOf.
func (d *Dir) prepareForEntries(entries []*raft.Log, versionOf func(*raft.Log) uint32) error {
	if d.format3Since > 0 {
		var version uint32
		for _, entry := range entries {
			version = max(version, versionOf(entry))
		}
		if err := d.prepareForVersion(version); err != nil {
			return err
		}
	}
	return d.prepareForSwitch(entries)
}

// format4 keeps releases up to 0.6.0 away from data format 2.
const format4 = 4

// RaiseDataFormat records a data format that the cluster has committed. It never lowers DataFormat, and leaves it at 0
// for format 1.
func (n *NodeInfo) RaiseDataFormat(to uint32) {
	if to > max(n.DataFormat, format.DataFormat1) {
		n.DataFormat = to
	}
}

// prepareForSwitch raises the directory to format 4 if one of the entries is metadata in data format 2. It leaves
// NodeInfo.DataFormat alone, because that entry may never be committed.
func (d *Dir) prepareForSwitch(entries []*raft.Log) error {
	if !slices.ContainsFunc(entries, func(l *raft.Log) bool { return format.EntryKind(l) == format.EntryMetadata2 }) {
		return nil
	}
	return d.Update(func(m *NodeInfo) { m.raiseTo(format4) })
}

// prepareForSnapshot must be called before a snapshot with this metadata is moved into place. A snapshot holds only
// committed data, so both its command set and its data format can be recorded.
func (d *Dir) prepareForSnapshot(meta format.Metadata) error {
	if err := d.prepareForVersion(meta.Version); err != nil || meta.DataFormat <= d.Info().DataFormat {
		return err
	}
	return d.Update(func(m *NodeInfo) { m.RaiseDataFormat(meta.DataFormat) })
}
