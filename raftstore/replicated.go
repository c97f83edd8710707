package raftstore

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync/atomic"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// Replicated is a node with a replicated value of type S. Commands of type C change it, and have
// results of type R. Its Store is for everything else, such as the members, or work that only the
// leader may do. Don't call Propose: the guarantees of Do don't apply to it.
type Replicated[S, C, R any] struct {
	*Store
	machine *replicatedMachine[S, C, R]
	writer  string // identifies this Replicated in the log
	numbers typed.Numbers
	latest  atomic.Uint64 // a log index at or after every command that Do has completed
}

// Replicate opens a node whose state is a value of type S, initially its zero value. apply executes a
// command, on every node and in the same order. It must be deterministic: no clock, randomness, I/O or
// map order may influence the state or the result. For the time, see Timed. If it returns an error, it
// should leave the state as it was.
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
// A snapshot encodes and checks the whole state while no command is applied. For a state of more than
// a few megabytes, write a Machine instead, and use Open.
func Replicate[S, C, R any](ctx context.Context, cfg Config, apply func(*S, C) (R, error)) (*Replicated[S, C, R], error) {
	if apply == nil {
		return nil, errors.New("raftstore: Replicate needs an apply function")
	}
	if err := checkTypes(reflect.TypeFor[S](), reflect.TypeFor[C](), reflect.TypeFor[R](), cfg.Conversions); err != nil {
		return nil, err
	}
	own := cfg.withDefaults()
	own.Logger = own.Logger.With("node", cfg.NodeID)
	r := &Replicated[S, C, R]{machine: newReplicatedMachine(own, apply), writer: rand.Text()}
	var err error
	r.Store, err = Open(ctx, cfg, r.machine)
	if err != nil {
		return nil, err
	}
	return r, nil
}

func checkTypes(state, command, result reflect.Type, conversions []Conversion) error {
	for _, t := range []reflect.Type{state, command, result} {
		if field := roundtrip.Unexported(t); field != "" {
			return fmt.Errorf("raftstore: %s would be lost, because JSON omits it: export the field, or tag it `json:\"-\"` if it is only a cache", field)
		}
	}
	for i, c := range conversions {
		if c.typed.To != state && c.typed.To != command {
			return fmt.Errorf("raftstore: Conversions[%d] returns %v, but must return the state type %v or the command type %v", i, c.typed.To, state, command)
		}
	}
	_, err := usesTimed(command)
	return err
}

// CommandError is returned by Do if the apply function returned an error. errors.Is matches that
// error, and those that it wraps, by their texts. errors.As can't match them, and the command's result
// is the zero value. If callers need details, return them as a result, without an error.
type CommandError struct {
	Text   string
	causes *[]string // a pointer, so that the struct is comparable
}

func (e *CommandError) Error() string { return e.Text }

// Is reports whether target has the text of the error, or of one that it wrapped. The command may
// have run on another node, which has only sent the texts.
func (e *CommandError) Is(target error) bool {
	text := typed.ValidText(target.Error())
	return text == e.Text || e.causes != nil && slices.Contains(*e.causes, text)
}

// lostResult is ErrResultLost with the reason.
type lostResult string

var _ interface{ Unwrap() []error } = lostResult("")

func (e lostResult) Error() string { return ErrResultLost.Error() + ": " + string(e) }
func (lostResult) Unwrap() []error { return []error{ErrResultLost, ErrOutcomeUnknown} }

// Do executes a command exactly once and returns its result. It works on any node, and waits for a
// leader if there is none, or until ctx ends; then the error wraps ctx.Err().
//
// A *CommandError comes from your apply function. ErrOutcomeUnknown means that the command may have
// been executed, or still may be, because ctx ended or this node was closed; together with
// ErrResultLost, it was executed. With any other error, such as ErrDataLoss, it was not executed and
// never will be.
func (r *Replicated[S, C, R]) Do(ctx context.Context, command C) (R, error) {
	var result R
	data, err := r.machine.Commands.EncodeMessage(command)
	if err != nil {
		return result, fmt.Errorf("%w: in the command, %w", ErrDataLoss, err)
	}
	notes := r.machine.Commands.Notes(&command)
	a, repeated, err := r.send(ctx, data, notes)
	if err == nil && a.Forgotten && !repeated {
		// This node was too far behind to prove that the command is new. Now it knows a later index.
		a, _, err = r.send(ctx, data, notes)
	}
	switch {
	case err != nil:
		return result, r.explain(ctx, err)
	case a.Forgotten:
		return result, errs.Unknown(errors.New("the cluster has forgotten this node's latest commands"))
	case a.Lost != "":
		return result, lostResult(a.Lost)
	case a.Error != nil && a.Causes != nil:
		return result, &CommandError{*a.Error, &a.Causes}
	case a.Error != nil:
		return result, &CommandError{Text: *a.Error}
	}
	if err := json.Unmarshal(a.Result, &result); err != nil {
		return result, lostResult(err.Error())
	}
	return result, nil
}

// send proposes a command under a new number, and retries until it gets a result. repeated reports whether an
// earlier attempt may be in the log too.
func (r *Replicated[S, C, R]) send(ctx context.Context, command []byte, notes roundtrip.Notes) (a typed.Answer, repeated bool, err error) {
	head := typed.EntryHead{Writer: r.writer, Since: max(r.AppliedIndex(), r.latest.Load())}
	head.Number, head.Answered = r.numbers.Next()
	defer r.numbers.End(head.Number)
	entry := typed.EncodeEntry(head, notes, command)
	var out []byte
	err = Retry(ctx, r.Store, func() (err error) {
		out, err = r.Propose(ctx, entry)
		repeated = repeated || errors.Is(err, ErrOutcomeUnknown)
		return err
	})
	if err != nil {
		return a, repeated, err
	}
	if err := json.Unmarshal(out, &a); err != nil {
		return a, repeated, errs.Unknown(err)
	}
	if a.Index == 0 { // the leader's release doesn't report the index; the result is valid even if this fails
		_ = Retry(ctx, r.Store, func() error {
			at, err := r.reads.join(ctx, r.Store, false)
			a.Index = at.Index
			return err
		})
	}
	for latest := r.latest.Load(); latest < a.Index && !r.latest.CompareAndSwap(latest, a.Index); {
		latest = r.latest.Load()
	}
	return a, repeated, nil
}

// explain adds the reason why retrying stopped to err.
func (r *Replicated[S, C, R]) explain(ctx context.Context, err error) error {
	if failure := r.Err(); failure != nil {
		if failure = fmt.Errorf("%w: %w", ErrClosed, failure); errors.Is(err, ErrOutcomeUnknown) {
			return errs.Unknown(failure)
		}
		return failure
	}
	causes := []error{ctx.Err()}
	select {
	case <-r.node.Closing:
		causes = append(causes, ErrClosed)
	default:
	}
	for _, cause := range causes {
		if cause != nil && !errors.Is(err, cause) {
			err = fmt.Errorf("%w: %w", err, cause)
		}
	}
	return err
}

// Read calls read with the state, which contains everything that was acknowledged on any node
// before. It waits for a leader as Do does. read must neither change nor keep the state, and must
// not call Do, Read or Wait.
func (r *Replicated[S, C, R]) Read(ctx context.Context, read func(*S)) error {
	err := Retry(ctx, r.Store, func() error { _, err := r.Linearize(ctx); return err })
	if err != nil {
		return r.explain(ctx, err)
	}
	r.machine.View(read)
	return nil
}

// Wait returns when the state on this node fulfills a condition. It calls fulfilled as soon as the
// state contains every command that Do has completed on this node, and again after changes. fulfilled
// must neither change nor keep the state, and must not call Do, Read or Wait. Errors: ErrClosed, the
// ctx error.
func (r *Replicated[S, C, R]) Wait(ctx context.Context, fulfilled func(*S) bool) error {
	err := r.applier.applied.wait(ctx, r.latest.Load(), r.node.Closing)
	for err == nil {
		yes, changed := r.machine.Check(fulfilled)
		if yes {
			return nil
		}
		err = r.node.WaitChange(ctx, changed)
	}
	if failure := r.Err(); failure != nil {
		return fmt.Errorf("%w: %w", err, failure)
	}
	return err
}
