package raftstore

import (
	"fmt"
	"reflect"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/embedded"
)

// MachineOf returns the empty Machine of a Replicated with this apply function. It takes Config.Conversions and
// Config.Init, but not Config.Setup.
//
// Deprecated: use MachineFor.
func MachineOf[S, C, R any](apply func(*S, C) (R, error), conversions ...Conversion) Machine {
	return MachineFor(Config{Conversions: conversions}, apply)
}

// Initializer is the type of Config.Init. It is a Conversion, so that MachineOf accepts it.
//
// Deprecated: use Setup.
type Initializer = Conversion

// InitWith is SetupWith for Config.Init.
//
// Deprecated: use SetupWith and Config.Setup.
func InitWith[S any](init func(*S)) Initializer {
	return Initializer{legacy: legacyOption{setup: SetupWith(init)}}
}

// Embed sets Config.Embedded through Config.Conversions. It ignores a value that is not an embedded.Machine.
//
// Deprecated: use Config.Embedded.
func Embed(machine any) Conversion { return Conversion{legacy: legacyOption{embedded: machine}} }

// legacyOption is what InitWith and Embed put in a Conversion, so that it can travel in Config.Init or Config.Conversions.
type legacyOption struct {
	setup    Setup
	embedded any
}

// isSet reports whether the Conversion that holds o comes from InitWith or Embed, rather than from Convert.
func (o legacyOption) isSet() bool { return o.setup.state != nil || o.embedded != nil }

// withLegacyOptions returns a copy of c whose Setup and Embedded are filled in from the results of InitWith and Embed,
// unless they are already set. state is the type of the program's state. If there are several setups, or one for another
// type, it keeps the first that fits and also returns an error.
func (c Config) withLegacyOptions(state reflect.Type) (_ Config, err error) {
	var machine embedded.Machine
	for _, conversion := range append([]Conversion{c.Init}, c.Conversions...) {
		option := conversion.legacy
		if m, ok := option.embedded.(embedded.Machine); ok {
			machine = m
		}
		if option.setup.state == state && c.Setup.run == nil {
			c.Setup = option.setup
		} else if option.setup.state != nil || c.Init.typed.To != nil {
			err = fmt.Errorf("raftstore: Config.Init must be the only initializer, and come from InitWith with a func(*%v)", state)
		}
	}
	if c.Embedded == nil {
		c.Embedded = machine
	}
	return c, err
}
