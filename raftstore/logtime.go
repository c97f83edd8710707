package raftstore

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/stamps"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// Apply must not read a clock, so time enters the state machine only as timestamps that the leader adds to commands. This
// file has the clock behind those timestamps (LogClock), the types through which the commands of a Replicated receive them
// (Timed and Dated), and Timers, which execute commands at a later log time.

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

	mu  sync.Mutex // guards the fields below
	own clockReading

	// Only a Replicated uses the remaining fields. Its nodes tell each other their log time when they connect, because the
	// log does not record the time that has passed since its last command.
	peer        clockReading  // from the node that had applied the most
	peerApplied uint64        // that node's applied index
	replacedAt  uint64        // the index at which the state was last replaced, or the log time has last stood still
	pausedAt    time.Time     // on the node's own clock; zero unless a switch of builds is running
	pauses      time.Duration // the sum of the earlier ones
}

// clockReading is a log time, together with the time on the node's own clock at which it was observed.
type clockReading struct {
	stamp      time.Time // zero if there is none yet; then the wall clock is used
	observedAt time.Time
}

// at extrapolates the reading to the time now on the node's own clock.
func (r clockReading) at(now time.Time) time.Time {
	if r.stamp.IsZero() {
		return now
	}
	return r.stamp.Add(now.Sub(r.observedAt))
}

// advance replaces r with to, if that makes the log time later.
func (r *clockReading) advance(to clockReading) {
	if !to.stamp.IsZero() && (r.stamp.IsZero() || to.stamp.After(r.at(to.observedAt))) {
		*r = to
	}
}

// Now returns the log time.
func (c *LogClock) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.own.at(c.running())
}

// Observe advances the clock to a timestamp from the log. An earlier timestamp is ignored, because it was
// merely delayed.
func (c *LogClock) Observe(stamp time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.own.advance(clockReading{stamp, c.running()})
}

// Reset sets the clock to the latest timestamp of a state that replaces the current one. That may be earlier, because
// an archive from another cluster has a log time of its own.
func (c *LogClock) Reset(stamp time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.own = clockReading{stamp, c.running()}
	// A peer that had already reached the new state has the same history, and may know a later time.
	if c.peerApplied >= c.replacedAt {
		c.own.advance(c.peer)
	}
}

// observePeer advances the clock to the log time of another node, which has applied the given index. It ignores a node that
// may still have the state from before the latest replacement, whose log time may be unrelated.
func (c *LogClock) observePeer(stamp time.Time, applied uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if applied < c.replacedAt {
		return
	}
	received := clockReading{stamp, c.running()}
	c.own.advance(received)
	switch {
	case applied > c.peerApplied:
		c.peer, c.peerApplied = received, applied
	case applied == c.peerApplied:
		c.peer.advance(received)
	}
}

// beforeRestore records that the state is about to be replaced with the one at an index. Reset follows.
func (c *LogClock) beforeRestore(index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.replacedAt = index
}

// preserve returns a function that undoes any Reset in between, unless that has made the log time later.
func (c *LogClock) preserve() (restore func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.own
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.own.advance(before)
	}
}

// knownMs returns the log time in Unix milliseconds, or 0 if the log has none yet.
func (c *LogClock) knownMs() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.own.stamp.IsZero() {
		return 0
	}
	return c.own.at(c.running()).UnixMilli()
}

// pause makes the log time stand still at a timestamp from the entry at an index. That may set it back on a node that was behind, so the
// nodes that have yet to apply the entry no longer count.
func (c *LogClock) pause(index uint64, stamp time.Time) {
	c.mu.Lock()
	if c.pausedAt.IsZero() {
		c.pausedAt = c.local()
	}
	c.replacedAt = index
	c.mu.Unlock()
	c.Reset(stamp)
}

// resume makes the log time go on from where it stood. It must follow pause.
func (c *LogClock) resume() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pauses += c.local().Sub(c.pausedAt)
	c.pausedAt = time.Time{}
}

// running reads the node's own clock, without the pauses. The caller holds mu.
func (c *LogClock) running() time.Time {
	if c.pausedAt.IsZero() {
		return c.local().Add(-c.pauses)
	}
	return c.pausedAt.Add(-c.pauses)
}

// local reads the node's own clock.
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
		takes, err := takesTime(t, h.holder, h.setter, h.which)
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

// takesTime reports whether commands of type t embed holder, such as Timed, whose method is in the interface setter. It
// returns an error if t contains holder in a place where the time would never be set. which names the time for that error.
func takesTime(t, holder, setter reflect.Type, timeName string) (bool, error) {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if embedsByValue(t, holder, setter) {
		return true, nil
	}
	if containsType(t, func(t reflect.Type) bool { return t == holder }, map[reflect.Type]bool{}) {
		return false, fmt.Errorf("raftstore: %v would never get the %s: the command must be a struct that itself embeds %v, "+
			"not a pointer to it", t, timeName, holder)
	}
	return false, nil
}

// embedsByValue reports whether t is holder, or embeds it without a pointer in between, such that setter's method is
// promoted to t.
func embedsByValue(t, holder, setter reflect.Type) bool {
	if t.Kind() != reflect.Struct || !reflect.PointerTo(t).Implements(setter) {
		return false
	}
	for f := range t.Fields() {
		if f.Anonymous && embedsByValue(f.Type, holder, setter) {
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

// findTimers returns a function that locates the Timers in a state, or nil if the type state has none. want is the type of
// Timers for the program's commands. It returns an error for Timers that would never fire.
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
	if !r.versions.allHaveTimers() {
		return ErrTooOld
	}
	_, err := r.ProposeLocal(ctx, []byte(typed.FireTimersEntry))
	return err
}
