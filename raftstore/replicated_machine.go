package raftstore

import (
	"bytes"
	"cmp"
	"io"
	"log/slog"
	"reflect"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// MachineOf returns the empty Machine of a Replicated with this apply function and these
// Config.Conversions, for ExportSnapshot and RecoverPeers.
func MachineOf[S, C, R any](apply func(*S, C) (R, error), conversions ...Conversion) Machine {
	return newReplicatedMachine(Config{Conversions: conversions}, apply)
}

// typedExtras is what the store needs from a replicatedMachine besides Machine.
type typedExtras interface {
	// haltWith sets the function that stops the node. Apply is not called after the node has stopped.
	haltWith(halt func(error))
	// Accept returns an error for a forwarded command that would halt this node if it were applied.
	Accept(data []byte) error
	keepsTime() bool
	logClock() *LogClock
}

// replicatedMachine is the Machine of a Replicated.
type replicatedMachine[S, C, R any] struct {
	*typed.Machine[S, C, R]
	timed      bool // C embeds Timed
	clock      LogClock
	afterApply func(Entry, func() error)
	halt       func(error)
}

var _ interface {
	typedExtras
	Stamper
	RestorePreparer
} = (*replicatedMachine[int, int, int])(nil)

func newReplicatedMachine[S, C, R any](cfg Config, apply func(*S, C) (R, error)) *replicatedMachine[S, C, R] {
	m := &replicatedMachine[S, C, R]{clock: LogClock{Clock: cfg.Clock}, afterApply: cfg.Hooks.AfterApply, halt: func(err error) { panic(err) }}
	inner := typed.Config{Version: cfg.Version, Logger: cmp.Or(cfg.Logger, slog.Default()), Clock: &m.clock}
	for _, c := range cfg.Conversions {
		inner.Conversions = append(inner.Conversions, c.typed)
	}
	var setTime func(*C, time.Time)
	if m.timed, _ = usesTimed(reflect.TypeFor[C]()); m.timed { // Replicate reports the error
		setTime = setLogTime[C]
	}
	m.Machine = typed.NewMachine(inner, apply, setTime)
	return m
}

func (m *replicatedMachine[S, C, R]) haltWith(halt func(error)) { m.halt = halt }
func (m *replicatedMachine[S, C, R]) keepsTime() bool           { return m.timed }
func (m *replicatedMachine[S, C, R]) logClock() *LogClock       { return &m.clock }

func (m *replicatedMachine[S, C, R]) Apply(e Entry) []byte {
	answer, isCommand, err := m.Machine.Apply(e.Index, e.Data)
	if err != nil {
		m.halt(err)
	}
	if isCommand && m.afterApply != nil {
		m.afterApply(e, func() error { _, err := m.Snapshot(); return err })
	}
	return answer
}

func (m *replicatedMachine[S, C, R]) Snapshot() (Snapshot, error) {
	return snapshotOf(m.Machine.Snapshot())
}

func (m *replicatedMachine[S, C, R]) PrepareRestore(a ArchiveMeta, cluster string, state io.Reader) (Snapshot, error) {
	return snapshotOf(m.Machine.PrepareRestore(a.Cluster == cluster, state))
}

func snapshotOf(data []byte, err error) (Snapshot, error) {
	if err != nil {
		return nil, err
	}
	return encoded{bytes.NewReader(data)}, nil
}

type encoded struct{ *bytes.Reader }

func (encoded) Release() {}
