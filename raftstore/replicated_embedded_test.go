package raftstore_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/embedded"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// versionEcho is an embedded machine that returns the command set of each entry.
type versionEcho struct {
	embedded.Machine
	version uint32
	host    embedded.Host
}

func (m *versionEcho) Version() uint32        { return m.version }
func (m *versionEcho) Attach(h embedded.Host) { m.host = h }
func (m *versionEcho) Snapshot() []byte       { return []byte{1} }
func (m *versionEcho) Restore([]byte) error   { return nil }
func (m *versionEcho) Apply(e embedded.Entry, _ func(any) error) ([]byte, error) {
	return []byte{byte(e.Version)}, nil
}

func TestAnEmbeddedMachineIsUpgradedApartFromTheProgram(t *testing.T) {
	t.Parallel()
	version := uint32(8)
	open := func(ctx context.Context, cfg raftstore.Config) (p storetest.Process[*versionEcho], err error) {
		p.Inside = &versionEcho{version: version}
		cfg.Embedded = p.Inside
		r, err := raftstore.Replicate(ctx, cfg, func(*int, int) (int, error) { return 0, nil })
		if err == nil {
			p.Store = r.Store
		}
		return p, err
	}
	c := storetest.Start(t, open, storetest.Options{})
	awaitSet := func(want byte) {
		c.Until("the command set", func() bool {
			n := c.Leader()
			got, err := n.Store().Propose(c.Ctx(), n.Inside().host.Wrap([]byte{1}))
			if err == nil && got[0] > want {
				t.Fatalf("an entry has the command set %d, want %d", got[0], want)
			}
			return err == nil && got[0] == want
		})
	}
	awaitSet(8)
	version = 9
	for _, n := range c.Nodes {
		n.Crash()
		awaitSet(8)
		n.Start()
	}
	awaitSet(9)

	version = 8
	c.Nodes[0].Crash()
	p, err := open(c.Ctx(), c.Nodes[0].Config())
	if err == nil {
		defer p.Store.Crash()
		c.Until("the older release to stop", func() bool { return p.Store.Err() != nil })
		err = p.Store.Err()
	}
	if !errors.Is(err, raftstore.ErrTooOld) {
		t.Errorf("after a rollback, got %v, want ErrTooOld", err)
	}
}

// halfway is an embedded machine that fails in the middle of its entries.
type halfway struct{ versionEcho }

func (*halfway) Apply(_ embedded.Entry, execute func(any) error) ([]byte, error) {
	time.Sleep(100 * time.Millisecond)
	return nil, errors.Join(execute(new(int64(1))), errors.ErrUnsupported)
}

func TestANodeThatStopsInAnEntryDoesNotDenyLaterCommands(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		m := &halfway{versionEcho{version: 1}}
		c, _ := unchecked(t, addV1, 1, func(cfg *raftstore.Config) { cfg.Embedded, cfg.Profile = m, raftstore.LAN })
		n := c.Leader().Inside()
		time.Sleep(time.Second)
		var calls sync.WaitGroup
		calls.Go(func() { _, _ = n.Propose(c.Ctx(), m.host.Wrap([]byte{1})) })
		time.Sleep(10 * time.Millisecond)
		_, err := n.Do(c.Ctx(), 1)
		calls.Wait()
		assert.ErrorIs(t, "a command that is in the log", err, raftstore.ErrOutcomeUnknown)
		c.Nodes[0].Crash()
	})
}
