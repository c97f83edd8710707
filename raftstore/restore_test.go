package raftstore_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// The power of the leader fails behind each of its writes during a restore. The others
// go on, and it must agree with them when it comes back.
func TestARestoreIsAtomicIfPowerFails(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var writes atomic.Int64 // left until the power fails
		var victim atomic.Value
		failed := make(chan struct{})
		c := virtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
			disk, id := cfg.Hooks.Disk, cfg.NodeID
			cfg.Hooks.Disk = func(op raftstore.DiskOp, write func() error) error {
				err := disk(op, write)
				if victim.Load() == id && writes.Add(-1) == 0 {
					failed <- struct{}{}
					return errors.New("no power")
				}
				return err
			}
		}})
		c.Leader().Propose([]byte("kept"))
		c.Leader().Propose(make([]byte, 600<<10)) // more than one part
		var archive bytes.Buffer
		if err := c.Leader().Store().SaveSnapshot(c.Ctx(), &archive); err != nil {
			t.Fatal(err)
		}
		for n := int64(1); ; n++ {
			leader := c.Leader()
			leader.Propose(fmt.Append(nil, "maybe forgotten ", n))
			c.Same()
			writes.Store(n)
			victim.Store(leader.ID)
			done := make(chan error, 1)
			go func() { done <- leader.Store().RestoreSnapshot(c.Ctx(), bytes.NewReader(archive.Bytes())) }()
			select {
			case err := <-done:
				if err != nil {
					t.Fatal(err)
				}
				if writes.Swap(0) > 0 {
					if n < 3 {
						t.Errorf("a restore needs only %d writes", n)
					}
					c.Same()
					return
				}
				// The power failed behind the tick that follows the restore.
				<-failed
				done <- nil
			case <-failed:
			}
			victim.Store("")
			c.Network.Isolate(leader.Addr)
			leader.Crash()
			<-done
			c.Network.Heal()
			for i := range 10 {
				c.NextLeader(leader).Propose(fmt.Append(nil, "after ", n, i))
			}
			leader.Start()
			c.Same()
		}
	})
}

// pausing is a machine that does something else while it prepares a restore.
type pausing struct {
	list
	meanwhile func() error
}

var _ raftstore.RestorePreparer = (*pausing)(nil)

func (p *pausing) PrepareRestore(a raftstore.ArchiveMeta, cluster string, r io.Reader) (raftstore.Snapshot, error) {
	if err := p.meanwhile(); err != nil {
		return nil, err
	}
	return p.list.PrepareRestore(a, cluster, r)
}

func TestNothingHappensUnlessARestoreSucceeds(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := storetest.New(t, func() *pausing { return &pausing{} }, lan(storetest.Options{}))
		n := c.Nodes[0]
		n.Lead()
		n.Propose([]byte("saved"))
		var archive bytes.Buffer
		if err := n.Store().SaveSnapshot(c.Ctx(), &archive); err != nil {
			t.Fatal(err)
		}
		n.Propose([]byte("later"))
		restore := func(meanwhile func() error) error {
			n.Inside().meanwhile = meanwhile
			return n.Store().RestoreSnapshot(c.Ctx(), bytes.NewReader(archive.Bytes()))
		}
		begun, over := make(chan struct{}), make(chan struct{})
		ctx, cancel := context.WithCancel(c.Ctx())
		ended := make(chan error)
		go func() {
			ended <- n.Store().RunWhileLeader(ctx, func(ctx context.Context, _ uint64) error {
				close(begun)
				<-ctx.Done()
				close(over)
				return nil
			})
		}()
		<-begun
		refused := errors.New("refused")
		if err := restore(func() error { return refused }); !errors.Is(err, refused) {
			t.Errorf("%v, want %v", err, refused)
		}
		select {
		case <-over:
			t.Error("an archive that was refused ended the leader's task")
		default:
		}
		cancel()
		<-ended

		// The node leads again before the first part, but others may have led in between.
		err := restore(func() error {
			c.Nodes[1].Lead()
			n.Lead()
			return nil
		})
		if !errors.Is(err, raftstore.ErrNotLeader) {
			t.Errorf("after a change of leader: %v", err)
		}
		if got := len(n.Inside().all()); got != 2 {
			t.Errorf("%d commands are left", got)
		}
		if err := restore(func() error { return nil }); err != nil {
			t.Error(err)
		}
		c.Same()
		if got := len(n.Inside().all()); got != 1 {
			t.Errorf("%d commands after the restore", got)
		}
	})
}
