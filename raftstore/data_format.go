package raftstore

import (
	"cmp"
	"context"
	"strings"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/membership"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// This file has each node's part in a switch from data format 1 to 2. Package membership decides on the switch, and commits
// it as an entry with new metadata. Every node then takes a snapshot in the new format, so that nothing from before the
// switch needs to be replayed again. See "The gate" in internal/typed/FORMAT.md.

// converter converts this node's files once the cluster has switched to data format 2.
type converter struct {
	cfg        *Config
	node       *raftnode.Node
	storage    *storage.Storage
	liveness   *liveness.Monitor
	membership *membership.Manager
	applier    *applier
	compactor  *compactor
	replay     *replayStart

	conversion conversion
}

// ownFormats returns the data formats that a node with this machine supports and asks for. They are zero unless it is a Replicated.
func ownFormats(m Machine, configured uint32) liveness.DataFormats {
	if _, ok := m.(*replicatedMachine); !ok {
		return liveness.DataFormats{}
	}
	return liveness.DataFormats{MaxSupported: format.DataFormat2, Configured: configured}
}

// conversion tracks whether this node still depends on data from before the switch.
type conversion struct {
	due         chan struct{} // holds a value after the metadata has changed
	completedAt atomic.Uint64 // the Metadata.SwitchedAt of the switch that this node has completed, or 0
}

// wake makes convertAfterSwitch look at the metadata again. It does not block.
func (c *conversion) wake() {
	select {
	case c.due <- struct{}{}:
	default:
	}
}

// convertAfterSwitch calls convert and replayStart.advance after each change of the metadata, until they succeed. It runs
// until the node closes. Its progress need not be stored, because a restarted node applies the metadata again.
func (cv *converter) convertAfterSwitch() {
	ctx := cv.node.Gate.Ctx
	for {
		select {
		case <-cv.conversion.due:
		case <-ctx.Done():
			return
		}
		if w := cv.formatWarning(); w != "" {
			cv.node.Logger.Warn("raftstore: this node has an outdated setting", "why", w)
		}
		backoff := retry.Exponential{Min: time.Second, Max: time.Minute}
		for {
			err := cv.convert(ctx)
			if err == nil {
				err = cv.replay.advance(ctx)
			}
			if err == nil || ctx.Err() != nil {
				break
			}
			cv.node.Logger.Warn("raftstore: could not take the snapshot that completes a change of the data format or of logic; retrying",
				"error", err)
			backoff.Wait(ctx)
		}
	}
}

// convert makes sure that neither this node nor a new member replays the entries before the switch. It does nothing if
// there was no switch, or if this node has completed it.
func (cv *converter) convert(ctx context.Context) error {
	switchedAt := cv.applier.metadata.Load().SwitchedAt
	if switchedAt == 0 || switchedAt == cv.conversion.completedAt.Load() {
		return nil
	}
	if cv.storage.Snapshots.LatestIndex() < switchedAt {
		if err := cv.compactor.takeSnapshotUnlessClosing(ctx); err != nil {
			return err
		}
		cv.node.Logger.Info("raftstore: switched to data format 2, and took a snapshot", "index", cv.applier.externalIndex(switchedAt))
	}
	// Delete entry 1, so that a leader sends an empty node its snapshot instead of the log. The other entries stay for
	// followers that lag.
	first, err := cv.storage.Log.FirstIndex()
	if err == nil && first == 1 {
		err = cv.storage.Log.DeleteRange(1, 1)
	}
	if err == nil {
		cv.conversion.completedAt.Store(switchedAt)
	}
	return err
}

// formatWaiting returns Status.DataFormatWaiting. clusterFormat is the cluster's current data format.
func (cv *converter) formatWaiting(clusterFormat uint32) string {
	metadata := cv.applier.metadata.Load()
	switch {
	case cv.applier.typed == nil: // only a Replicated can switch
	case clusterFormat == format.DataFormat1:
		if blockers, asked := cv.membership.FormatSwitchBlockers(); asked {
			return cmp.Or(strings.Join(blockers, "; "), "all members ask for data format 2, but no leader has reached them all yet")
		}
	case metadata.EffectiveDataFormat() < clusterFormat:
		return cv.node.ID + " has yet to catch up"
	case metadata.SwitchedAt > 0:
		return strings.Join(cv.missingSnapshots(metadata.SwitchedAt), "; ")
	}
	return ""
}

// missingSnapshots describes each member that is not known to have completed the switch at the index switchedAt.
func (cv *converter) missingSnapshots(switchedAt uint64) (missing []string) {
	for _, srv := range cv.node.Servers() {
		id := string(srv.ID)
		peer, _ := cv.liveness.Member(id)
		switch isSelf := id == cv.node.ID; {
		case isSelf && cv.conversion.completedAt.Load() == switchedAt: // this node has completed it
		case peer.Eligibility != nil && peer.Eligibility.Converted == switchedAt: // the member reports that it has
		case isSelf || peer.Up:
			missing = append(missing, id+" has yet to take a snapshot in data format 2")
		default:
			missing = append(missing, id+" does not respond and may lack a snapshot in data format 2, so start it or remove it")
		}
	}
	return missing
}

// formatWarning returns a warning if Config.DataFormat promises a rollback that is no longer possible, or else "".
func (cv *converter) formatWarning() string {
	if cv.cfg.DataFormat == format.DataFormat1 && cv.membership.DataFormat() > format.DataFormat1 {
		return "its Config.DataFormat is 1, but the cluster has format 2 and cannot go back; remove the setting"
	}
	return ""
}
