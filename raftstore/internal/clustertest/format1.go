package clustertest

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// Format1 is a node that stores data format 1, as a Replicated of an earlier release does. It writes the data for the tests that read
// that format. It records neither builds nor outcomes, and its timers fire only before a command.
type Format1[S, C, R any] struct {
	*raftstore.Store
	machine *typed.Machine
	session string
	sent    atomic.Uint64
}

// format1Machine hides from raftstore.Open that a machine is that of a Replicated, so its cluster never switches to data format 2.
type format1Machine struct {
	raftstore.Machine
	typed *typed.Machine
}

func (m format1Machine) Stamp(data []byte, _ uint32) []byte {
	return m.typed.Stamp(data, typed.Support{Timers: len(m.typed.Features()) > 1}) // one feature is keys
}

// OpenFormat1 is like raftstore.Replicate.
func OpenFormat1[S, C, R any](ctx context.Context, cfg raftstore.Config, apply func(*S, C) (R, error)) (_ *Format1[S, C, R], err error) {
	m := raftstore.MachineFor(cfg, apply)
	n := &Format1[S, C, R]{session: rand.Text(), machine: typed.Of(m)}
	n.Store, err = raftstore.Open(ctx, cfg, format1Machine{m, n.machine})
	return n, err
}

// Do is like Replicated.Do.
func (n *Format1[S, C, R]) Do(ctx context.Context, command C) (R, error) {
	return n.DoWithKey(ctx, "", command)
}

// DoWithKey is like Replicated.DoWithKey, with the default limits.
func (n *Format1[S, C, R]) DoWithKey(ctx context.Context, key string, command C) (result R, err error) {
	entry, err := n.encode(key, command)
	if err != nil {
		return result, err
	}
	var out []byte
	err = raftstore.Retry(ctx, n, func() (err error) {
		out, err = n.Propose(ctx, entry)
		return err
	})
	if err != nil {
		return result, err
	}
	resp, err := typed.DecodeResponse(out)
	if resp.Error != nil {
		return result, errors.New(*resp.Error)
	}
	return result, errors.Join(err, n.machine.DecodeResult(&command, &resp, &result))
}

// encode returns the log entry for a command.
func (n *Format1[S, C, R]) encode(key string, command C) ([]byte, error) {
	kind, data, err := n.machine.Commands.Encode(&command)
	notes := roundtrip.Notes{TypeHash: n.machine.Commands.TypeHash()}
	if c, ok := any(command).(raftstore.Command); ok {
		data = fmt.Appendf(nil, `{"commandKind":%q,"args":%s}`, kind, data)
		notes = roundtrip.Notes{TypeHash: notes.TypeHash, Zero: c.StoredZero, Set: c.StoredSet, Binary: c.StoredBinary}
	} else {
		notes = n.machine.Commands.(interface{ Notes(any) roundtrip.Notes }).Notes(&command)
	}
	head := typed.EntryHead{SessionID: n.session, Sequence: n.sent.Add(1), SinceIndex: n.AppliedIndex()}
	if key == "" {
		return typed.EncodeEntry(head, notes, data), err
	}
	limits := typed.KeyLimits{RetentionMs: 24 * 60 * 60 * 1000, MaxKeys: 100_000}
	return typed.Key{Text: key, TypeHash: notes.TypeHash, KeyLimits: limits}.EncodeEntry(head, notes, data), err
}

// Read is like Replicated.Read.
func (n *Format1[S, C, R]) Read(ctx context.Context, read func(*S)) error {
	err := raftstore.Retry(ctx, n, func() error {
		_, err := n.Linearize(ctx)
		return err
	})
	if err != nil {
		return err
	}
	return n.machine.View(ctx, "", func(state any) { read(state.(*S)) })
}
