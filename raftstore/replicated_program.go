package raftstore

import (
	"cmp"
	"fmt"
	"reflect"

	"github.com/ha-dispatcher/ha-dispatcher/internal/statemachine"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// A program is the user's apply function, together with the types of its state, commands and results. This file has the
// options that complete a program. typed/program_check.go has the checks that run before a node opens.

// Setup is the type of Config.Setup; see SetupWith. The zero value does nothing.
type Setup struct {
	state reflect.Type
	run   func(state any) // takes a pointer to the state
}

// SetupWith returns a Setup that calls setup with the empty state, and with every state that is loaded from a
// snapshot or an archive, before anything else sees it. Use it to create maps that are nil, and to rebuild fields
// tagged `json:"-"`. Nodes load snapshots at different times, so setup must change nothing else in a state that it has
// already seen. Like apply, it must be deterministic.
func SetupWith[S any](setup func(*S)) Setup {
	s := Setup{state: reflect.TypeFor[S]()}
	if setup != nil {
		s.run = func(state any) { setup(state.(*S)) }
	}
	return s
}

// Dropped is the type of a field that a state or command no longer has. Whatever is stored under
// its name is ignored, instead of stopping the node:
//
//	type job struct {
//		Name     string
//		Priority raftstore.Dropped // an int up to version 1
//	}
type Dropped struct{ dropped }

// dropped lets Dropped embed the implementation without exporting a field.
type dropped = roundtrip.Dropped

// Conversion reads a format of an earlier release; see Convert.
type Conversion struct{ typed typed.Conversion }

// Convert returns a conversion for Config.Conversions. New is a type of the program, and Old is what it was in an earlier
// release. The conversion applies wherever New occurs in a state, a command, a result or a timer, if the release that wrote
// the data had a type there that is more like Old than like New. The outermost conversion wins, and what it returns is final.
//
// So a field whose meaning changes needs a new name or a new type. convert must be deterministic, and apply must do with the
// new command what it did with the old. storetest.CheckTypes finds a missing conversion.
func Convert[Old, New any](convert func(Old) New) Conversion {
	return Conversion{typed: typed.Convert(convert)}
}

// ForKinds returns a conversion that applies only to the arguments and results of the kinds with these names, and to
// the types within them. If several kinds take a type that occurs nowhere else, a conversion to it must name its kinds.
// So must each of several conversions to such a type of result.
func (c Conversion) ForKinds(names ...string) Conversion {
	c.typed.Kinds = append([]string{}, names...)
	return c
}

// completeProgram adds the optional parts to a program: its setup, embedded machine, kinds, timestamps and timers. timers
// is the type of Timers for its commands. The program's Err is the first mistake that it finds. The program is usable
// even then, because MachineFor cannot fail.
func completeProgram(cfg Config, p typed.Program, timers reflect.Type) typed.Program {
	var setupErr, commandErr, timersErr error
	p.Embedded, p.ReplaysFrom = statemachine.EmbeddedIn(&cfg), cfg.ReplaysFrom
	if cfg.Setup.state == p.State {
		p.Init = cfg.Setup.run
	} else if cfg.Setup.state != nil {
		setupErr = fmt.Errorf("raftstore: Config.Setup takes a *%v, but must take a *%v", cfg.Setup.state, p.State)
	}
	if p.Command == reflect.TypeFor[Command]() {
		commandErr = findKinds(&p)
	} else {
		p.SetTime, commandErr = useTimes(&p, p.Command)
	}
	if p.Timers, timersErr = typed.FindTimers(p.State, timers); p.Timers != nil && !p.LogTime {
		timersErr = fmt.Errorf("raftstore: the state has Timers, so %v must embed raftstore.Timed", p.Command)
	}
	var conversions []typed.Conversion
	for _, c := range cfg.Conversions {
		conversions = append(conversions, c.typed)
	}
	conversionErr := p.SetConversions(conversions)
	storedErr := p.CheckStoredCommands(reflect.TypeFor[Command](), reflect.TypeFor[Timers[Command]]())
	p.Err = cmp.Or(p.CheckTypes(), commandErr, timersErr, setupErr, storedErr, p.CheckOutboxes(), conversionErr)
	return p
}
