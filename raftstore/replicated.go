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
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/feed"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// Replicated is a node with a replicated value of type S. Commands of type C change it, and have
// results of type R. Its Store is for everything else, such as the members, or work that only the
// leader may do. Don't call Propose: the guarantees of Do don't apply to it.
type Replicated[S, C, R any] struct {
	*Store
	inner *replicated
}

// replicated is all of a Replicated that can do without type parameters, and so is compiled only once.
type replicated struct {
	*Store
	machine *replicatedMachine
	writer  string // identifies this Replicated in the log
	opened  time.Time
	numbers typed.Numbers
	feed    feed.Feed
	// latest is a log index at or after every command that was acknowledged before this node started, or by its Do.
	// It is 0 until the node has heard from a leader.
	latest  position
	serving atomic.Pointer[context.Context] // ends when the node closes or is removed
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
// For a state of more than a few megabytes, set Config.BackgroundSnapshots.
func Replicate[S, C, R any](ctx context.Context, cfg Config, apply func(*S, C) (R, error)) (*Replicated[S, C, R], error) {
	if apply == nil {
		return nil, errors.New("raftstore: Replicate needs an apply function")
	}
	r, err := replicate(ctx, cfg, typed.ProgramOf(apply), reflect.TypeFor[Timers[C]]())
	if err != nil {
		return nil, err
	}
	return &Replicated[S, C, R]{Store: r.Store, inner: r}, nil
}

func replicate(ctx context.Context, cfg Config, program typed.Program, timers reflect.Type) (*replicated, error) {
	if err := checkTypes(program.State, program.Command, program.Result, cfg.Conversions); err != nil {
		return nil, err
	}
	program, err := completeProgram(cfg, program, timers)
	if err != nil {
		return nil, err
	}
	if program.Timers != nil && cfg.Version < firstFeatureVersion {
		return nil, fmt.Errorf("raftstore: a state with Timers needs a Config.Version of at least %d", firstFeatureVersion)
	}
	own := cfg.withDefaults()
	own.Logger = own.Logger.With("node", cfg.NodeID)
	r := &replicated{writer: rand.Text(), opened: time.Now(), latest: position{changed: make(chan struct{})}}
	r.machine = newReplicatedMachine(own, program, &r.feed)
	if r.Store, err = Open(ctx, cfg, r.machine); err != nil {
		return nil, err
	}
	r.serve()
	r.node.Background.Go(r.catchUp)
	r.node.Background.Go(r.compareResults)
	if program.Timers != nil {
		r.node.Background.Go(func() { _ = r.RunWhileLeader(r.node.Gate.Open, r.fireTimers) }) // only fails when the node stops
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
		if c.initOf == nil && c.embedded == nil && c.typed.To != state && c.typed.To != command {
			return fmt.Errorf("raftstore: Conversions[%d] returns %v, but must return the state type %v or the command type %v", i, c.typed.To, state, command)
		}
	}
	return nil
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
	return decodeResult[R](r.inner.do(ctx, &command, nil))
}

// do returns the encoded result of a command.
func (r *replicated) do(ctx context.Context, command any, key *typed.Key) ([]byte, error) {
	data, err := r.machine.Commands.EncodeMessage(command)
	if err != nil {
		return nil, fmt.Errorf("%w: in the command, %w", ErrDataLoss, err)
	}
	if r.machine.program.Timers != nil {
		r.awaitFeature(ctx, typed.FeatureTimers)
	}
	notes := r.machine.Commands.Notes(command)
	a, repeated, err := r.send(ctx, data, notes, key)
	if err == nil && a.Forgotten && !repeated {
		// This node was too far behind to prove that the command is new. Now it knows a later index.
		a, _, err = r.send(ctx, data, notes, key)
	}
	if err != nil {
		return nil, r.explain(ctx, err)
	}
	return a.Result, errorOf(a)
}

func errorOf(a typed.Answer) error {
	switch {
	case a.Forgotten:
		return errs.Unknown(errors.New("the cluster has forgotten this node's latest commands"))
	case a.Reused:
		return fmt.Errorf("%w: it was used for a different command; repeat that command exactly, or use a new key", ErrInvalidKey)
	case a.Lost != "":
		return lostResult(a.Lost)
	case a.Error != nil && a.Causes != nil:
		return &CommandError{*a.Error, new(a.Causes)}
	case a.Error != nil:
		return &CommandError{Text: *a.Error}
	}
	return nil
}

// decodeResult decodes the result of a command, unless it has failed.
func decodeResult[R any](data []byte, failure error) (result R, err error) {
	if failure != nil {
		return result, failure
	}
	if err := json.Unmarshal(data, &result); err != nil {
		return result, lostResult(err.Error())
	}
	return result, nil
}

// send proposes a command under a new number, and retries until it gets a result. repeated reports whether an
// earlier attempt may be in the log too.
func (r *replicated) send(ctx context.Context, command []byte, notes roundtrip.Notes, key *typed.Key) (a typed.Answer, repeated bool, err error) {
	head := typed.EntryHead{Writer: r.writer, Since: max(r.AppliedIndex(), r.latest.get())}
	head.Number, head.Answered = r.numbers.Next()
	defer r.numbers.End(head.Number)
	entry := typed.EncodeEntry(head, notes, command)
	if key != nil {
		key.Command = xxhash.Sum64(command)
		entry = key.Wrap(entry)
	}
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
	r.latest.raise(a.Index)
	return a, repeated, nil
}

// explain adds the reason why retrying stopped to err.
func (r *replicated) explain(ctx context.Context, err error) error {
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
