package raftstore

import (
	"fmt"
	"reflect"
	"time"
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
	// never decreases. It is zero if the leader ran a release of your program without Timed.
	// LogClock explains how the log time differs from the wall clock.
	Now time.Time `json:"logTime,omitzero"`
}

func (t *Timed) setLogTime(now time.Time) { t.Now = now }

type timed interface{ setLogTime(time.Time) }

var _ timed = (*Timed)(nil)

// Now returns this node's estimate of the log time. Use it to decide when to send a command, for
// example one that ends expired leases, and let apply decide by the command's own time. Until the
// node has heard of a command that embeds Timed, this is just the node's clock.
func (r *Replicated[S, C, R]) Now() time.Time { return r.inner.machine.clock.Now().UTC() }

// setLogTime sets the Timed of a command, which may be a struct or a pointer to one.
func setLogTime(command any, now time.Time) {
	if t, ok := command.(timed); ok {
		t.setLogTime(now)
		return
	}
	inner := reflect.ValueOf(command).Elem()
	if t, ok := reflect.TypeAssert[timed](inner); ok && !inner.IsNil() {
		t.setLogTime(now)
	}
}

// usesTimed reports whether commands of type t get the log time. It returns an error if they seem
// to expect it in a place where it never arrives.
func usesTimed(t reflect.Type) (bool, error) {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if reachesTimed(t) {
		return true, nil
	}
	if containsType(t, func(t reflect.Type) bool { return t == reflect.TypeFor[Timed]() }, map[reflect.Type]bool{}) {
		return false, fmt.Errorf("raftstore: %v would never get the log time: the command must be a struct that itself embeds raftstore.Timed, not a pointer to it", t)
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

// reachesTimed reports whether t is Timed, or embeds it without a pointer in between.
func reachesTimed(t reflect.Type) bool {
	if t.Kind() != reflect.Struct || !reflect.PointerTo(t).Implements(reflect.TypeFor[timed]()) {
		return false
	}
	for f := range t.Fields() {
		if f.Anonymous && reachesTimed(f.Type) {
			return true
		}
	}
	return t == reflect.TypeFor[Timed]()
}
