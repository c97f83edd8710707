package raftstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/feed"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/sender"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// Replicated is a node with a replicated value of type S. Commands of type C change it, and have
// results of type R. Its Store is for everything else, such as the members, or work that only the
// leader may do. Don't call Propose: the guarantees of Do don't apply to it.
type Replicated[S, C, R any] struct {
	*Store
	inner *replicated
	nodeHandle
}

// replicated is all of a Replicated that can do without type parameters, and so is compiled only once.
type replicated struct {
	*Store
	machine *replicatedMachine
	opened  time.Time
	window  *proposal.Window
	backlog backlog
	sender  *sender.Sender
	feed    feed.Feed
	// latest is a log index at or after every command that was acknowledged before this node started, or by its Do.
	// It is 0 until the node has heard from a leader.
	latest  position
	serving atomic.Pointer[context.Context] // ends when the node closes or is removed

	leaderCheck leaderCheck
}

// Replicate opens a node whose state is a value of type S, initially its zero value. apply executes a
// command, on every node and in the same order. It must be deterministic: no clock, randomness, I/O or
// map order may influence the state or the result. For the time, see Timed. If it returns an error, it
// should leave the state as it was. The nodes compare checksums of their results, and warn in their Logger and a
// metric if these differ. Store.Verify compares their states.
//
// A panic in apply ends the process. The command is in the log by then, so it ends the other
// nodes too, and every later start. No data is lost: start a release in which apply handles that
// command, for example by returning an error.
//
// State, commands and results are stored as JSON, so their fields must be exported, or tagged
// `json:"-"` if they are only caches. What JSON would lose or change is never lost silently:
//
//   - Do refuses such a command.
//   - Such a state is not saved as a snapshot. The node keeps serving and keeps its log, and
//     reports the field in its Logger and in Member.Problem.
//   - A node whose types can't hold a stored command or state stops; see Store.Failed. Convert
//     and Dropped are for types that change between releases.
//
// To give each kind of command its own types, pass Kinds.Apply. For a state of more than a few megabytes, set
// Config.BackgroundSnapshots.
func Replicate[S, C, R any](ctx context.Context, cfg Config, apply func(*S, C) (R, error)) (*Replicated[S, C, R], error) {
	if apply == nil {
		return nil, errors.New("raftstore: Replicate needs an apply function")
	}
	r, err := replicate(ctx, cfg, typed.ProgramOf(apply), reflect.TypeFor[Timers[C]]())
	if err != nil {
		return nil, err
	}
	return &Replicated[S, C, R]{Store: r.Store, inner: r, nodeHandle: r.handle()}, nil
}

func replicate(ctx context.Context, cfg Config, program typed.Program, timers reflect.Type) (*replicated, error) {
	program, err := completeProgram(cfg, program, timers)
	if err != nil {
		return nil, err
	}
	if program.Timers != nil && cfg.Version < firstFeatureVersion {
		return nil, fmt.Errorf("raftstore: a state with Timers needs a Config.Version of at least %d", firstFeatureVersion)
	}
	own := cfg.withDefaults()
	own.Logger = own.Logger.With("node", cfg.NodeID)
	warnOfMapKeys(own.Logger, program)
	r := &replicated{opened: time.Now(), window: proposal.NewWindow()}
	r.latest.changed = make(chan struct{})
	r.machine = newReplicatedMachine(own, program, &r.feed)
	if r.Store, err = Open(ctx, cfg, r.machine); err != nil {
		return nil, err
	}
	r.sender = r.newSender()
	r.serve()
	r.node.Background.Go(func() { r.sender.Run(r.node.Closing) })
	r.node.Background.Go(r.catchUp)
	r.node.Background.Go(r.verifier.compareResults)
	r.node.Background.Go(r.restorer.alignOffsets)
	if program.Timers != nil {
		r.node.Background.Go(func() { _ = r.RunWhileLeader(r.node.Gate.Ctx, r.fireTimers) }) // only fails when the node stops
	}
	if len(program.Kinds) > 0 {
		r.node.Background.Go(func() { _ = r.RunWhileLeader(r.node.Gate.Ctx, r.recordKinds) }) // likewise
	}
	return r, nil
}

func checkTypes(p typed.Program) error {
	for _, t := range p.Types() {
		if field := roundtrip.FindUnexportedField(t); field != "" {
			return unexportedError(t, field)
		}
		if err := checkOrderedMaps(t); err != nil {
			return err
		}
	}
	return nil
}

// Do executes a command exactly once and returns its result. It works on any node, and waits for a
// leader if there is none, or until ctx ends; then the error wraps ctx.Err().
//
// A *CommandError comes from your apply function. ErrOutcomeUnknown means that the command may have
// been executed, or still may be, even after later ones, because ctx ended or this node was closed; together with
// ErrResultLost, it was executed. With any other error, such as ErrDataLoss, it was not executed and
// never will be.
//
// Commands that are sent at the same time share log entries, so many callers reach a far higher rate than one. A node works
// on about 16,000 commands or 64 MiB at a time. Further callers wait for their turn, or until ctx ends.
func (r *Replicated[S, C, R]) Do(ctx context.Context, command C) (R, error) {
	c := &oneCommand[C, R]{command: command}
	r.inner.execute(ctx, c, 1, "")
	return c.Result, c.Err
}

// Outcome is what Do would have returned for a command of DoAll.
type Outcome[R any] struct {
	Result R
	Err    error
}

// DoAll executes many commands, much faster than a loop over Do. They are executed in the given order, each exactly
// once, even if the leader changes. It returns an Outcome for each command. Its error is the first one that
// doesn't come from apply, or else the first that does. So if it wraps a *CommandError, all commands were executed.
//
// The commands are not atomic. Those of other callers may be executed between them, and readers may see the state in
// between. A command that fails, because apply returns an error or because it cannot be stored, doesn't stop the others.
//
// If DoAll has to stop, for example because ctx ends, up to 2,048 commands may have ErrOutcomeUnknown, and the rest get an
// error without it. Earlier commands stay executed. So judge each outcome on its own, as you would an error of Do, to
// decide what to send again.
//
// While the leader runs release 0.5.0 or earlier of this package, a follower sends the commands one at a time.
func (r *Replicated[S, C, R]) DoAll(ctx context.Context, commands []C) ([]Outcome[R], error) {
	outcomes := make([]Outcome[R], len(commands))
	r.inner.execute(ctx, &manyCommands[C, R]{commands, outcomes}, len(commands), "")
	var failures firstErrors
	for i := range outcomes {
		failures.note(i, outcomes[i].Err)
	}
	return outcomes, cmp.Or(failures.other, failures.ofApply)
}
