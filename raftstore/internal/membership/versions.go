package membership

import (
	"context"
	"errors"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// A cluster has two versions, which only ever rise: its command set and its data format. The leader raises them in the
// metadata; see maintainer.nextMetadata. Each node copies them to node.json, so that it knows them before it has replayed its log.
//
// This release writes nothing below Config.Oldest. The first leader of older data therefore raises both that far, without waiting
// for absent members: one that is too old cannot return.

// Versions is a command set and a data format. The latter is 0 unless the machine is a Replicated.
type Versions struct{ CommandSet, DataFormat uint32 }

// covers reports whether v is at least other in both respects.
func (v Versions) covers(other Versions) bool {
	return v.CommandSet >= other.CommandSet && v.DataFormat >= other.DataFormat
}

// MinVersion returns the command set that all members support. It reads node.json rather than the metadata, which a
// node that has just started may not have applied yet.
func (m *Manager) MinVersion() uint32 { return max(m.dir.Info().Version, 1) }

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
func (m *Manager) DataFormat() uint32 { return max(m.dir.Info().DataFormat, format.DataFormat1) }

// IsAboveFloor reports whether this node knows that the cluster has committed Config.Oldest.
func (m *Manager) IsAboveFloor() bool {
	return Versions{m.MinVersion(), m.DataFormat()}.covers(m.cfg.Oldest)
}

// BelowFloor is the reason that a node gives for refusing commands while IsAboveFloor is false.
const BelowFloor = "no leader has upgraded the cluster's data yet; if that lasts, upgrade all nodes"

// AwaitFloor waits until a command may be forwarded. A leader of release 0.9.0 would stamp it with an older command set for as long
// as a member is absent.
func (m *Manager) AwaitFloor(ctx context.Context) error {
	for {
		_, _, changed := m.node.Leadership.Watch()
		if m.IsAboveFloor() {
			return nil
		}
		if err := m.node.WaitChange(ctx, changed); errors.Is(err, errs.ErrClosed) {
			return err
		} else if err != nil { // callers take the error of a context for an unknown outcome, so leave it out
			return fmt.Errorf("%w: not executed, because %s", errs.ErrNoLeader, BelowFloor)
		}
	}
}

// MetadataIsReady reports whether a leader may accept commands, as far as the metadata goes. That must exist and be above the floor
// and, in a new cluster, enough initial voters must have their votes.
func (m *Manager) MetadataIsReady() bool {
	meta := m.cfg.Metadata()
	// node.json, from which commands are stamped, changes after the metadata. After a recovery, it can also be ahead.
	return meta != nil && meta.InitialVoters == 0 && Versions{meta.Version, meta.DataFormat}.covers(m.cfg.Oldest) && m.IsAboveFloor()
}

// AwaitMetadata blocks a new leader until MetadataIsReady. It returns false if ctx ends first.
func (m *Manager) AwaitMetadata(ctx context.Context) bool {
	for {
		_, _, changed := m.node.Leadership.Watch()
		if m.MetadataIsReady() {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}
