package fsm

import (
	"errors"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/lifecycle"
)

// machine is a lifecycle.Machine whose refusals are results. Its guards return a *RefusedError.
type machine[S comparable, R, A any] struct {
	*lifecycle.Machine[S, string, R, A]
	guards map[string]func(R, A) error
}

func newMachine[S comparable, R, A any](table *Table[S, string], hooks lifecycle.Hooks[S, string, R, A]) machine[S, R, A] {
	return machine[S, R, A]{lifecycle.MustBind(table, hooks), hooks.Guards}
}

// fire returns nil, or the refusal. If both the table and a guard refuse an event, the guard's more specific answer wins.
func (m machine[S, R, A]) fire(record *R, event string, arg A) *fsmpb.Result {
	err := m.Fire(record, event, arg)
	if err == nil {
		return nil
	}
	if guard := m.guards[event]; guard != nil && errors.Is(err, lifecycle.ErrIllegalTransition) {
		err = errors.Join(guard(*record, arg), err)
	}
	if refused, ok := errors.AsType[*RefusedError](err); ok {
		return refuse(refused.Code, "%s", refused.Message)
	}
	return refuse(CodeIllegal, "%v", err)
}

// veto is refuse for a guard.
func veto(c Code, format string, args ...any) error { return ResultError(refuse(c, format, args...)) }

// about adds the record's name to the refusal of an illegal transition. Guards name it themselves.
func about(name string, r *fsmpb.Result) *fsmpb.Result {
	if Code(r.Code) == CodeIllegal {
		r.Message = name + ": " + r.Message
	}
	return r
}
