package raftstore

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"reflect"
	"slices"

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
// has restored. For that, indexes skip far ahead, which needs release 0.7.0 or later on all members.
func (r *Replicated[S, C, R]) Watch(ctx context.Context, after uint64, topics ...string) iter.Seq2[Change[C, R], error] {
	return func(yield func(Change[C, R], error) bool) {
		if err := r.inner.checkWatch(ctx, after, topics); err != nil {
			yield(Change[C, R]{Index: after}, err)
			return
		}
		r.inner.machine.watchers.Add(1)
		defer r.inner.machine.watchers.Add(-1)
		serving, cancel := r.inner.whileServing(ctx)
		defer cancel()
		for index := after; ; {
			change, err := r.nextChange(serving, index, topics)
			if err != nil {
				yield(Change[C, R]{Index: change.Index}, r.inner.whyStopped(ctx, serving, err))
				return
			}
			if index = change.Index; !yield(change, nil) {
				return
			}
		}
	}
}

func (r *replicated) checkWatch(ctx context.Context, after uint64, topics []string) error {
	if len(topics) > 0 && !hasTopics(r.machine.program) {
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

func hasTopics(p typed.Program) bool {
	kindHasTopics := func(k *typed.Kind) bool { return isWatchable(k.Args) || isWatchable(k.Result) }
	return isWatchable(p.Command) || isWatchable(p.Result) || slices.ContainsFunc(p.Kinds, kindHasTopics)
}

func isWatchable(t reflect.Type) bool {
	watchable := reflect.TypeFor[Watchable]()
	return t.Implements(watchable) || reflect.PointerTo(t).Implements(watchable)
}

func (r *Replicated[S, C, R]) nextChange(ctx context.Context, after uint64, topics []string) (Change[C, R], error) {
	entry, err := r.inner.feed.Next(ctx, after, topics)
	if errors.Is(err, ErrTooFarBehind) {
		r.inner.machine.outrun.Add(1)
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
