package raftstore

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// firstFeatureVersion is the lowest Config.Version with timers and keys. A lower one has never been raised, so it
// would not keep out the nodes that lack them.
const firstFeatureVersion = 2

// checkFeature returns ErrTooOld unless all members of a Replicated have a feature.
func (v *versions) checkFeature(f typed.Feature) error {
	if v.applier.typed.InUse(f) {
		return nil
	}
	lowest := v.MinVersion()
	if lowest < firstFeatureVersion {
		return fmt.Errorf("%w: %s need a Config.Version of at least %d on all members", ErrTooOld, f, firstFeatureVersion)
	}
	for _, srv := range v.node.Servers() {
		m, _ := v.liveness.Member(string(srv.ID))
		switch heard := m.Hello.ID != ""; {
		case string(srv.ID) == v.cfg.NodeID:
		case !heard && lowest < v.cfg.Version:
			return fmt.Errorf("%w: %s does not respond, and may not support %s; start it with version %d", ErrTooOld, srv.ID, f, v.cfg.Version)
		case heard && !slices.Contains(m.Hello.Features, string(f)):
			return fmt.Errorf("%w: %s does not support %s; upgrade it, and raise Config.Version so that it cannot be rolled back", ErrTooOld, srv.ID, f)
		}
	}
	return nil
}

// settleTime is how long the members may take to find each other and to record a higher version.
const settleTime = 5 * time.Second

// awaitFeature waits briefly if all members may have just been upgraded, but MinVersion doesn't show it yet.
func (r *replicated) awaitFeature(ctx context.Context, f typed.Feature) {
	holdsBack := func(srv raft.Server) bool {
		m, _ := r.liveness.Member(string(srv.ID))
		return string(srv.ID) != r.cfg.NodeID && (m.Up && m.Hello.Version < r.cfg.Version || !m.Up && time.Since(r.opened) > settleTime)
	}
	const pause = 10 * time.Millisecond
	for range settleTime / pause {
		if r.machine.InUse(f) || r.MinVersion() >= r.cfg.Version || slices.ContainsFunc(r.node.Servers(), holdsBack) || !retry.Sleep(ctx, pause) {
			return
		}
	}
}
