package membership

import (
	"cmp"
	"fmt"
	"iter"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// MinVersion returns the command version that all members support. It reads node.json rather than the
// metadata, which a node that has just started may not have applied yet. While any member runs a release
// without metadata, it returns the lowest version that the members report.
func (m *Manager) MinVersion() uint32 {
	info := m.dir.Info()
	if info.Version > 0 || info.Cluster != "" {
		return max(info.Version, 1)
	}
	lowest, early := m.cfg.Version, false
	for _, srv := range m.node.Servers() {
		if id := string(srv.ID); id != m.node.ID {
			st, _ := m.monitor.Member(id)
			lowest, early = min(lowest, st.Hello.Version), early || st.Hello.Protocol < network.ProtocolVersion
		}
	}
	if !early {
		return 1
	}
	return max(lowest, 1)
}

// PersistMetadata records committed metadata in node.json. If it fails, the node must stop.
func (m *Manager) PersistMetadata(c *format.Metadata) error {
	if c.Version > m.cfg.Version {
		return fmt.Errorf("%w: it needs command version %d, but this release has %d", errs.ErrTooOld, c.Version, m.cfg.Version)
	}
	// After a restart, the log may begin with metadata older than node.json.
	err := m.dir.Update(func(info *storage.NodeInfo) {
		info.Cluster, info.Version = c.Cluster, max(info.Version, c.Version)
		info.RaiseDataFormat(c.DataFormat)
	})
	if err != nil {
		return err
	}
	m.node.Leadership.Notify()
	return nil
}

// This file decides which data format a cluster has; see "The gate" in typed/FORMAT.md.

// DataFormat returns the cluster's data format. Like MinVersion, it reads node.json.
func (m *Manager) DataFormat() uint32 {
	info := m.dir.Info()
	if info.Bootstrapping { // it may start over
		return format.DataFormat1
	}
	return max(info.DataFormat, format.DataFormat1)
}

// Formats returns this node's Hello.Formats.
func (m *Manager) Formats() liveness.DataFormats {
	f := m.cfg.Formats
	if f.MaxSupported > 0 {
		f.Active = m.DataFormat()
	}
	return f
}

// foundingFormat returns the highest format that a node accepts for a new cluster.
func foundingFormat(f liveness.DataFormats) uint32 {
	return cmp.Or(f.Configured, f.MaxSupported, format.DataFormat1)
}

// members yields what is known about each member. For this node, that has only Up and Hello.Formats.
func (m *Manager) members() iter.Seq2[string, liveness.Member] {
	return func(yield func(string, liveness.Member) bool) {
		for _, srv := range m.node.Servers() {
			id := string(srv.ID)
			st, _ := m.monitor.Member(id)
			if id == m.node.ID {
				st.Up, st.Hello.Formats = true, m.Formats()
			}
			if !yield(id, st) {
				return
			}
		}
	}
}

// FormatSwitchBlockers returns what keeps the cluster from switching to format 2, and whether any member asks for that.
func (m *Manager) FormatSwitchBlockers() (obstacles []string, asked bool) {
	for id, st := range m.members() {
		f := st.Hello.Formats
		asked = asked || f.Configured >= format.DataFormat2
		switch {
		case !st.Up:
			obstacles = append(obstacles, id+" does not respond, so start it or remove it")
		case f.MaxSupported < format.DataFormat2:
			obstacles = append(obstacles, id+" does not know data format 2, so upgrade it")
		case f.Configured < format.DataFormat2:
			obstacles = append(obstacles, id+" does not ask for data format 2, so restart it with Config.DataFormat 2")
		}
	}
	return obstacles, asked
}

func (m *Manager) allAskForFormat2() bool {
	obstacles, asked := m.FormatSwitchBlockers()
	return asked && len(obstacles) == 0
}

// anyUsesFormat2 reports whether a member's node.json has format 2. The metadata lacks it while the cluster is being founded,
// and after a recovery from a log that ends before the switch.
func (m *Manager) anyUsesFormat2() bool {
	for _, st := range m.members() {
		if st.Hello.Formats.Active >= format.DataFormat2 {
			return true
		}
	}
	return false
}

// switchWasLost reports whether the leader must repeat the switch, because a member already writes format 2.
func (m *Manager) switchWasLost() bool {
	return m.cfg.Metadata().EffectiveDataFormat() < format.DataFormat2 && m.anyUsesFormat2()
}

// CheckFormatOf returns an error if a connected member cannot read the cluster's data.
func (m *Manager) CheckFormatOf(id string) error {
	if st, _ := m.monitor.Member(id); st.Up {
		return m.checkFormat(st.Hello)
	}
	return nil
}

func (m *Manager) checkFormat(h liveness.Hello) error {
	if used := m.DataFormat(); used > max(h.Formats.MaxSupported, format.DataFormat1) {
		return fmt.Errorf("%w: %s cannot read data format %d; start it with a program that uses Replicate of release 0.7.0 or later",
			errs.ErrTooOld, h.ID, used)
	}
	return nil
}
