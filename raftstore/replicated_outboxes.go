package raftstore

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// checkOutboxes returns an error unless each outbox in the state is registered once. Otherwise, its messages would get no ids.
func checkOutboxes(p typed.Program) error {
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

// findOutboxes adds the outboxes within v to paths, by their addresses.
func findOutboxes(v reflect.Value, path string, paths map[uintptr]string) error {
	switch {
	case typed.IsOutbox(v.Type()):
		paths[v.Addr().Pointer()] = path
	case !containsType(v.Type(), typed.IsOutbox, map[reflect.Type]bool{}):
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
