package typed

import (
	"bytes"
	"errors"
	"math"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/statemachine"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/fingerprint"
)

// notebook is an embedded machine that notes what happens to it. Each of its commands sets a timer of a tally.
type notebook struct {
	statemachine.Embedded
	version uint32
	text    string
	err     error
}

func (n *notebook) Version() uint32   { return n.version }
func (n *notebook) Snapshot() []byte  { return []byte(n.text) }
func (n *notebook) Recover(time.Time) { n.text += " recovered" }

func (n *notebook) Apply(e statemachine.Entry, execute func(any) error) ([]byte, error) {
	n.text += string(e.Command)
	return nil, errors.Join(n.err, execute(new(-10)))
}

func (n *notebook) Restore(snapshot []byte) error {
	n.text = string(snapshot)
	return n.err
}

func (n *notebook) PrepareRestore(snapshot []byte, _ time.Time) ([]byte, error) {
	return append(snapshot, " prepared"...), n.err
}

func withNote(t *testing.T) *Machine {
	t.Helper()
	m := newTally(&notebook{version: 2})
	assert.ErrorIs(t, "apply", commit(m, 1, WrapEmbedded([]byte("note"))), nil)
	return m
}

func TestAnEmbeddedMachineIsPartOfTheState(t *testing.T) {
	book := &notebook{version: 3}
	first, second := withNote(t), newTally(book)
	archive := assert.Must(second.PrepareRestore(true, 0, bytes.NewReader(assert.Must(first.Snapshot()))))
	assert.ErrorIs(t, "restore", second.Restore(bytes.NewReader(archive)), nil)
	assert.ErrorIs(t, "recovery", second.Recover(time.Now()), nil)
	if want := "note prepared recovered"; book.text != want {
		t.Errorf("it has %q, want %q", book.text, want)
	}
	checksums := map[uint64]bool{}
	for _, m := range []*Machine{first, second} {
		wantAlarm(t, m, 10)
		if _, used := m.EmbeddedVersions(); used != 2 {
			t.Errorf("command set %d is in use, want 2", used)
		}
		sum, _ := m.Checksum(fingerprint.Scope{}, math.MaxInt)
		checksums[sum] = true
	}
	if len(checksums) != 2 {
		t.Error("two nodes whose embedded machines differ have the same checksum")
	}
}

func TestWhatAnEmbeddedMachineCannotReadIsRefused(t *testing.T) {
	writer := withNote(t)
	data, entry := assert.Must(writer.Snapshot()), writer.Stamp(WrapEmbedded([]byte("x")),
		Support{Timers: true, Offsets: true, EmbeddedVersion: 2})
	for want, e := range map[error]statemachine.Embedded{
		errs.ErrDataLoss:      nil,
		errs.ErrTooOld:        &notebook{version: 1},
		errors.ErrUnsupported: &notebook{version: 2, err: errors.ErrUnsupported},
	} {
		m := newTally(e)
		assert.ErrorIs(t, "a snapshot", m.Restore(bytes.NewReader(data)), want)
		_, err := m.PrepareRestore(true, 0, bytes.NewReader(data))
		assert.ErrorIs(t, "an archive", err, want)
		_, err = m.Apply(EntryInfo{Index: 2}, entry)
		assert.ErrorIs(t, "an entry", err, want)
	}
}

// diary is a notebook that can be copied, and that notes the time of a restore and the latest entry.
type diary struct {
	notebook
	restored time.Time
	latest   statemachine.Entry
}

func (d *diary) Empty() statemachine.Embedded { return &notebook{version: d.version} }

func (d *diary) Apply(e statemachine.Entry, _ func(any) error) ([]byte, error) {
	d.latest = e
	return nil, nil
}

func (d *diary) PrepareRestore(snapshot []byte, now time.Time) ([]byte, error) {
	d.restored = now
	return snapshot, nil
}

func TestACopyDoesNotApplyEntriesToTheOriginalsEmbeddedMachine(t *testing.T) {
	d := &diary{notebook: notebook{version: 2}}
	assert.ErrorIs(t, "apply", commit(newTally(d).CloneEmpty(stoppedClock{}), 1, WrapEmbedded([]byte("x"))), nil)
	if d.latest.Index != 0 {
		t.Errorf("the original has applied %+v", d.latest)
	}
}

func TestTheCommandSetOfAnEmbeddedMachineNeverFalls(t *testing.T) {
	d := &diary{notebook: notebook{version: 3}}
	m := newTally(d)
	for i, stamped := range []uint32{2, 1} {
		index := uint64(i + 1)
		_, err := m.Apply(EntryInfo{Index: index}, m.Stamp(WrapEmbedded([]byte("x")),
			Support{Timers: true, Offsets: true, EmbeddedVersion: stamped}))
		if err != nil || d.latest.Version != 2 || d.latest.Index != index {
			t.Errorf("entry %d: got %+v and %v, want command set 2", index, d.latest, err)
		}
	}
}

// The age of an archive decides how many task numbers a backend skips. Log time stands still between clusters.
func TestAnEmbeddedMachineIsRestoredAtTheWallClockTime(t *testing.T) {
	d, now := &diary{notebook: notebook{version: 2}}, time.Unix(1_700_000_000, 0)
	m := newTally(d)
	m.cfg.WallClock = func() time.Time { return now }
	assert.Must(m.PrepareRestore(false, 0, bytes.NewReader(assert.Must(withNote(t).Snapshot()))))
	if !d.restored.Equal(now) {
		t.Errorf("got %v, want %v", d.restored, now)
	}
}
