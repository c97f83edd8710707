package raftstore

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
)

const (
	// compareResultsEvery is how often a Replicated with new results compares them with those of the other members.
	compareResultsEvery = time.Second
	// warnEvery is how often it warns about the same member.
	warnEvery = time.Minute

	determinismAdvice = "apply must not depend on map order, the clock, randomness or a cache that a restart loses, " +
		"and nothing else may change the state; a test with storetest names the field"
)

// comparedResults is how far this node has got with another member.
type comparedResults struct {
	index  uint64
	warned time.Time
}

// compareResults compares checksums of the results of a Replicated with those of the other members, until the node
// closes. It writes nothing to the log.
func (vf *verifier) compareResults() {
	members := make(map[string]*comparedResults)
	for ctx := vf.node.Gate.Ctx; retry.Sleep(ctx, compareResultsEvery); {
		var wg sync.WaitGroup
		for _, srv := range vf.node.Servers() {
			p := raftnode.PeerOf(srv)
			m, _ := vf.liveness.Member(p.ID)
			if p.ID == vf.cfg.NodeID || !m.Up || len(m.Hello.Features) == 0 || m.Hello.Version != vf.cfg.Version {
				continue
			}
			done := cmp.Or(members[p.ID], &comparedResults{})
			if members[p.ID] = done; done.index < vf.applier.typed.ResultLog().Last() {
				wg.Go(func() { vf.compareResultsWith(ctx, p, done) })
			}
		}
		wg.Wait()
	}
}

func (vf *verifier) compareResultsWith(ctx context.Context, p raftnode.Peer, done *comparedResults) {
	ctx, cancel := context.WithTimeout(ctx, liveness.SilenceTimeout)
	defer cancel()
	r, err := vf.peers.Call(ctx, p, "Results", wire.Request{Index: done.index, Version: vf.cfg.Version})
	if err != nil {
		return // the next round asks again
	}
	done.index = max(done.index, min(r.Index, vf.applier.applied.get()))
	differ := slices.DeleteFunc(vf.applier.typed.ResultLog().Compare(r.Data), func(index uint64) bool { return index > done.index })
	vf.metrics.mismatches.WithLabelValues(p.ID).Add(float64(len(differ)))
	if len(differ) > 0 && time.Since(done.warned) >= warnEvery {
		done.warned = time.Now()
		vf.log.Warn("raftstore: a command had different results on this node and on another member; "+determinismAdvice,
			"member", p.ID, "index", vf.applier.show(differ[0]), "entries", len(differ))
	}
}

// Results returns the checksums of the results after an index, and an index up to which they are complete.
func (v *service) Results(q *wire.Request, r *wire.Reply) error {
	return v.run(q, r, func(context.Context) error {
		if v.s.applier.typed == nil || q.Version != v.s.cfg.Version {
			return errOtherRelease
		}
		r.Index = v.s.applier.applied.get()
		r.Data = v.s.applier.typed.ResultLog().Encode(q.Index)
		return nil
	})
}
