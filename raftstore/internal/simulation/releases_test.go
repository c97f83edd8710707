package simulation

import (
	"context"
	"iter"
	"sync"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// The later release has added a field to each type. Nothing sets it, so a rollback is always possible.
type (
	laterState struct {
		chain
		Timers raftstore.Timers[laterCommand]
		Note   string
	}
	laterCommand struct {
		order
		Note string
	}
	laterResult struct {
		digests
		Note string
	}
)

func (p *program) startLater(process *sim.Process, cfg raftstore.Config) (sim.Node, error) {
	node, err := raftstore.Replicate(process.Ctx, cfg, func(s *laterState, c laterCommand) (laterResult, error) {
		beginApply(process, cfg.Logger, s.Digest)
		t := s.extend(command{c.order}, func(name string, due time.Time, c command) { s.Timers.Set(name, due, laterCommand{order: c.order}) })
		p.history.executed(cfg.NodeID, command{c.order}, t, true)
		return laterResult{digests: t.digests}, nil
	})
	if err != nil {
		return sim.Node{}, err
	}
	return sim.Node{Store: node.Store, Close: node.Close, Crash: node.Crash, Value: laterNode{node}}, nil
}

// changeRelease makes a host run the other release from its next start.
func (p *program) changeRelease(id string) {
	_, back := p.upgraded.LoadOrStore(id, true)
	if back {
		p.upgraded.Delete(id)
	}
	p.Logf("%s gets the later release: %v", id, !back)
}

// rollOut restarts each node with the other release, and then takes that back on one or more.
func (p *program) rollOut(inj sim.Injection) {
	hosts := append(p.Others(inj.Victim), inj.Victim)
	for _, h := range append(hosts, hosts[inj.RNG.IntN(len(hosts)):]...) {
		p.changeRelease(h.ID)
		p.Stop(sim.Pick(inj.RNG, sim.Shutdown, sim.Kill), h)()
		p.Sleep(min(inj.Duration, time.Second))
	}
}

func TestAReleaseIsRolledOutAndBackDuringFaults(t *testing.T) {
	sim.Run(t, 1, sim.DefaultHardware, withShortLog, func(w *sim.World) {
		w.AwaitHealthy()
		for _, fault := range testutil.Sample([]string{"power"}, []string{"snapshot", "power", "restore"}) {
			var procedure sync.WaitGroup
			procedure.Go(func() { w.Inject("rollout", w.LeadingHost(), time.Second) })
			w.Sleep(1500 * time.Millisecond)
			w.Inject(fault, w.LeadingHost(), time.Second)
			procedure.Wait()
			w.AwaitHealthy()
		}
	})
}

type changes = iter.Seq2[raftstore.Change[command, transition], error]

// replicated is a node of either release, as its clients see it.
type replicated interface {
	Do(context.Context, command) (transition, error)
	DoWithKey(context.Context, string, command) (transition, error)
	DoAll(context.Context, []command) ([]raftstore.Outcome[transition], error)
	Read(context.Context, func(*state)) error
	ReadWithIndex(context.Context, func(*state)) (uint64, error)
	Watch(context.Context, uint64, ...string) changes
	WatchWithLeader(context.Context, uint64, ...string) changes
}

var _, _ replicated = laterNode{}, (*raftstore.Replicated[state, command, transition])(nil)

// laterNode translates between the clients and the later release.
type laterNode struct {
	node *raftstore.Replicated[laterState, laterCommand, laterResult]
}

func (n laterNode) Do(ctx context.Context, c command) (transition, error) {
	r, err := n.node.Do(ctx, laterCommand{order: c.order})
	return transition{r.digests}, err
}

func (n laterNode) DoWithKey(ctx context.Context, key string, c command) (transition, error) {
	r, err := n.node.DoWithKey(ctx, key, laterCommand{order: c.order})
	return transition{r.digests}, err
}

func (n laterNode) DoAll(ctx context.Context, commands []command) (all []raftstore.Outcome[transition], err error) {
	later := make([]laterCommand, len(commands))
	for i, c := range commands {
		later[i].order = c.order
	}
	outcomes, err := n.node.DoAll(ctx, later)
	for _, o := range outcomes {
		all = append(all, raftstore.Outcome[transition]{Result: transition{o.Result.digests}, Err: o.Err})
	}
	return all, err
}

func (n laterNode) Read(ctx context.Context, read func(*state)) error {
	return n.node.Read(ctx, func(s *laterState) { read(&state{chain: s.chain}) })
}

func (n laterNode) ReadWithIndex(ctx context.Context, read func(*state)) (uint64, error) {
	return n.node.ReadWithIndex(ctx, func(s *laterState) { read(&state{chain: s.chain}) })
}

func (n laterNode) Watch(ctx context.Context, after uint64, topics ...string) changes {
	return translated(n.node.Watch(ctx, after, topics...))
}

func (n laterNode) WatchWithLeader(ctx context.Context, after uint64, topics ...string) changes {
	return translated(n.node.WatchWithLeader(ctx, after, topics...))
}

func translated(watch iter.Seq2[raftstore.Change[laterCommand, laterResult], error]) changes {
	return func(yield func(raftstore.Change[command, transition], error) bool) {
		for later, err := range watch {
			change := raftstore.Change[command, transition]{Index: later.Index}
			for _, e := range later.Commands {
				executed := raftstore.Executed[command, transition]{
					Command: command{e.Command.order}, Result: transition{e.Result.digests}, Err: e.Err,
				}
				change.Commands = append(change.Commands, executed)
			}
			if !yield(change, err) {
				return
			}
		}
	}
}
