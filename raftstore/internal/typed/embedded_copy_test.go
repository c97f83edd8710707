package typed

import (
	"bytes"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/embedded"
)

// diary is a notebook that can be copied, and that notes the time of a restore and the latest entry.
type diary struct {
	notebook
	restored time.Time
	latest   embedded.Entry
}

func (d *diary) Empty() embedded.Machine { return &notebook{version: d.version} }

func (d *diary) Apply(e embedded.Entry, _ func(any) error) ([]byte, error) {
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
		_, err := m.Apply(index, m.Stamp(WrapEmbedded([]byte("x")), true, stamped))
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
