package typed

import (
	"encoding"
	"fmt"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/fingerprint"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// This file has the checks that run before a node opens. They reject types that JSON would store incompletely, and features that
// are set up so that they could never work.

// CheckTypes returns an error if one of the program's types has a field that JSON would omit, an unusable ordered map, or a
// part that Go 1.26 has stored differently.
func (p Program) CheckTypes() error {
	for _, t := range p.Types() {
		if field := roundtrip.FindUnexportedField(t); field != "" {
			return unexportedError(t, field)
		}
		if err := checkOrderedMaps(t); err != nil {
			return err
		}
		if err := roundtrip.CheckStoredAsBefore(t); err != nil {
			return fmt.Errorf("raftstore: %w", err)
		}
	}
	return nil
}

// unexportedError returns the error for an unexported field within t, with advice. field is qualified with the name of its
// struct type.
func unexportedError(t reflect.Type, field string) error {
	for _, part := range fingerprint.WalkTypes(t, nil) {
		if fingerprint.IsProtobuf(part) && strings.HasPrefix(field, part.String()+".") {
			return fmt.Errorf("raftstore: %v is a protobuf message, which JSON cannot store: "+
				"use a protovalue.Message[*%[1]v] from package raftstore/protovalue instead", part)
		}
	}
	return fmt.Errorf("raftstore: %s would be lost, because JSON omits it: "+
		"export the field, or tag it `json:\"-\"` if it is only a cache", field)
}

// checkOrderedMaps returns an error for an ordered map within t that cannot be used, even if it is only a cache.
func checkOrderedMaps(t reflect.Type) error {
	var err error
	isUnusable := func(part reflect.Type) bool {
		err = anymap.CheckType(part)
		return err != nil
	}
	if containsType(t, isUnusable, map[reflect.Type]bool{}) {
		return fmt.Errorf("raftstore: in %v, %w", t, err)
	}
	return nil
}

// WarnAboutMapKeys logs a warning for each map whose keys JSON cannot store. That is not an error, because the program
// works as long as it stores no such map.
func (p Program) WarnAboutMapKeys(log *slog.Logger) {
	warnAbout := func(what string, t reflect.Type) {
		for path, part := range fingerprint.WalkTypes(t, nil) {
			if part.Kind() == reflect.Map && !fingerprint.IsOpaque(part) && !isJSONKey(part.Key()) {
				log.Warn("raftstore: JSON cannot store the keys of a map, so a snapshot, command or result that contains it will be refused; "+
					"use strings or integers as keys, or give their type MarshalText (with a value receiver) and UnmarshalText",
					"in", what, "field", path, "key", part.Key().String())
			}
		}
	}
	warnAbout("state", p.State)
	warnAbout("command", p.Command)
	warnAbout("result", p.Result)
	for _, k := range p.Kinds {
		warnAbout("command "+k.Name, k.Args)
		warnAbout("result of "+k.Name, k.Result)
	}
}

// isJSONKey reports whether encoding/json can both write and read map keys of type t.
func isJSONKey(t reflect.Type) bool {
	if zero := reflect.Zero(t); t.Kind() == reflect.String || zero.CanInt() || zero.CanUint() {
		return true
	}
	return t.Implements(reflect.TypeFor[encoding.TextMarshaler]()) &&
		reflect.PointerTo(t).Implements(reflect.TypeFor[encoding.TextUnmarshaler]())
}

// CheckOutboxes returns an error unless each outbox in the state is registered exactly once. Otherwise, its messages would
// get no ids. It matches the outbox fields with their registrations by their addresses in a new state. It also checks
// that Setup adds no messages to that state.
func (p Program) CheckOutboxes() error {
	state := reflect.New(p.State)
	paths := map[uintptr]string{}
	if err := findOutboxes(state.Elem(), "state", paths); err != nil {
		return err
	}
	for _, k := range p.Kinds {
		if k.Outbox == nil {
			continue
		}
		address := reflect.ValueOf(k.Outbox.Locate(state.Interface())).Pointer()
		if paths[address] == "" {
			return fmt.Errorf("raftstore: the outbox %q must be a stored field of the state that no other name is registered for", k.Name)
		}
		delete(paths, address)
	}
	if len(paths) > 0 {
		return fmt.Errorf("raftstore: the messages in %s would never be delivered; pass it and the program's Kinds to outbox.Register",
			strings.Join(slices.Sorted(maps.Values(paths)), " and "))
	}
	if len(p.Outboxes) > 0 && p.Init != nil {
		p.Init(state.Interface())
	}
	return p.CheckNoNewMessages(state.Interface())
}

// findOutboxes adds the path of each outbox within v to paths, by its address. path is that of v. It returns an error for
// an outbox that is not reached through struct fields alone.
func findOutboxes(v reflect.Value, path string, paths map[uintptr]string) error {
	switch {
	case IsOutbox(v.Type()):
		paths[v.Addr().Pointer()] = path
	case !containsType(v.Type(), IsOutbox, map[reflect.Type]bool{}):
	case v.Kind() != reflect.Struct:
		return fmt.Errorf("raftstore: %s has an outbox in a collection or behind a pointer; make it a field of the state", path)
	default:
		for field, value := range v.Fields() {
			if field.Tag.Get("json") == "-" {
				continue
			}
			if err := findOutboxes(value, path+"."+field.Name, paths); err != nil {
				return err
			}
		}
	}
	return nil
}

// CheckStoredCommands returns an error if a program stores a Command anywhere but in the state's Timers. Only there would its
// arguments be converted after an upgrade. command is the type raftstore.Command, and timers is raftstore.Timers[raftstore.Command].
func (p Program) CheckStoredCommands(command, timers reflect.Type) error {
	types := []reflect.Type{p.State, p.Result}
	if len(p.Kinds) == 0 {
		types = append(types, p.Command)
	}
	for _, k := range p.Kinds {
		types = append(types, k.Args, k.Result)
	}
	i := slices.IndexFunc(types, func(t reflect.Type) bool {
		isCommand := func(t reflect.Type) bool { return t == command }
		// Marking the timers as seen makes the search skip them.
		return containsType(t, isCommand, map[reflect.Type]bool{timers: true})
	})
	if i >= 0 {
		return fmt.Errorf("raftstore: %v contains a raftstore.Command, which only the state's Timers may; store its arguments instead", types[i])
	}
	return nil
}

// TakesTime reports whether commands of type t embed holder, such as Timed, whose method is in the interface setter. It
// returns an error if t contains holder in a place where the time would never be set. timeName names the time for that error.
func TakesTime(t, holder, setter reflect.Type, timeName string) (bool, error) {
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

// FindTimers returns a function that locates the Timers in a state, or nil if the type state has none. want is the type of
// Timers for the program's commands. It returns an error for Timers that would never fire.
func FindTimers(state, want reflect.Type) (find func(state any) AnyTimers, err error) {
	isTimers := func(t reflect.Type) bool { return reflect.PointerTo(t).Implements(reflect.TypeFor[AnyTimers]()) }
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
			return func(s any) AnyTimers {
				return reflect.ValueOf(s).Elem().Field(index).Addr().Interface().(AnyTimers)
			}, nil
		}
	}
	return nil, fmt.Errorf("raftstore: the timers in %v would never fire: the state must itself have exactly one stored field of type %v", state, want)
}

// HasTopics reports whether any command, argument or result type of the program is Watchable.
func (p Program) HasTopics() bool {
	kindHasTopics := func(k *Kind) bool { return isWatchable(k.Args) || isWatchable(k.Result) }
	return isWatchable(p.Command) || isWatchable(p.Result) || slices.ContainsFunc(p.Kinds, kindHasTopics)
}

// isWatchable reports whether t or a pointer to it implements Watchable.
func isWatchable(t reflect.Type) bool {
	watchable := reflect.TypeFor[Watchable]()
	return t.Implements(watchable) || reflect.PointerTo(t).Implements(watchable)
}

// containsType reports whether t or a type within it matches. For pointers, slices, arrays and maps, it tests only the
// element type. It skips the types in seen, and adds those that it visits, so that it ends for recursive types.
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
