package raftstore

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/stamps"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// LogClock provides the log time: the latest timestamp in the log plus what this node's monotonic
// clock has measured since. Waits that are measured in log time depend neither on adjusted clocks
// nor on differences between nodes. It begins at the first leader's wall-clock time. After all
// nodes were down, it continues from the latest timestamp.
//
// Replicate has its own; see Timed. A Machine that needs one adds Now to each command, as a
// Stamper. It passes the timestamps to Observe in Apply, and the latest one to Reset in Restore.
//
// The zero value is ready to use, and safe for concurrent use.
type LogClock struct {
	// Clock is the node's own clock. Default time.Now.
	Clock func() time.Time

	mu  sync.Mutex
	own reading

	// These are only used by a Replicated, whose nodes tell each other their log time.
	other        reading // of the node that had applied the most
	otherApplied uint64
	replacedAt   uint64 // the index at which the state was last replaced
}

// reading is a log time, with the time on the node's own clock when it was learned.
type reading struct {
	stamp time.Time // zero if there is none yet; then the wall clock is used
	heard time.Time
}

func (r reading) at(now time.Time) time.Time {
	if r.stamp.IsZero() {
		return now
	}
	return r.stamp.Add(now.Sub(r.heard))
}

// advance replaces the reading with a later one.
func (r *reading) advance(to reading) {
	if !to.stamp.IsZero() && (r.stamp.IsZero() || to.stamp.After(r.at(to.heard))) {
		*r = to
	}
}

// Now returns the log time.
func (c *LogClock) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.own.at(c.local())
}

// Observe advances the clock to a timestamp from the log. An earlier timestamp is ignored, because it was
// merely delayed.
func (c *LogClock) Observe(stamp time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.own.advance(reading{stamp, c.local()})
}

// Reset sets the clock to the latest timestamp of a state that replaces the current one. That may be earlier, because
// an archive from another cluster has a log time of its own.
func (c *LogClock) Reset(stamp time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.own = reading{stamp, c.local()}
	if c.otherApplied >= c.replacedAt {
		c.own.advance(c.other)
	}
}

// hear takes over the log time of another node, unless that node may still have a state that was replaced.
func (c *LogClock) hear(stamp time.Time, applied uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if applied < c.replacedAt {
		return
	}
	heard := reading{stamp, c.local()}
	c.own.advance(heard)
	switch {
	case applied > c.otherApplied:
		c.other, c.otherApplied = heard, applied
	case applied == c.otherApplied:
		c.other.advance(heard)
	}
}

// replacing announces that the state is about to be replaced with the one at an index.
func (c *LogClock) replacing(index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.replacedAt = index
}

// knownMs returns the log time in Unix milliseconds, or 0 if the log has none yet.
func (c *LogClock) knownMs() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.own.stamp.IsZero() {
		return 0
	}
	return c.own.at(c.local()).UnixMilli()
}

func (c *LogClock) local() time.Time {
	if c.Clock == nil {
		return time.Now()
	}
	return c.Clock()
}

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
