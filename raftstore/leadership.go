package raftstore

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/election"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/membership"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/workaround"
)

// The leader's tasks run in epochs. raftnode.Leadership begins an epoch with each election, and a restore or a switch begins
// another within the same term. An epoch is confirmed once this node has committed and applied a no-op entry in it. Only then is
// its state known to include everything that was acknowledged before, so linearizable reads and the tasks of RunWhileLeader
// wait for a confirmed epoch.

// epochRunner follows raft's elections, confirms each new epoch, and runs the leader's tasks in it.
type epochRunner struct {
	cfg        *Config
	node       *raftnode.Node
	transport  workaround.Transport
	liveness   *liveness.Monitor
	election   *election.Coordinator
	membership *membership.Manager
	metrics    *metrics
	leader     *leaderState
	campaigner *campaigner
	switcher   *switcher
	reporter   *reporter
	succession *succession
	restorer   *restorer
	takeover   *takeover
}

// leaderState is what a node keeps for the times when it leads.
type leaderState struct {
	watchedTasks syncutil.Tasks // the work within calls of RunWhileLeader that must keep moving
	restoreLock  syncutil.Mutex // held during a restore, and by whatever must not disturb one
	fence        stampFence     // closed while a restore replaces the state
}

// Leader returns the leader known to this node, and this node's term. It may be
// outdated; ok is false if no leader is known.
func (s *Store) Leader() (m Member, term uint64, ok bool) {
	leader := s.node.Leader()
	if leader.ID == "" {
		return Member{}, s.node.Raft.CurrentTerm(), false
	}
	return Member{ID: leader.ID, Addr: leader.Addr, Voter: true}, s.node.Raft.CurrentTerm(), true
}

// WaitLeader waits until this node knows a leader. If that is this node, it also
// waits until it is ready to serve.
func (s *Store) WaitLeader(ctx context.Context) error { return s.node.WaitLeader(ctx) }

// VerifyLeader returns nil if a majority confirmed that this node was the leader
// at some moment during the call. Otherwise it returns ErrNotLeader, ErrClosed or
// the ctx error.
func (s *Store) VerifyLeader(ctx context.Context) error {
	if !s.node.Gate.Enter() {
		return ErrClosed
	}
	defer s.node.Gate.Leave()
	if !s.IsLeader() {
		return s.node.NotLeaderError()
	}
	_, err := s.reader.joinRound(ctx, localOnly)
	return err
}

// RunWhileLeader calls lead whenever this node leads, once for each leadership and
// never twice at the same time. By then, everything acknowledged earlier is applied
// on this node. Restoring an archive ends a leadership and begins a new one in the
// same term, and so may a switch between builds; see Config.Build.
//
// The context of lead ends with the leadership. Then lead must soon return, and
// everything that it started must have stopped, because another node may already
// lead. If it returns an error before that, this node gives up leadership; if no
// other node takes it, lead is called again after a while.
//
// RunWhileLeader returns the ctx error when ctx ends, or ErrClosed when the store
// closes, after lead has returned.
func (s *Store) RunWhileLeader(ctx context.Context, lead func(ctx context.Context, term uint64) error) error {
	return s.epochs.runWhileLeader(ctx, lead)
}

// runWhileLeader implements RunWhileLeader.
func (er *epochRunner) runWhileLeader(ctx context.Context, lead func(ctx context.Context, term uint64) error) error {
	if !er.node.LeaderTasks.Enter() {
		return ErrClosed
	}
	defer er.node.LeaderTasks.Leave()
	backoff := retry.Exponential{Min: minTaskPause, Max: maxTaskPause}
	for {
		ep, term, changed := er.node.Leadership.Watch()
		if ep == nil || !ep.Tasks.Enter() {
			if err := er.node.WaitChange(ctx, changed); err != nil {
				return err
			}
			continue
		}
		if er.runEpoch(ctx, ep, term, lead) {
			backoff.Reset()
		} else {
			er.transferOrBackOff(ctx, ep, backoff.Next())
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
}

// startTask calls runWhileLeader in the background, until the node closes.
func (er *epochRunner) startTask(lead func(ctx context.Context, term uint64) error) {
	er.node.Background.Go(func() { _ = er.runWhileLeader(er.node.Gate.Ctx, lead) }) // only fails when the node stops
}

// runEpoch calls lead, and then waits until the epoch or ctx ends, so that lead runs only once in each epoch. It returns
// false at once if lead fails before that. The caller has entered ep.Tasks, and runEpoch leaves it.
func (er *epochRunner) runEpoch(ctx context.Context, ep *raftnode.Epoch, term uint64, lead func(context.Context, uint64) error) bool {
	defer ep.Tasks.Leave()
	ctx, cancel := context.WithCancel(er.leader.watchedTasks.NewContext(ctx))
	defer cancel()
	defer context.AfterFunc(ep.Ctx, cancel)()
	if err := lead(ctx, term); err != nil && ctx.Err() == nil && ep.Ctx.Err() == nil {
		er.node.Logger.Error("raftstore: leader task failed; giving up leadership", "term", term, "error", err)
		return false
	}
	<-ctx.Done()
	return true
}

// transferOrBackOff gives leadership away after a task has failed. If no other node takes over, it waits for backoff before
// it returns.
func (er *epochRunner) transferOrBackOff(ctx context.Context, ep *raftnode.Epoch, backoff time.Duration) {
	if ctx.Err() == nil && er.succession.transferAway(ctx, taskFailed, "") == nil {
		return
	}
	select {
	case <-time.After(backoff):
	case <-ep.Ctx.Done():
	case <-ctx.Done():
	case <-er.node.Closing:
	}
}

// observe is the filter of a raft.Observer, which makes raft call it synchronously for each observation. It runs on raft's
// own goroutines, so it must never block.
func (er *epochRunner) observe(o *raft.Observation) bool {
	switch o.Data.(type) {
	case raft.RaftState, raft.LeaderObservation:
		er.node.Observe(o.Data)
		defer er.node.Leadership.Notify()
		er.liveness.Refresh()
	}
	er.election.Observe(o.Data)
	return false // the observer has no channel to send to
}

// watchLeadership adapts raft's timeouts, the transport and the metrics to each change of leadership, until the node stops.
func (er *epochRunner) watchLeadership() {
	previous := new(raftnode.View)
	for {
		_, _, changed := er.node.Leadership.Watch()
		current := er.node.Leadership.View()
		er.reporter.observeLeader()
		if current.Term != previous.Term {
			er.metrics.terms.Inc()
		}
		if isLeader := current.State.Leads(); isLeader != previous.State.Leads() {
			er.node.SetTimeouts(liveness.Timers(er.cfg.Profile).Timeouts(isLeader))
		}
		if current != previous && !current.State.Leads() {
			er.transport.OnStepDown()
		}
		previous = current
		select {
		case <-changed:
		case <-er.node.Stopped:
			return
		}
	}
}

// confirmLeadership runs once for each epoch. It commits a no-op entry: once that is applied, so is everything that any
// earlier leader acknowledged. It retries for as long as the epoch lasts, because giving up would leave a leader that
// serves nothing. Before it confirms the epoch, it also waits until package membership lets this node serve, until its build
// may act, and until the metadata is ready.
func (er *epochRunner) confirmLeadership(ep *raftnode.Epoch) {
	for ep.Ctx.Err() == nil {
		term, err := er.commitNoOp(ep.Ctx)
		if err == nil {
			if !er.membership.AwaitMayServe(ep.Ctx) {
				return
			}
			if !er.takeover.takeOver(ep) {
				retry.Sleep(ep.Ctx, er.cfg.Profile.Heartbeat)
				continue
			}
			er.node.Background.Go(func() { er.membership.MaintainMembers(ep) })
			// AwaitMetadata fails only if ep has ended. Leadership.Watch ignores such an epoch, even if it is confirmed.
			if er.membership.AwaitMetadata(ep.Ctx) {
				er.switcher.nameFirstBuild(ep.Ctx)
				er.node.Logger.Info("raftstore: leading", "term", term)
				er.node.Leadership.Confirm(ep)
				er.campaigner.watchTenure(ep)
			}
			return
		}
		if errors.Is(err, ErrClosed) {
			return
		}
		retry.Sleep(ep.Ctx, 5*time.Millisecond)
	}
}

// commitNoOp commits a no-op entry, and returns its term. Unlike raft's own no-op, this entry reaches the applier, and so
// moves the applied index that readers wait for.
func (er *epochRunner) commitNoOp(ctx context.Context) (uint64, error) {
	result, err := er.node.Commit(ctx, format.NoOp(er.restorer.offsetForNoOp()))
	term, _ := result.(uint64)
	return term, err
}
