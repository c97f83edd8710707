package raftstore

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// This file has each node's part in a switch from data format 1 to 2. The first leader commits
// it as an entry with new metadata. Every node then takes a snapshot in the new format, so that nothing from before the
// switch needs to be replayed again. See "The switch" in internal/typed/FORMAT.md.

// converter converts this node's files once the cluster has switched to data format 2.
type converter struct {
	node      *raftnode.Node
	storage   *storage.Storage
	applier   *applier
	compactor *compactor
	replay    *replayStart

	conversion conversion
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
