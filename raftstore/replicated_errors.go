package raftstore

import (
	"errors"
	"fmt"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// CommandError is returned by Do if the apply function returned an error. If that is or wraps a remote.Refusal, errors.Is matches it
// by its code, and errors.As finds it. Other errors are matched by their texts, and not by errors.As. The command's result
// is the zero value. If callers need details, return them as a result, without an error.
type CommandError struct {
	Text    string        // the text of the error that apply returned
	causes  *[]string     // a pointer, so that the struct is comparable
	refusal *errs.Refusal // may be nil
}

func (e *CommandError) Error() string { return e.Text }

// Unwrap returns the remote.Refusal, or nil.
func (e *CommandError) Unwrap() error {
	if e.refusal == nil {
		return nil
	}
	return e.refusal
}

// Is reports whether target has the text of the error, or of one that it wrapped. The command may
// have run on another node, which has only sent the texts. Two refusals are not compared by their texts.
func (e *CommandError) Is(target error) bool {
	text := typed.ToValidUTF8(target.Error())
	return errs.MatchesByText(e.refusal, target) && (text == e.Text || (e.causes != nil && slices.Contains(*e.causes, text)))
}

// lostResult is an ErrResultLost whose value is the reason. It also matches ErrOutcomeUnknown.
type lostResult string

var _ interface{ Unwrap() []error } = lostResult("")

func (e lostResult) Error() string { return ErrResultLost.Error() + ": " + string(e) }
func (lostResult) Unwrap() []error { return []error{ErrResultLost, ErrOutcomeUnknown} }

// commandErrorOf returns the error for a response that has one from apply.
func commandErrorOf(resp *typed.Response) *CommandError {
	e := &CommandError{Text: *resp.Error}
	if resp.Causes != nil {
		e.causes = new(resp.Causes)
	}
	if resp.Refusal != "" {
		e.refusal = errs.NewRefusal(resp.Status, resp.Refusal, e.Text)
	}
	return e
}

// errorOf returns the error that a response from the state machine stands for, or nil if the command has succeeded.
func errorOf(resp *typed.Response) error {
	switch {
	case resp.Expired:
		return errs.OutcomeUnknown(errors.New("the cluster has forgotten this node's latest commands"))
	case resp.TooManyKeys:
		return ErrTooManyKeys
	case resp.KindDisabled:
		return ErrKindDisabled
	case resp.KeyForgotten:
		return errs.ErrKeyForgotten
	case resp.KeyReused && resp.LostReason != "":
		return fmt.Errorf("%w: it was used for a different command %s; if this is the same request, it was executed then, "+
			"so don't send it with a new key", ErrInvalidKey, resp.LostReason)
	case resp.KeyReused:
		return fmt.Errorf("%w: it was used for a different command; repeat that command exactly, or use a new key", ErrInvalidKey)
	case resp.KeyUnverified:
		return errs.OutcomeUnknown(errors.New(resp.LostReason +
			"; nothing was executed now, so read the state to find out what the first command was"))
	case resp.LostReason != "":
		return lostResult(resp.LostReason)
	case resp.Error != nil:
		return commandErrorOf(resp)
	}
	return nil
}
