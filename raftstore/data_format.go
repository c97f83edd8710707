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
)

// converter converts this node's files once the cluster has switched to data format 2.
type converter struct {
	*Store
	conversion conversion
}

// This file has a node's part in a switch of data formats; see "The gate" in internal/typed/FORMAT.md.

func (cv *converter) ownFormats() liveness.DataFormats {
	if cv.applier.typed == nil {
		return liveness.DataFormats{}
	}
	return liveness.DataFormats{MaxSupported: format.DataFormat2, Configured: cv.cfg.DataFormat}
}

// conversion tracks whether this node still depends on data from before the switch.
type conversion struct {
	due  chan struct{} // the metadata has changed
	done atomic.Uint64 // Metadata.SwitchedAt, once it does not
}

func (c *conversion) wake() {
	select {
	case c.due <- struct{}{}:
	default:
	}
}

// convertAfterSwitch runs until the node stops. A restarted node applies the metadata again, and so continues its work.
func (cv *converter) convertAfterSwitch() {
	ctx := cv.node.Gate.Ctx
	for {
		select {
		case <-cv.conversion.due:
		case <-ctx.Done():
			return
		}
		if w := cv.formatWarning(); w != "" {
			cv.log.Warn("raftstore: this node has an outdated setting", "why", w)
		}
		backoff := retry.Exponential{Min: time.Second, Max: time.Minute}
		for {
			err := cv.convert(ctx)
			if err == nil || ctx.Err() != nil {
				break
			}
			cv.log.Warn("raftstore: could not take the snapshot that completes the switch to data format 2; retrying", "error", err)
			backoff.Wait(ctx)
		}
	}
}

// convert makes sure that neither this node nor a new member replays what precedes the switch.
func (cv *converter) convert(ctx context.Context) error {
	at := cv.applier.metadata.Load().SwitchedAt
	if at == 0 || at == cv.conversion.done.Load() {
		return nil
	}
	if cv.storage.Snapshots.LatestIndex() < at {
		if !cv.node.Gate.Enter() {
			return ErrClosed
		}
		_, err := cv.archiver.takeSnapshot(ctx)
		cv.node.Gate.Leave()
		if err != nil {
			return err
		}
		cv.log.Info("raftstore: switched to data format 2, and took a snapshot", "index", cv.applier.show(at))
	}
	// Without the first entry, a leader sends its snapshot to an empty node. The others stay for followers that lag.
	first, err := cv.storage.Log.FirstIndex()
	if err == nil && first == 1 {
		err = cv.storage.Log.DeleteRange(1, 1)
	}
	if err == nil {
		cv.conversion.done.Store(at)
	}
	return err
}

// formatWaiting returns Status.DataFormatWaiting.
func (cv *converter) formatWaiting(used uint32) string {
	c := cv.applier.metadata.Load()
	switch {
	case cv.applier.typed == nil:
	case used == format.DataFormat1:
		if obstacles, asked := cv.membership.FormatSwitchBlockers(); asked {
			return cmp.Or(strings.Join(obstacles, "; "), "all members ask for data format 2, but no leader has reached them all yet")
		}
	case c.EffectiveDataFormat() < used:
		return cv.cfg.NodeID + " has yet to catch up"
	case c.SwitchedAt > 0:
		return strings.Join(cv.missingSnapshots(c.SwitchedAt), "; ")
	}
	return ""
}

// missingSnapshots describes the members that are not known to have completed the switch at an index.
func (cv *converter) missingSnapshots(switchedAt uint64) (missing []string) {
	for _, srv := range cv.node.Servers() {
		id := string(srv.ID)
		st, _ := cv.liveness.Member(id)
		switch own := id == cv.cfg.NodeID; {
		case own && cv.conversion.done.Load() == switchedAt:
		case st.Eligibility != nil && st.Eligibility.Converted == switchedAt:
		case own || st.Up:
			missing = append(missing, id+" has yet to take a snapshot in data format 2")
		default:
			missing = append(missing, id+" does not respond and may lack a snapshot in data format 2, so start it or remove it")
		}
	}
	return missing
}

// formatWarning says if Config.DataFormat promises a rollback that is no longer possible.
func (cv *converter) formatWarning() string {
	if cv.cfg.DataFormat == format.DataFormat1 && cv.versions.dataFormat() > format.DataFormat1 {
		return "its Config.DataFormat is 1, but the cluster has format 2 and cannot go back; remove the setting"
	}
	return ""
}
