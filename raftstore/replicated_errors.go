package raftstore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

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
	text := typed.ToValidUTF8(target.Error())
	return text == e.Text || e.causes != nil && slices.Contains(*e.causes, text)
}

// lostResult is ErrResultLost with the reason.
type lostResult string

var _ interface{ Unwrap() []error } = lostResult("")

func (e lostResult) Error() string { return ErrResultLost.Error() + ": " + string(e) }
func (lostResult) Unwrap() []error { return []error{ErrResultLost, ErrOutcomeUnknown} }

func errorOf(a *typed.Response) error {
	switch {
	case a.Expired:
		return errs.OutcomeUnknown(errors.New("the cluster has forgotten this node's latest commands"))
	case a.KeyForgotten:
		return errs.ErrKeyForgotten
	case a.KeyReused && a.LostReason != "":
		return fmt.Errorf("%w: it was used for a different command %s; if this is the same request, it was executed then, "+
			"so don't send it with a new key", ErrInvalidKey, a.LostReason)
	case a.KeyReused:
		return fmt.Errorf("%w: it was used for a different command; repeat that command exactly, or use a new key", ErrInvalidKey)
	case a.KeyUnverified:
		return errs.OutcomeUnknown(errors.New(a.LostReason + "; nothing was executed now, so read the state to find out what the first command was"))
	case a.LostReason != "":
		return lostResult(a.LostReason)
	case a.Error != nil && a.Causes != nil:
		return &CommandError{*a.Error, new(a.Causes)}
	case a.Error != nil:
		return &CommandError{Text: *a.Error}
	}
	return nil
}

// decodeResult decodes the result of a command into a zero value, unless the command has failed.
func (r *replicated) decodeResult(command any, a *typed.Response, failure error, into any) error {
	if failure != nil {
		return failure
	}
	if err := r.machine.DecodeResult(command, a, into); err != nil {
		return lostResult(err.Error())
	}
	return nil
}

// firstErrors has the first error of each kind among the commands of a DoAll.
type firstErrors struct{ ofApply, other error }

func (f *firstErrors) note(i int, err error) {
	if err == nil {
		return
	}
	first := &f.other
	if _, ok := errors.AsType[*CommandError](err); ok {
		first = &f.ofApply
	}
	if *first == nil {
		*first = fmt.Errorf("commands[%d]: %w", i, err)
	}
}

// explain adds the reason why retrying stopped to err.
func (r *replicated) explain(ctx context.Context, err error) error {
	if failure := r.Err(); failure != nil {
		if failure = fmt.Errorf("%w: %w", ErrClosed, failure); errors.Is(err, ErrOutcomeUnknown) {
			return errs.OutcomeUnknown(failure)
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
