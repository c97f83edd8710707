package raftstore

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// Change has the commands of one log entry, in the order in which they were executed.
type Change[C, R any] struct {
	Index    uint64 // the same on every node; pass it to Watch to continue after this change
	Commands []Executed[C, R]
}

// Executed is a command, and what Do returned for it. It shares no memory with the state or with other watchers.
type Executed[C, R any] struct {
	Command C
	Result  R
	Err     error
}

// Watchable is implemented by command, argument or result types whose watchers select topics. A command has its own
// topics and those of its result. To support watches on prefixes, return each prefix as a topic.
//
// WatchTopics is called before apply has checked a command. If it panics, the command is executed all the same, and all
// watches of topics end with ErrTooFarBehind.
type Watchable interface {
	WatchTopics() []string
}

var _ typed.Watchable = Watchable(nil)

// Watch yields the commands that are executed after a log index, each once and in order, including those of timers and
// those for which apply returned an error. Get the index from ReadWithIndex or from a Change, on any node.
// With topics, it yields only commands that have one of them (see Watchable), and other commands cost it nothing.
//
// A watcher never holds up commands, and may call any method of the node. Like Wait, it sees only what reaches this
// node. Each node keeps the latest 10,000 commands or 16 MiB, and none from before the snapshot that it last loaded.
//
// Unless the caller stops it, the sequence ends with an error: ErrTooFarBehind, or one of Wait's. The Change
// that comes with it has the index from which to continue. To learn that the node is cut off, use WatchWithLeader.
//
// An index from before a restore or RecoverPeers gives ErrTooFarBehind. So does one from the cluster whose archive this one
// has restored. For that, indexes skip far ahead.
func (r *Replicated[S, C, R]) Watch(ctx context.Context, after uint64, topics ...string) iter.Seq2[Change[C, R], error] {
	return func(yield func(Change[C, R], error) bool) {
		if err := r.inner.checkWatch(ctx, after, topics); err != nil {
			yield(Change[C, R]{Index: after}, err)
			return
		}
		r.inner.machine.Stats.Watchers.Add(1)
		defer r.inner.machine.Stats.Watchers.Add(-1)
		serving, cancel := endingWith(ctx, &r.inner.answering)
		defer cancel()
		for index := after; ; {
			if err := r.inner.checkAnswers(serving); err != nil {
				yield(Change[C, R]{Index: index}, err)
				return
			}
			change, err := r.nextChange(serving, index, topics)
			if !r.inner.mayAnswer() { // even the index of an error may skip commands that have a topic on the other nodes
				continue
			}
			if err != nil {
				yield(Change[C, R]{Index: change.Index}, r.inner.stopCause(ctx, serving, err))
				return
			}
			index = change.Index
			if !yield(change, nil) {
				return
			}
		}
	}
}

// checkWatch validates the arguments of Watch. An index that this node has not applied may come from a node that is ahead
// of it, so the index is rejected only if it is still too high after this node has caught up.
func (r *replicated) checkWatch(ctx context.Context, after uint64, topics []string) error {
	if len(topics) > 0 && !r.machine.program.HasTopics() {
		return errors.New("raftstore: to watch topics, give the command or result type a WatchTopics method")
	}
	if after <= r.AppliedIndex() {
		return nil
	}
	err := r.linearize(ctx)
	if err == nil && after > r.AppliedIndex() {
		return fmt.Errorf("%w: index %d is not from this cluster's log; start again with ReadWithIndex", ErrTooFarBehind, after)
	}
	return err
}

// nextChange waits for the first log entry beyond the index after that has a command with one of the topics. It decodes
// those commands and their results anew, so that watchers share no memory.
func (r *Replicated[S, C, R]) nextChange(ctx context.Context, after uint64, topics []string) (Change[C, R], error) {
	entry, err := r.inner.feed.Next(ctx, after, topics)
	if errors.Is(err, ErrTooFarBehind) {
		r.inner.machine.Stats.WatchersBehind.Add(1)
	}
	change := Change[C, R]{Index: entry.Index}
	for _, c := range entry.Commands {
		if !c.MatchesTopics(topics) {
			continue
		}
		command, err := r.inner.machine.CommandOf(c)
		if err != nil {
			return change, fmt.Errorf("%w: a command at log index %d cannot be decoded: %w", ErrDataLoss, entry.Index, err)
		}
		e := Executed[C, R]{Command: *command.(*C)}
		e.Err = r.inner.decodeResult(command, &typed.Response{TypeHash: c.ResultTypeHash, Result: c.Result}, c.Err, &e.Result)
		change.Commands = append(change.Commands, e)
	}
	return change, err
}

// WatchWithLeader is like Watch, but ends with ErrNoLeader instead of falling silent if this node loses the leader, loses its
// majority, or cannot keep up with the log. Continue on another node, from the index that comes with the error.
//
// The error takes 3 to 4 seconds, so that a failover doesn't cause it. It takes longer if elections do, such as 10 seconds
// with the profile WAN.
func (r *Replicated[S, C, R]) WatchWithLeader(ctx context.Context, after uint64, topics ...string) iter.Seq2[Change[C, R], error] {
	return func(yield func(Change[C, R], error) bool) {
		leaderCtx, cancel := r.inner.untilLeaderLost(ctx)
		defer cancel()
		for change, err := range r.Watch(leaderCtx, after, topics...) {
			if errors.Is(err, context.Canceled) && ctx.Err() == nil && leaderCtx.Err() != nil {
				err = context.Cause(leaderCtx)
			}
			if !yield(change, err) {
				return
			}
		}
	}
}

// A node has lost the leader if a linearizable read takes longer than both of these.
const (
	minLeaderTimeout       = 3 * time.Second
	leaderTimeoutElections = 10 // election timeouts
)

// leaderCheck lets all calls of WatchWithLeader on a node share one linearizable read a second. Without such calls, it does
// nothing.
type leaderCheck struct {
	mu       sync.Mutex // guards the fields below
	running  bool       // a goroutine is in checkLeader
	watchers map[context.Context]context.CancelCauseFunc
}

// untilLeaderLost derives a context that also ends when the node has lost the leader, with an ErrNoLeader as its cause. It
// starts checkLeader if that is not running.
func (r *replicated) untilLeaderLost(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	c := &r.leaderCheck
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.watchers == nil {
		c.watchers = make(map[context.Context]context.CancelCauseFunc)
	}
	c.watchers[ctx] = cancel
	if !c.running && r.node.Gate.Enter() {
		defer r.node.Gate.Leave()
		c.running = true
		r.node.Background.Go(r.checkLeader)
	}
	return ctx, func() {
		cancel(nil)
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.watchers, ctx)
	}
}

// checkLeader makes a linearizable read once a second, and fails all watchers if one times out. It runs for as long as
// there are watchers. Merely knowing a leader would prove too little, because heartbeats also reach a node that receives or
// stores no entries.
func (r *replicated) checkLeader() {
	for running := r.node.Gate.Ctx; r.leaderCheck.keepRunning(); {
		timeout := max(minLeaderTimeout, leaderTimeoutElections*r.election.Timeout())
		ctx, cancel := context.WithTimeout(running, timeout)
		if errors.Is(r.linearize(ctx), context.DeadlineExceeded) { // Watch itself reports that the node is closed or removed
			r.leaderCheck.fail(fmt.Errorf("%w: %s could not catch up with a leader for %v; continue the watch on another node",
				ErrNoLeader, r.cfg.NodeID, timeout.Round(time.Second)))
		}
		cancel()
		if !retry.Sleep(running, liveness.EchoInterval) {
			return
		}
	}
}

// keepRunning reports whether there are still watchers. If not, it records that checkLeader ends, so that the next watcher
// starts it again.
func (c *leaderCheck) keepRunning() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.running = len(c.watchers) > 0
	return c.running
}

// fail ends the contexts of all current watchers with cause.
func (c *leaderCheck) fail(cause error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, cancel := range c.watchers {
		cancel(cause)
	}
}
