package raftstore

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/build"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// This file has the two ways in which a leader gives other nodes an exact state: with its checksum, and with a copy.

// errSwitchInterrupted means that a switch has had no effect, because another entry has come between its own.
var errSwitchInterrupted = errors.New("raftstore: another log entry has interrupted the switch of builds; try again")

// beginning returns the entry that begins a switch.
func (sw *switcher) beginning() raft.Log {
	var s format.Switch
	if ms := sw.applier.traits.clock.knownMs(); ms != 0 {
		s.LogTimeMs = ms + 1 // rounded up, so that the log time does not go back
	}
	return s.NoOp()
}

// compareStates commits the checksum of this node's state, and reports whether that has left no need for a copy before the build of
// a member takes over.
func (sw *switcher) compareStates(ctx context.Context, to *build.Standing) (agree bool, err error) {
	a := sw.applier
	ignoresChecksums := func(srv raft.Server) bool {
		peer, _ := sw.liveness.Member(string(srv.ID))
		return peer.Up && peer.Hello.Release < format.ReleaseWithChecksums
	}
	if to.OwnTypes != a.origin.types || sw.builds.findings.anyDiffers() || slices.ContainsFunc(sw.node.Servers(), ignoresChecksums) {
		return false, nil
	}
	if _, err := sw.node.Commit(ctx, sw.beginning()); err != nil {
		return false, err
	}
	began := time.Now()
	s := format.Switch{Index: a.origin.switchBegin.Load() + 1}
	s.ResultsFromMs = a.traits.clock.Now().Add(-sw.cfg.KeyRetention).UnixMilli()
	sum := func() error { s.Checksum = a.machine.exactChecksum(ctx, s.ResultsFromMs); return nil }
	if err := sw.await(ctx, sum); err != nil || s.Checksum == 0 {
		return false, err
	}
	a.origin.suppliedSum.Store(s.Checksum)
	defer a.origin.suppliedSum.Store(0)
	if _, err := sw.node.Commit(ctx, s.NoOp()); err != nil {
		return false, err
	}
	// A member that takes much longer than this node gets a copy, which it can load while commands go on.
	deadline := time.Now().Add(stuckVoterWait/4 + 4*time.Since(began))
	var needsCopy atomic.Bool
	var calls sync.WaitGroup
	for _, srv := range sw.node.Servers() {
		if peer, _ := sw.liveness.Member(string(srv.ID)); peer.Up && string(srv.ID) != sw.node.ID {
			calls.Go(func() {
				needsCopy.CompareAndSwap(false, sw.lacksState(ctx, raftnode.PeerOf(srv), to.Build, s.Index, deadline))
			})
		}
	}
	calls.Wait()
	return !needsCopy.Load() && ctx.Err() == nil, ctx.Err()
}

// lacksState reports whether a member needs a copy after the checksum at an index: it runs the build b, and fails to have this node's state
// by the deadline, or its state differs although it counts as exact. One that does not respond is left to maintain.
func (sw *switcher) lacksState(ctx context.Context, p raftnode.Peer, b format.Build, index uint64, deadline time.Time) bool {
	for {
		switch s := sw.builds.ask(ctx, p); {
		case s == nil, s.Build != b && !s.IsExact():
			return false
		case s.Applied >= index:
			return !s.IsExact() || s.Since != sw.applier.builds().Since || (s.DifferedAt == index && s.OwnTypes == sw.applier.origin.types)
		case time.Now().After(deadline) || !retry.Sleep(ctx, 2*time.Millisecond):
			return s.Build == b
		}
	}
}

// copyState commits the entries of a switch with a state. ctx does not limit the wait for the final one.
func (sw *switcher) copyState(ctx context.Context, s format.Switch) error {
	result, err := sw.node.Commit(ctx, sw.beginning())
	if err != nil {
		return err
	}
	term, _ := result.(uint64)
	begin := sw.applier.origin.switchBegin.Load()
	var state roundtrip.Buffer // the chunks cannot be committed while the machine is locked for writing them
	write := func() error { _, err := sw.applier.machine.WriteSnapshot(cancelableWriter{ctx, &state}); return err }
	if err := sw.await(ctx, write); err != nil {
		return err
	}
	chunks := &chunkWriter{ctx: ctx, node: sw.node, term: term}
	if _, err := chunks.Write(state.Take()); err != nil {
		return err
	}
	if err := chunks.flush(); err != nil {
		return err
	}
	s.Index = begin + uint64(chunks.count) + 1
	sw.applier.origin.supplied.Store(&format.Position{Term: term, Index: s.Index})
	restore := format.Restore{Version: sw.membership.MinVersion(), DataFormat: sw.applier.metadata.Load().EffectiveDataFormat()}
	result, err = sw.node.Commit(sw.node.Gate.Ctx, s.Final(restore))
	rejection, _ := result.(error)
	return cmp.Or(err, rejection)
}

// await calls work, which the program's own code may block, and waits for it until ctx ends.
func (sw *switcher) await(ctx context.Context, work func() error) (err error) {
	done := make(chan error, 1)
	sw.node.Background.Go(func() { done <- work() })
	select {
	case err = <-done:
	case <-ctx.Done():
	}
	return cmp.Or(ctx.Err(), err)
}
