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

// A cluster has two versions, which only ever rise: its command set and its data format. The leader raises them in the
// metadata when all members allow it; see maintainer.nextMetadata. Each node copies them to node.json, so that it knows
// them before it has replayed its log. "The gate" in typed/FORMAT.md has the rules for the data format.

// MinVersion returns the command set that all members support. It reads node.json rather than the metadata, which a
// node that has just started may not have applied yet. While any member runs a release without metadata, it returns the
// lowest command set that the members report.
func (m *Manager) MinVersion() uint32 {
	info := m.dir.Info()
	if info.Version > 0 || info.Cluster != "" {
		return max(info.Version, 1)
	}
	lowest, anyLegacy := m.cfg.Version, false
	for _, srv := range m.node.Servers() {
		if id := string(srv.ID); id != m.node.ID {
			state, _ := m.monitor.Member(id)
			lowest = min(lowest, state.Hello.Version)
			anyLegacy = anyLegacy || state.Hello.Protocol < network.ProtocolVersion
		}
	}
	if !anyLegacy {
		return 1
	}
	return max(lowest, 1)
}

// PersistMetadata records committed metadata in node.json. If it fails, the node must stop.
func (m *Manager) PersistMetadata(meta *format.Metadata) error {
	if meta.Version > m.cfg.Version {
		return fmt.Errorf("%w: it needs command version %d, but this release has %d", errs.ErrTooOld, meta.Version, m.cfg.Version)
	}
	// After a restart, the log may begin with metadata older than node.json.
	err := m.dir.Update(func(info *storage.NodeInfo) {
		info.Cluster, info.Version = meta.Cluster, max(info.Version, meta.Version)
		info.RaiseDataFormat(meta.DataFormat)
	})
	if err != nil {
		return err
	}
	m.node.Leadership.Notify()
	return nil
}

// DataFormat returns the cluster's data format. Like MinVersion, it reads node.json.
func (m *Manager) DataFormat() uint32 {
	info := m.dir.Info()
	if info.Bootstrapping { // the bootstrap may start over with another format
		return format.DataFormat1
	}
	return max(info.DataFormat, format.DataFormat1)
}

// Formats returns what this node reports in liveness.Hello.Formats.
func (m *Manager) Formats() liveness.DataFormats {
	f := m.cfg.Formats
	if f.MaxSupported > 0 {
		f.Active = m.DataFormat()
	}
	return f
}

// bootstrapFormat returns the highest data format that a node accepts for a new cluster.
func bootstrapFormat(f liveness.DataFormats) uint32 {
	return cmp.Or(f.Configured, f.MaxSupported, format.DataFormat1)
}

// memberStates yields the ID of each member, with what the liveness monitor knows about it. For this node, only Up and
// Hello.Formats are set.
func (m *Manager) memberStates() iter.Seq2[string, liveness.Member] {
	return func(yield func(string, liveness.Member) bool) {
		for _, srv := range m.node.Servers() {
			id := string(srv.ID)
			state, _ := m.monitor.Member(id)
			if id == m.node.ID {
				state.Up, state.Hello.Formats = true, m.Formats()
			}
			if !yield(id, state) {
				return
			}
		}
	}
}

// FormatSwitchBlockers describes each member that keeps the cluster from switching to data format 2, and reports
// whether any member asks for that format.
func (m *Manager) FormatSwitchBlockers() (blockers []string, asked bool) {
	for id, state := range m.memberStates() {
		f := state.Hello.Formats
		asked = asked || f.Configured >= format.DataFormat2
		switch {
		case !state.Up:
			blockers = append(blockers, id+" does not respond, so start it or remove it")
		case f.MaxSupported < format.DataFormat2:
			blockers = append(blockers, id+" does not know data format 2, so upgrade it")
		case f.Configured < format.DataFormat2:
			blockers = append(blockers, id+" does not ask for data format 2, so restart it with Config.DataFormat 2")
		}
	}
	return blockers, asked
}

// allAskForFormat2 reports whether every member is up and is configured for data format 2.
func (m *Manager) allAskForFormat2() bool {
	blockers, asked := m.FormatSwitchBlockers()
	return asked && len(blockers) == 0
}

// anyUsesFormat2 reports whether any member's node.json has data format 2. The metadata can lag behind that while the
// cluster is being bootstrapped, and after a recovery from a log that ends before the switch.
func (m *Manager) anyUsesFormat2() bool {
	for _, state := range m.memberStates() {
		if state.Hello.Formats.Active >= format.DataFormat2 {
			return true
		}
	}
	return false
}

// switchWasLost reports whether the leader must repeat the switch, because a member already writes data format 2, but
// the metadata does not have it.
func (m *Manager) switchWasLost() bool {
	return m.cfg.Metadata().EffectiveDataFormat() < format.DataFormat2 && m.anyUsesFormat2()
}

// CheckFormatOf returns an error if the member id is connected, and cannot read the cluster's data format.
func (m *Manager) CheckFormatOf(id string) error {
	if state, _ := m.monitor.Member(id); state.Up {
		return m.checkFormat(state.Hello)
	}
	return nil
}

// checkFormat returns errs.ErrTooOld if the node that has sent h cannot read the cluster's data format.
func (m *Manager) checkFormat(h liveness.Hello) error {
	if clusterFormat := m.DataFormat(); clusterFormat > max(h.Formats.MaxSupported, format.DataFormat1) {
		return fmt.Errorf("%w: %s cannot read data format %d; start it with a program that uses Replicate of release 0.7.0 or later",
			errs.ErrTooOld, h.ID, clusterFormat)
	}
	return nil
}
