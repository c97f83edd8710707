package simulation

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// shop is a correct program with kinds, dates, a repeating timer and a cache.
type shop struct {
	Orders map[int]string // their dates
	Open   map[int]bool
	Ticks  int
	Timers raftstore.Timers[raftstore.Command]
	count  int `json:"-"`
}

type order struct {
	raftstore.Timed
	raftstore.Dated
	ID int
}

var (
	kinds raftstore.Kinds[shop]
	place = raftstore.Register(&kinds, "place", (*shop).place)
	ship  = raftstore.Register(&kinds, "ship", (*shop).ship)
	tick  raftstore.Kind[shop, order, int]
)

func init() { tick = raftstore.Register(&kinds, "tick", (*shop).tick) }

func (s *shop) setup() {
	if s.Orders == nil {
		s.Orders, s.Open = map[int]string{}, map[int]bool{}
	}
	s.count = len(s.Orders)
}

func (s *shop) place(o order) (int, error) {
	if s.Orders[o.ID] != "" {
		return 0, errors.New("the id is taken")
	}
	s.Orders[o.ID] = o.WallTime.Format(time.DateOnly)
	s.Open[o.ID] = true
	s.count++
	s.Timers.Set("tick", o.Now.Add(time.Second/4), tick.Command(order{}))
	return s.count, nil
}

func (s *shop) ship(id int) (int, error) {
	delete(s.Open, id)
	return len(s.Open), nil
}

func (s *shop) tick(o order) (int, error) {
	s.Ticks++
	s.Timers.Set("tick", o.Now.Add(time.Second), tick.Command(order{}))
	return s.Ticks, nil
}

func shipOrders(ctx context.Context, node *raftstore.Node[shop]) error {
	return node.RunWhileLeader(ctx, func(ctx context.Context, _ uint64) error {
		for {
			var next int
			err := node.Wait(ctx, func(s *shop) bool {
				for id := range s.Open {
					next = id
				}
				return len(s.Open) > 0
			})
			if err != nil {
				return err
			}
			if _, err := ship.Do(ctx, node, next); err != nil {
				return err
			}
		}
	})
}

// simulateShop returns how many acknowledged orders were lost.
func simulateShop(t *testing.T, runs int, noDataLoss bool) (lost int) {
	var acknowledged []int
	storetest.Simulate(t, storetest.Simulation[shop, raftstore.Command, any]{
		Config: raftstore.Config{
			MachineName: "shop", Setup: raftstore.SetupWith((*shop).setup),
			NodeID: "production", Profile: raftstore.WAN, EncryptionKeyFile: "missing", TLS: &raftstore.TLSConfig{},
		},
		Apply:    kinds.Apply,
		Generate: func(r *rand.Rand, _ *shop) raftstore.Command { return place.Command(order{ID: r.IntN(1000)}) },
		Invariant: func(s *shop) error {
			if s.count != len(s.Orders) {
				return fmt.Errorf("%d orders are counted as %d", len(s.Orders), s.count)
			}
			return nil
		},
		Begin: func() { acknowledged = nil },
		Observe: func(c raftstore.Command, _ any, err error) {
			if err == nil {
				acknowledged = append(acknowledged, c.Args().(order).ID)
			}
		},
		Worker: shipOrders,
		Eventually: func(s *shop) error {
			if len(s.Open) > 0 || s.Ticks == 0 {
				return fmt.Errorf("%d orders are open after %d ticks", len(s.Open), s.Ticks)
			}
			for _, id := range acknowledged {
				if s.Orders[id] == "" {
					lost++
				}
			}
			return nil
		},
		NoDataLoss: noDataLoss,
		Runs:       runs,
	})
	return lost
}

func TestACorrectProgramPassesAlthoughCommandsAreLost(t *testing.T) {
	if simulateShop(t, testutil.Sample(1, 2), false) == 0 {
		t.Error("no restore or recovery has lost an order")
	}
}

func TestNoDataLossKeepsEveryAcknowledgedCommand(t *testing.T) {
	testutil.Slow(t)
	if lost := simulateShop(t, 1, true); lost > 0 {
		t.Errorf("%d orders were lost", lost)
	}
}
