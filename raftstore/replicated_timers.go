package raftstore

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// Timers lets apply ask for commands at later times. Give the state an exported field of this type, where C is the
// command type. That must embed Timed, or be Command:
//
//	type shop struct {
//		Orders map[string]order
//		Timers raftstore.Timers[command]
//	}
//
// When the log time reaches a timer, the timer is removed and apply is called with its command, exactly once,
// whichever node leads by then. Timers fire in the order of their times and names, and before any command with a later
// log time, unless more than 4,096 are due at once. Watch reports their results, and the leader logs their errors.
// Timers are part of the state, so only apply may change them.
//
// The release that adds this field must raise Config.Version, to at least 2. Until all members run it, a new timer that
// apply sets is dropped and logged as an error. If the leader runs that release, Do returns ErrResultLost too.
type Timers[C any] struct{ timers[C] }

type timers[C any] = typed.Timers[C]

// Set schedules a command at a log time, such as c.Now.Add(time.Minute). It replaces any timer of that name.
func (t *Timers[C]) Set(name string, at time.Time, command C) {
	typed.SetTimer(&t.timers, name, at, command)
}

// Cancel removes a timer, and reports whether there was one.
func (t *Timers[C]) Cancel(name string) bool { return typed.CancelTimer(&t.timers, name) }

// Each calls visit for every timer, in the order of their names.
func (t *Timers[C]) Each(visit func(name string, at time.Time, command C)) {
	for _, name := range slices.Sorted(maps.Keys(t.Pending)) {
		if timer, ok := t.Pending[name]; ok { // visit may have canceled it
			visit(name, time.UnixMilli(timer.AtMs).UTC(), timer.Command)
		}
	}
}

var _ typed.AnyTimers = (*Timers[int])(nil)

// findTimers returns a function that finds the Timers in a state, or nil if it has none. It returns an error for
// Timers that would never fire.
func findTimers(state, want reflect.Type) (find func(state any) typed.AnyTimers, err error) {
	isTimers := func(t reflect.Type) bool { return reflect.PointerTo(t).Implements(reflect.TypeFor[typed.AnyTimers]()) }
	hasTimers := func(t reflect.Type) bool { return containsType(t, isTimers, map[reflect.Type]bool{}) }
	if !hasTimers(state) {
		return nil, nil
	}
	if state.Kind() == reflect.Struct {
		fields := slices.DeleteFunc(slices.Collect(state.Fields()), func(f reflect.StructField) bool {
			return !hasTimers(f.Type) || f.Tag.Get("json") == "-"
		})
		if len(fields) == 1 && fields[0].Type == want && fields[0].IsExported() {
			index := fields[0].Index[0]
			return func(s any) typed.AnyTimers {
				return reflect.ValueOf(s).Elem().Field(index).Addr().Interface().(typed.AnyTimers)
			}, nil
		}
	}
	return nil, fmt.Errorf("raftstore: the timers in %v would never fire: the state must itself have exactly one stored field of type %v", state, want)
}

const (
	// maxTimerSleep is how often the leader writes the log time while timers wait. After a restart of all nodes, the
	// log time continues from the latest entry, so this limits how much later they fire.
	maxTimerSleep = time.Minute
	// timerRetry is the pause after timers could not be fired.
	timerRetry = 100 * time.Millisecond
)

// fireTimers appends an entry whenever timers are due. It runs on the leader.
func (r *replicated) fireTimers(ctx context.Context, _ uint64) error {
	for {
		var due <-chan time.Time
		at, ok, changed := r.machine.NextTimer()
		if ok {
			due = time.After(min(at.Sub(r.machine.clock.Now()), maxTimerSleep))
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-due:
			if r.fire(ctx) != nil {
				retry.Sleep(ctx, timerRetry)
			}
		}
	}
}

func (r *replicated) fire(ctx context.Context) error {
	if err := r.versions.checkFeature(typed.FeatureTimers); err != nil {
		return err
	}
	_, err := r.ProposeLocal(ctx, []byte(typed.FireTimersEntry))
	return err
}
