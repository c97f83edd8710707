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

// This file has a node's part in a switch of data formats; see "The gate" in internal/typed/FORMAT.md.

// dataFormat returns the format in which to send commands, 1 or 2. It may be ahead of what this node has applied.
func (s *Store) dataFormat() uint32 { return s.membership.DataFormat() }

func (s *Store) ownFormats() liveness.DataFormats {
	if s.applier.typed == nil {
		return liveness.DataFormats{}
	}
	return liveness.DataFormats{Known: format.Data2, Wanted: s.cfg.DataFormat}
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
func (s *Store) convertAfterSwitch() {
	ctx := s.node.Gate.Open
	for {
		select {
		case <-s.conversion.due:
		case <-ctx.Done():
			return
		}
		if w := s.formatWarning(); w != "" {
			s.log.Warn("raftstore: this node has an outdated setting", "why", w)
		}
		for pause := time.Second; ; pause = min(2*pause, time.Minute) {
			err := s.convert(ctx)
			if err == nil || ctx.Err() != nil {
				break
			}
			s.log.Warn("raftstore: could not take the snapshot that completes the switch to data format 2; retrying", "error", err)
			retry.Sleep(ctx, pause)
		}
	}
}

// convert makes sure that neither this node nor a new member replays what precedes the switch.
func (s *Store) convert(ctx context.Context) error {
	at := s.applier.metadata.Load().SwitchedAt
	if at == 0 || at == s.conversion.done.Load() {
		return nil
	}
	if s.storage.Snapshots.LatestIndex() < at {
		if !s.node.Gate.Enter() {
			return ErrClosed
		}
		_, err := s.takeSnapshot(ctx)
		s.node.Gate.Leave()
		if err != nil {
			return err
		}
		s.log.Info("raftstore: switched to data format 2, and took a snapshot", "index", s.applier.show(at))
	}
	// Without the first entry, a leader sends its snapshot to an empty node. The others stay for followers that lag.
	first, err := s.storage.Log.FirstIndex()
	if err == nil && first == 1 {
		err = s.storage.Log.DeleteRange(1, 1)
	}
	if err == nil {
		s.conversion.done.Store(at)
	}
	return err
}

// formatWaiting returns Status.DataFormatWaiting.
func (s *Store) formatWaiting(used uint32) string {
	c := s.applier.metadata.Load()
	switch {
	case s.applier.typed == nil:
	case used == format.Data1:
		if obstacles, asked := s.membership.SwitchObstacles(); asked {
			return cmp.Or(strings.Join(obstacles, "; "), "all members ask for data format 2, but no leader has reached them all yet")
		}
	case c.Format() < used:
		return s.cfg.NodeID + " has yet to catch up"
	case c.SwitchedAt > 0:
		return strings.Join(s.missingSnapshots(c.SwitchedAt), "; ")
	}
	return ""
}

// missingSnapshots describes the members that are not known to have completed the switch at an index.
func (s *Store) missingSnapshots(switchedAt uint64) (missing []string) {
	for _, srv := range s.node.Servers() {
		id := string(srv.ID)
		st, _ := s.liveness.Member(id)
		switch own := id == s.cfg.NodeID; {
		case own && s.conversion.done.Load() == switchedAt:
		case st.Fitness != nil && st.Fitness.Converted == switchedAt:
		case own || st.Up:
			missing = append(missing, id+" has yet to take a snapshot in data format 2")
		default:
			missing = append(missing, id+" does not respond and may lack a snapshot in data format 2, so start it or remove it")
		}
	}
	return missing
}

// formatWarning says if Config.DataFormat promises a rollback that is no longer possible.
func (s *Store) formatWarning() string {
	if s.cfg.DataFormat == format.Data1 && s.dataFormat() > format.Data1 {
		return "its Config.DataFormat is 1, but the cluster has format 2 and cannot go back; remove the setting"
	}
	return ""
}
