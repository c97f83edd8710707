package raftstore

import (
	"fmt"
	"reflect"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/stamps"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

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

type dated interface{ setWallTime(time.Time) }

var _ dated = (*Dated)(nil)

// Now returns this node's estimate of the log time. Use it to decide when to send a command, for
// example one that ends expired leases, and let apply decide by the command's own time. Until the
// node has heard of a command with a time, such as one that embeds Timed or has a kind or a key, this is just the node's clock.
func (r *Replicated[S, C, R]) Now() time.Time { return r.inner.machine.clock.Now().UTC() }

// setTimes sets the Timed and the Dated of a command, which may be a struct or a pointer to one.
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

// useTimes makes a program's leader add the times that commands of type t take. It returns the function that passes
// them on, or nil if they take none.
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
		takes, err := takesTime(t, h.holder, h.setter, h.which)
		if err != nil {
			return nil, err
		}
		if takes {
			*h.needed, set = true, setTimes
		}
	}
	return set, nil
}

// takesTime reports whether commands of type t embed holder, whose method is in the interface setter. It returns an
// error if they seem to expect the time in a place where it never arrives.
func takesTime(t, holder, setter reflect.Type, which string) (bool, error) {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if reaches(t, holder, setter) {
		return true, nil
	}
	if containsType(t, func(t reflect.Type) bool { return t == holder }, map[reflect.Type]bool{}) {
		return false, fmt.Errorf("raftstore: %v would never get the %s: the command must be a struct that itself embeds %v, "+
			"not a pointer to it", t, which, holder)
	}
	return false, nil
}

// containsType reports whether t or a type within it matches.
func containsType(t reflect.Type, matches func(reflect.Type) bool, seen map[reflect.Type]bool) bool {
	if seen[t] {
		return false
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return containsType(t.Elem(), matches, seen)
	case reflect.Struct:
		for f := range t.Fields() {
			if containsType(f.Type, matches, seen) {
				return true
			}
		}
	}
	return matches(t)
}

// reaches reports whether t is holder, or embeds it without a pointer in between.
func reaches(t, holder, setter reflect.Type) bool {
	if t.Kind() != reflect.Struct || !reflect.PointerTo(t).Implements(setter) {
		return false
	}
	for f := range t.Fields() {
		if f.Anonymous && reaches(f.Type, holder, setter) {
			return true
		}
	}
	return t == holder
}
