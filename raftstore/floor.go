package raftstore

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/membership"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// A node reads the data of every release, but works only with peers of the last release or a later one, and writes nothing older.
// This file derives that floor from the machine, and checks it before the first start changes a file. Package liveness checks it
// from then on, and package membership raises older data to it. See "The floor" in DESIGN.md.

// oldestVersions returns the oldest command set and data format in which a node with this machine writes.
func (t *traits) oldestVersions() membership.Versions {
	return membership.Versions{CommandSet: t.OldestVersion, DataFormat: t.dataFormat}
}

// floor returns what this node requires of its peers, given its node.json.
func (o *opener) floor(info storage.NodeInfo) liveness.Floor {
	oldest := o.applier.traits.oldestVersions()
	return liveness.Floor{
		CommandSet: oldest.CommandSet, NamesBuild: o.applier.traits.switchesBuilds, InFormat1: info.DataFormat < oldest.DataFormat,
		Upgraded: info.Release > 0,
	}
}

// checkMembersAtFirstStart returns ErrPeerTooOld if the data is from an earlier release, and a member that is below the floor
// responds. So a rolling upgrade that skips a release fails at its first node, which can go back. At later starts, such a member
// is only refused, because it must not keep the others from starting.
func (o *opener) checkMembersAtFirstStart(ctx context.Context, stopped *storage.OfflineStorage) error {
	info := stopped.Dir.Info()
	if info.Release > 0 {
		return nil
	}
	data, _ := (&offline{stopped}).inspect() // damage is reported next, with its remedy
	o.mux.SetHandlers(network.Handlers{
		Self: func() (string, format.Position) { return info.Cluster, format.Position{} }, OnRemoved: func() {},
	})
	ctx, cancel := context.WithTimeout(ctx, liveness.Timers(o.cfg.Profile).ProbeTimeout())
	defer cancel()
	floor, refusals := o.floor(info), make([]error, len(data.Members))
	var probes sync.WaitGroup
	for i, m := range data.Members {
		if m.ID == o.cfg.NodeID {
			continue
		}
		probes.Go(func() {
			switch conn, _, err := floor.Connect(ctx, o.mux, raftnode.Peer{ID: m.ID, Addr: m.Addr}); {
			case err == nil:
				conn.Close()
			case errors.Is(err, ErrPeerTooOld):
				refusals[i] = err
			case info.Cluster == "" && errors.Is(err, network.ErrNoResponse) && !network.IsPacketLoss(err):
				refusals[i] = floor.Refusal(m.ID, "closes the connection, as release 0.1.0 does")
			}
		})
	}
	probes.Wait()
	return cmp.Or(refusals...)
}
