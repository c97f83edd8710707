package raftstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/feed"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/inside"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/sender"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// A Replicated is a Store whose Machine is a typed.Machine, with a client session on top. This file opens one. Other files
// have its machine (replicated_machine.go), writes (replicated_do.go), reads (replicated_read.go), watches
// (replicated_watch.go), kinds of command (replicated_kinds.go), its options (replicated_program.go),
// and time (replicated_time.go).

// Replicated is a node with a replicated value of type S. Commands of type C change it, and have
// results of type R. Its Store is for everything else, such as the members, or work that only the
// leader may do. Don't call Propose: the guarantees of Do don't apply to it.
type Replicated[S, C, R any] struct {
	*Store
	inner *replicated
	nodeHandle
}

// replicated is the part of a Replicated that needs no type parameters. Keeping it apart means that it is compiled once,
// and not for each program's types.
type replicated struct {
	machineHost
	openedAt time.Time
	window   *proposal.Window // bounds the commands in progress
	// backlog counts the window space of commands that have their responses, but that this node has yet to apply.
	// drainBacklog returns that space to window as the node catches up.
	backlog backlog
	sender  *sender.Sender // this node's client session
	feed    feed.Feed      // the latest commands, for Watch
	handle  nodeHandle
	// observedIndex is a committed log index that covers every command that was acknowledged before this node started, or
	// by its Do. It is 0 until the node has heard from a leader.
	observedIndex watermark
	serving       atomic.Pointer[context.Context] // ends when the node closes or is removed; see maintainContext
	answering     atomic.Pointer[context.Context] // also ends when the node is known to differ

	leaderCheck leaderCheck
}

// Replicate opens a node whose state is a value of type S, initially its zero value. apply executes a
// command, on every node and in the same order. It must be deterministic: no clock, randomness, I/O or
// map order may influence the state or the result. For the time, see Timed. If it returns an error, it
// should leave the state as it was. The nodes compare checksums of their results, and warn in their Logger and a
// metric if these differ. They then compare their states, as Store.Verify does; see ErrStateDiffers.
//
// A panic in apply ends the process. The command is in the log by then, so it ends the other
// nodes too, and every later start. No data is lost: start a release in which apply handles that
// command, or leave the command out with the command line of package operator.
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
// A later release may change apply. It takes effect at one point of the log, or is refused with ErrLogicChanged; see Config.Build
// and Kind.Since.
//
// To give each kind of command its own types, pass Kinds.Apply. A large state is saved from a second copy, so apply must have no
// side effects; see Config.BackgroundSnapshots.
func Replicate[S, C, R any](ctx context.Context, cfg Config, apply func(*S, C) (R, error)) (*Replicated[S, C, R], error) {
	if apply == nil {
		return nil, errors.New("raftstore: Replicate needs an apply function")
	}
	r, err := replicate(ctx, cfg, typed.ProgramOf(apply), reflect.TypeFor[Timers[C]]())
	if err != nil {
		return nil, err
	}
	return &Replicated[S, C, R]{Store: r.Store, inner: r, nodeHandle: r.handle}, nil
}

// replicate is Replicate without type parameters. timers is the type of Timers for the program's commands.
func replicate(ctx context.Context, cfg Config, program typed.Program, timers reflect.Type) (_ *replicated, err error) {
	program = completeProgram(cfg, program, timers)
	if program.Err != nil {
		return nil, program.Err
	}
	resolved := cfg.withDefaults()
	if err := program.CheckVersion(resolved.Version); err != nil {
		return nil, err
	}
	cfg.Logger = resolved.Logger // so that the store and the machine both know when it is blocked
	resolved.Logger = resolved.Logger.With("node", cfg.NodeID)
	program.WarnAboutMapKeys(resolved.Logger)
	r := &replicated{openedAt: time.Now(), window: proposal.NewWindow()}
	r.observedIndex.changed = make(chan struct{})
	r.machine = newReplicatedMachine(resolved, program, &r.feed)
	if r.machine.build, err = buildOf(resolved); err != nil {
		return nil, err
	}
	resolved.Logger.Info("raftstore: starting", "build", r.machine.build.String())
	// openWithTasks gets the raw cfg, because it applies the defaults itself and must see what was left unset: only a zero
	// DiskDeadline makes the deadline adaptive.
	if _, err := openWithTasks(ctx, cfg, r.machine, func(s *Store) { r.start(s, program) }); err != nil {
		return nil, err
	}
	return r, nil
}

// start connects r to its store, and launches the background goroutines that the program needs.
func (r *replicated) start(s *Store, program typed.Program) {
	r.Store = s
	r.sender = r.newSender()
	r.maintainContext(&r.serving, r.reporter.removalErr)
	r.maintainContext(&r.answering, func() error { return cmp.Or(r.reporter.removalErr(), r.checkAnswers(r.node.Gate.Ctx)) })
	r.node.Background.Go(func() { r.sender.Run(r.node.Closing) })
	r.node.Background.Go(r.switcher.maintain)
	r.node.Background.Go(r.saveWhileIdle)
	r.node.Background.Go(func() {
		r.initObservedIndex()
		if r.findings.isSuspect() && !r.applier.awaitsState() && r.cfg.VerifyInterval >= 0 {
			r.verifier.verifyOnce() // the leader's next comparison may come after verdictWait
		}
	})
	r.node.Background.Go(r.verifier.compareResults)
	r.epochs.startTask(r.restorer.alignOffsets)
	if program.Timers != nil {
		r.epochs.startTask(r.fireTimers)
	}
	if len(program.Kinds) > 0 {
		r.epochs.startTask(r.recordKinds)
	}
	r.handle = r.newHandle()
}

// maintainContext sets current, and starts a goroutine that ends that context when check fails or the node closes.
func (r *replicated) maintainContext(current *atomic.Pointer[context.Context], check func() error) {
	renew := func() context.CancelCauseFunc {
		ctx, cancel := context.WithCancelCause(context.Background())
		current.Store(&ctx)
		return cancel
	}
	stop := renew()
	r.node.Background.Go(func() {
		for retry.Tick(r.node.Gate.Ctx, liveness.EchoInterval) {
			if err := check(); err != nil {
				stop(err)
				stop = renew() // the cause may go away
			}
		}
		<-r.node.Closing
		stop(ErrClosed)
	})
}

// endingWith derives a context that also ends with current, which is r.serving or r.answering. Pass errors that it may have caused to
// stopCause.
func endingWith(ctx context.Context, current *atomic.Pointer[context.Context]) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	serving := *current.Load()
	stop := context.AfterFunc(serving, func() { cancel(context.Cause(serving)) })
	return ctx, func() { stop(); cancel(nil) }
}

// stopCause returns err, unless that is merely the error of serving, a context that endingWith has derived from ctx. It
// then returns why serving has ended: the error of ctx, ErrRemoved, ErrStateDiffers or ErrClosed, together with any failure of the node.
func (r *replicated) stopCause(ctx, serving context.Context, err error) error {
	if err == nil || !errors.Is(err, serving.Err()) {
		return err
	}
	err = cmp.Or(ctx.Err(), context.Cause(serving))
	if failure := r.Err(); failure != nil {
		return fmt.Errorf("%w: %w", err, failure)
	}
	return err
}

// A Replicated and a Kind embed these handles, through which the packages outbox and httpapi reach internals that are not
// exported.
type (
	nodeHandle = inside.Handle[inside.Node]
	kindHandle = inside.Handle[typed.Kind]
)

// newHandle returns this node's nodeHandle, and starts to watch over the outboxes that use it. It must be called only once.
func (r *replicated) newHandle() nodeHandle {
	node := &inside.Node{
		Machine: r.machine.Machine, Logger: r.log, Registerer: r.cfg.Registerer, ID: r.cfg.NodeID,
		AttemptsAt: r.attemptsAt, RecordAttempts: r.recordAttempts, Deliveries: semaphore.NewWeighted(inside.AllDeliveries),
		Cluster: func() string {
			if metadata := r.applier.metadata.Load(); metadata != nil {
				return metadata.Cluster
			}
			return ""
		},
		Read:        r.readWithIndex,
		IndexOffset: func() uint64 { return r.applier.metadata.Load().Offset().Add },
		Do: func(ctx context.Context, key string, command any) (any, error) {
			cmd := &oneCommand[Command, any]{command: command.(Command)}
			r.execute(ctx, cmd, 1, key)
			return cmd.Result, cmd.Err
		},
		// err must be a non-nil *CommandError, or CausesOf panics. It is declared as any because package inside cannot
		// import this one.
		CausesOf: func(err any) []string {
			if causes := err.(*CommandError).causes; causes != nil {
				return *causes
			}
			return nil
		},
	}
	if len(r.machine.program.Outboxes) > 0 {
		watch := func(ctx context.Context, _ uint64) error { return r.watchOutboxes(ctx, node) }
		r.epochs.startTask(watch)
		r.epochs.startTask(r.machine.WatchHeld)
	}
	return inside.Wrap(node)
}

// outboxGracePeriod is how long a leader may leave an outbox without a call of Run before it warns.
const outboxGracePeriod = 5 * time.Second

// watchOutboxes is a leader task that warns of the outboxes that this node does not deliver. No other node does while it leads.
func (r *replicated) watchOutboxes(ctx context.Context, node *inside.Node) error {
	defer r.reporter.neglectedWork.Store(nil)
	for retry.Sleep(ctx, outboxGracePeriod) {
		var idle []string
		for _, k := range r.machine.program.Kinds {
			if _, running := node.Outboxes.Load(k); k.Outbox != nil && !running {
				idle = append(idle, k.Name)
			}
		}
		if len(idle) == 0 {
			r.reporter.neglectedWork.Store(nil)
			continue
		}
		warning := fmt.Sprintf("it leads, but delivers no messages of the outboxes %q; call their Run on every node", idle)
		if previous := r.reporter.neglectedWork.Swap(&warning); previous == nil || *previous != warning {
			r.log.Warn("raftstore: this node needs attention", "why", warning)
		}
	}
	return nil
}
