package raftstore

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// This file keeps commands away from members that don't know their kind.

// askKindsLimit is how long a command waits for a member that is not connected to say which kinds it has.
const askKindsLimit = time.Second

// checkKinds sets q.refusedKinds.
func (r *replicated) checkKinds(ctx context.Context, q *request) {
	checked := make([]string, 0, 8)
	for i := range q.count {
		command, _, _ := q.at(i)
		name := command.(*Command).Kind()
		if slices.Contains(checked, name) {
			continue
		}
		checked = append(checked, name)
		if err := r.checkKind(ctx, name); err != nil {
			if q.refusedKinds == nil {
				q.refusedKinds = map[string]error{}
			}
			q.refusedKinds[name] = err
		}
	}
}

// checkKind returns an error unless all members know a kind. Once the log says so, only the connected members count,
// of which one may have been rolled back.
func (r *replicated) checkKind(ctx context.Context, name string) error {
	if !slices.ContainsFunc(r.machine.program.Kinds, func(k *typed.Kind) bool { return k.Name == name }) {
		return fmt.Errorf("%w: this node does not know the kind %q; register it with the Kinds that the node was started with", ErrTooOld, name)
	}
	recorded := r.machine.InUse(typed.FeatureOfKind(name))
	if !recorded {
		if err := r.linearize(ctx); err != nil { // this node may lag, also in its list of members
			return err
		}
		recorded = r.machine.InUse(typed.FeatureOfKind(name))
	}
	for _, srv := range r.node.Servers() {
		p := raftnode.PeerOf(srv)
		m, _ := r.liveness.Member(p.ID)
		switch {
		case p.ID == r.cfg.NodeID || typed.HasKind(m.Hello.KindHashes, name) || recorded && !m.Up:
		case m.Up:
			return lacksKind(p.ID, name)
		default:
			if err := r.askForKind(ctx, p, name); err != nil {
				return err
			}
		}
	}
	return nil
}

// askForKind asks a member that this node is not connected to. It may just have started, or been upgraded.
func (r *replicated) askForKind(ctx context.Context, p raftnode.Peer, name string) error {
	ctx, cancel := context.WithTimeout(ctx, askKindsLimit)
	defer cancel()
	hello, err := r.liveness.Probe(ctx, p)
	// The next check would refuse an empty answer too, but with the wrong advice.
	if err != nil {
		return fmt.Errorf("%w: %s does not respond, and may not know the kind %q; start it with this release, or remove it",
			ErrTooOld, p.ID, name)
	}
	if !typed.HasKind(hello.KindHashes, name) {
		return lacksKind(p.ID, name)
	}
	return nil
}

func lacksKind(id, name string) error {
	return fmt.Errorf("%w: %s does not know the kind %q; upgrade it first", ErrTooOld, id, name)
}

// recordKinds writes to the log which kinds all members know, until that includes all of this node's. It runs on the leader.
func (r *replicated) recordKinds(ctx context.Context, _ uint64) error {
	for {
		var known []string
		complete := true
		for _, k := range r.machine.program.Kinds {
			if r.machine.InUse(typed.FeatureOfKind(k.Name)) {
				continue
			}
			complete = false
			if r.allHaveKind(k.Name) {
				known = append(known, k.Name)
			}
		}
		if len(known) > 0 {
			_, _ = r.ProposeLocal(ctx, typed.KindsEntry(known)) // the next round repeats it if necessary
		}
		if complete || !retry.Sleep(ctx, liveness.EchoInterval/10) {
			return nil
		}
	}
}

// allHaveKind reports whether all other members have said that they know a kind.
func (r *replicated) allHaveKind(name string) bool {
	for _, srv := range r.node.Servers() {
		m, _ := r.liveness.Member(string(srv.ID))
		if string(srv.ID) != r.cfg.NodeID && !typed.HasKind(m.Hello.KindHashes, name) {
			return false
		}
	}
	return true
}
