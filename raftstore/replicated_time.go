package raftstore

import (
	"context"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/stamps"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// This file has the types through which the commands of a Replicated receive the leader's timestamps (Timed and Dated), and Timers,
// which execute commands at a later log time.

// Timed gives the commands of a Replicated the log time, for leases and timeouts. Embed it in the
// command type:
//
//	type command struct {
//		raftstore.Timed
//		Claim string
//	}
type Timed struct {
	// Now is set before apply is called, to the log time at which the leader appended the command.
	// It is the same on every node and in every replay, is in UTC with whole milliseconds, and
	// decreases only with a restore. It is zero if the leader ran a release of your program without Timed.
	// LogClock explains how the log time differs from the wall clock; for that, see Dated.
	Now time.Time `json:"logTime,omitzero"`
}

func (t *Timed) setLogTime(now time.Time) { t.Now = now }

// timed is implemented by pointers to the types that embed Timed.
type timed interface{ setLogTime(time.Time) }

var _ timed = (*Timed)(nil)

// Dated gives the commands of a Replicated the leader's wall-clock time, for calendars, such as the date of a booking.
// Embed it as you would Timed; a command may have both.
type Dated struct {
	// WallTime is set before apply is called, to the time on the leader's clock when it appended the command or fired
	// its timer. It is the same on every node and in every replay, and is in UTC with whole milliseconds. Unlike the log
	// time, it doesn't fall behind in an outage. But it is only as right as that clock, and may go backward, so don't use
	// it for timeouts or Timers. It is zero if the leader ran a release of your program without Dated.
	WallTime time.Time `json:"leaderWallTime,omitzero"`
}

func (d *Dated) setWallTime(now time.Time) { d.WallTime = now }

// dated is implemented by pointers to the types that embed Dated.
type dated interface{ setWallTime(time.Time) }

var _ dated = (*Dated)(nil)

// Now returns this node's estimate of the log time. Use it to decide when to send a command, for
// example one that ends expired leases, and let apply decide by the command's own time. Until the
// node has heard of a command with a time, such as one that embeds Timed or has a kind or a key, this is just the node's clock.
func (r *Replicated[S, C, R]) Now() time.Time { return r.inner.machine.clock.Now().UTC() }

// setTimes fills in the Timed and the Dated that a command embeds. command points to a struct, or to a pointer to one.
func setTimes(command any, at typed.Times) {
	if inner := reflect.ValueOf(command).Elem(); inner.Kind() == reflect.Pointer {
		if inner.IsNil() {
			return
		}
		command = inner.Interface()
	}
	if t, ok := command.(timed); ok {
		t.setLogTime(at.Log)
	}
	if d, ok := command.(dated); ok {
		d.setWallTime(at.Wall)
	}
	stamps.Set(command, at.Log, at.Wall)
}

// useTimes records in p which timestamps the leader must add for commands of type t. It returns the function that copies
// them into such a command, or nil if t takes none. Package stamps has the same types for programs that don't link
// raftstore.
func useTimes(p *typed.Program, t reflect.Type) (set func(command any, at typed.Times), err error) {
	for _, h := range []struct {
		holder, setter reflect.Type
		which          string
		needed         *bool
	}{
		{reflect.TypeFor[Timed](), reflect.TypeFor[timed](), "log time", &p.LogTime},
		{reflect.TypeFor[stamps.Timed](), reflect.TypeFor[stamps.HasTimed](), "log time", &p.LogTime},
		{reflect.TypeFor[Dated](), reflect.TypeFor[dated](), "wall-clock time", &p.WallTime},
		{reflect.TypeFor[stamps.Dated](), reflect.TypeFor[stamps.HasDated](), "wall-clock time", &p.WallTime},
	} {
		takes, err := typed.TakesTime(t, h.holder, h.setter, h.which)
		if err != nil {
			return nil, err
		}
		if takes {
			*h.needed = true
			set = setTimes
		}
	}
	return set, nil
}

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
// A release that adds this field to a running cluster must raise Config.Version. Until all members run it, a new timer that
// apply sets is dropped and logged as an error. If the leader runs that release, Do returns ErrResultLost too.
type Timers[C any] struct{ timers[C] }

// timers lets Timers embed the implementation without exporting a field.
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

const (
	// maxTimerSleep is how often the leader writes the log time while timers wait. After a restart of all nodes, the
	// log time continues from the latest entry, so this limits how much later they fire.
	maxTimerSleep = time.Minute
	// timerRetryDelay is the pause after a failed attempt to fire timers.
	timerRetryDelay = 100 * time.Millisecond
)

// fireTimers is a leader task that calls fire whenever a timer is due, and at least every maxTimerSleep while one is
// pending.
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
				retry.Sleep(ctx, timerRetryDelay)
			}
		}
	}
}

// fire commits an entry that has only a timestamp. Each node fires the timers that are due by then when it applies the
// entry, so a repeated or early entry does no harm.
func (r *replicated) fire(ctx context.Context) error {
	if !r.allHaveTimers() {
		return ErrTooOld
	}
	_, err := r.ProposeLocal(ctx, []byte(typed.FireTimersEntry))
	return err
}
