package raftnode

import (
	"errors"
	"math/rand/v2"
	"testing"
)

// Raft's own events come in order. All others may come at any time, and may name an earlier term.
func TestTheInvariantsOfLeadershipHoldAfterAnyEvents(t *testing.T) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 0))
		var l Leadership
		l.init()
		var epochs []*Epoch
		l.OnEpoch = func(ep *Epoch) { epochs = append(epochs, ep) }
		term, raftLeads := uint64(1), false
		ended := make(map[uint64]bool)
		for step := range 60 {
			was := l.View()
			switch e, named := event(r.IntN(int(shutDown))), term-r.Uint64N(2); {
			case r.IntN(100) == 0:
				l.Close()
			case r.IntN(6) == 0:
				l.RenewEpoch()
			case e != elected && e != deposed:
				if l.fire(e, named, errors.ErrUnsupported) && named < was.Term {
					t.Fatalf("seed %d, step %d: an event of term %d has changed %+v to %+v", seed, step, named, was, l.View())
				}
			case raftLeads:
				raftLeads = false
				l.fire(deposed, term, nil)
			default:
				term++
				raftLeads = true
				l.fire(elected, term, nil)
			}
			now := l.View()
			if now.State.Leads() && (!raftLeads || now.Term != term || ended[term]) {
				t.Fatalf("seed %d, step %d: it leads as %+v in term %d; raft leads: %t; ended: %v", seed, step, now, term, raftLeads, ended)
			}
			if was.State == Closed && now.State != Closed {
				t.Fatalf("seed %d, step %d: a closed node has become %+v", seed, step, now)
			}
			ended[now.Term] = !now.State.Leads()
			for i, ep := range epochs {
				if live, want := ep.Ctx.Err() == nil, now.State.Leads() && i == len(epochs)-1; live != want {
					t.Fatalf("seed %d, step %d: epoch %d of %d is live: %t, want %t in %+v", seed, step, i+1, len(epochs), live, want, now)
				}
			}
		}
	}
}
