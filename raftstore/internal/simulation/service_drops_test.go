package simulation_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/outbox"
)

// This file has the part of the service's simulation that drops messages, and that checks when a leader starts each delivery.

var (
	backoff = outbox.Options{MinBackoff: 200 * time.Millisecond, MaxBackoff: time.Minute}
	drop    = raftstore.Register(&kinds, "drop", (*shop).drop)
)

type dropping struct {
	Key, ID string
	Request int64
}

func droppingOf(m outbox.Message[order]) dropping { return dropping{m.Key, m.ID, m.Body.Request} }

func (s *shop) drop(d dropping) (bool, error) {
	if !s.Mail.Drop(d.Key, d.ID) {
		return false, nil
	}
	o, _ := s.Orders.Get(d.Request)
	o.Dropped = true
	s.Orders.Set(d.Request, o)
	s.Dropped = append(s.Dropped, d.ID)
	return true, nil
}

// undeliverable reports whether the receiver always refuses an order. Its message blocks its key until it is dropped.
func (o order) undeliverable() bool { return o.Request%20 == 0 }

// predecessor returns the latest earlier request of the same customer whose message has not been dropped, or 0.
func (s *shop) predecessor(o order) int64 {
	for {
		o, _ = s.Orders.Get(o.Previous)
		if !o.Dropped {
			return o.Request
		}
	}
}

// generate mostly places orders. Its drops go through any node, so they can be out of date, or arrive during a failover.
func (o *outside) generate(r *rand.Rand, s *shop) raftstore.Command {
	if s.Mail.Len() > 0 && r.IntN(10) == 0 {
		return drop.Command(droppingOf(slices.Collect(s.Mail.All())[r.IntN(s.Mail.Len())]))
	}
	return place.Command(o.requests.Add(1))
}

// The phases in which the leader's operator drops a message.
const (
	waiting  = "behind another message"
	underWay = "under way"
	pausing  = "in a pause"
	repeated = "back after a restore or a recovery"
)

// review is the operator of a paused cluster. It drops the messages that the receiver has already accepted.
func (o *outside) review(plan raftstore.ResumePlan) (drop []string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.reviews++
	for _, m := range plan.Messages {
		if body, accepted := o.messages[m.ID]; accepted {
			drop = append(drop, m.ID)
			o.withheld[body.Request] = m.ID
			o.drops[repeated]++
		}
	}
	return drop
}

// progress is what one leader has done with a message.
type progress struct {
	phase    string
	failures int
	failed   time.Time
	dropped  time.Time // when the leader was seen to have applied the drop
}

// courier makes the deliveries of one process.
type courier struct {
	*outside
	node *raftstore.Node[shop]
	// epoch has the messages by id, and is guarded by outside.mu. It is cleared when a leadership ends, because the next one
	// starts its pauses anew, and a restore brings dropped messages back.
	epoch map[string]*progress
}

// progressOf requires outside.mu.
func (c *courier) progressOf(id string) *progress {
	if c.epoch[id] == nil {
		c.epoch[id] = &progress{phase: waiting}
	}
	return c.epoch[id]
}

// lead drops messages, and notes when drops are applied, until the leadership ends.
func (c *courier) lead(ctx context.Context, _ uint64) error {
	var tasks sync.WaitGroup
	tasks.Go(func() { c.noteDrops(ctx) })
	for retry.Sleep(ctx, time.Duration(1+c.roll(500))*time.Millisecond) {
		c.dropOne(ctx)
	}
	tasks.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.epoch)
	return nil
}

func (c *courier) noteDrops(ctx context.Context) {
	noted := 0
	_ = c.node.Wait(ctx, func(s *shop) bool { // it ends with the leadership
		c.mu.Lock()
		defer c.mu.Unlock()
		for ; noted < len(s.Dropped); noted++ {
			c.progressOf(s.Dropped[noted]).dropped = time.Now()
		}
		return false
	})
}

// dropOne drops a message that is in a random phase, if there is one. At the end of a run, it only drops undeliverable messages, so
// that it hides no key that is stuck.
func (c *courier) dropOne(ctx context.Context) {
	var pending []outbox.Message[order]
	if _, err := c.node.ReadStale(ctx, func(s *shop) { pending = slices.Collect(s.Mail.All()) }); err != nil {
		return
	}
	phase := []string{waiting, underWay, pausing}[c.roll(3)]
	anyMessage := !c.ending.Load() && (phase == waiting || c.roll(3) == 0)
	c.mu.Lock()
	i := slices.IndexFunc(pending, func(m outbox.Message[order]) bool {
		p := c.progressOf(m.ID)
		return p.phase == phase && (anyMessage || (m.Body.undeliverable() && p.failures >= 2))
	})
	c.mu.Unlock()
	if i < 0 {
		return
	}
	if dropped, err := drop.Do(ctx, c.node, droppingOf(pending[i])); err == nil && dropped {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.drops[phase]++
	}
}

// deliver checks that an attempt may start now, and passes the message to the receiver.
func (c *courier) deliver(ctx context.Context, m outbox.Message[order]) (int64, error) {
	p := c.begin(m)
	var predecessor int64
	_, err := c.node.ReadStale(ctx, func(s *shop) { predecessor = s.predecessor(m.Body) })
	if err == nil {
		err = c.receive(ctx, m, predecessor)
	}
	// An attempt that has ended with its leadership is no failure of the message.
	if err != nil && !errors.Is(ctx.Err(), context.Canceled) {
		c.mu.Lock()
		defer c.mu.Unlock()
		p.phase, p.failed = pausing, time.Now()
		p.failures++
	}
	return m.Body.Request, err
}

// begin checks the start of an attempt against the earlier failures and the drop of its message. An attempt may start at the very
// instant of the drop, because the scheduler may have read the state just before.
func (c *courier) begin(m outbox.Message[order]) *progress {
	clusterPause := c.node.Status().Pause
	c.mu.Lock()
	defer c.mu.Unlock()
	if clusterPause != "" || c.withheld[m.Body.Request] == m.ID {
		c.broken = fmt.Errorf("%+v was started again after going back in time, without the operator's consent", m.Body)
	}
	p := c.progressOf(m.ID)
	p.phase = underWay
	earlier := c.attempts[m.ID]
	c.attempts[m.ID] = append(earlier, m.Attempt)
	// A leader may crash between recording an attempt and making it, so there is no upper bound.
	if c.lossless && len(earlier) > 0 && m.Attempt < slices.Max(earlier)-1 {
		c.broken = fmt.Errorf("%+v has attempt %d after %v", m.Body, m.Attempt, earlier)
	}
	if !p.dropped.IsZero() && time.Now().After(p.dropped) {
		c.broken = fmt.Errorf("%+v was started %v after its leader had dropped it", m.Body, time.Since(p.dropped))
	}
	if pause, want := time.Since(p.failed), shortestPause(p.failures); p.failures > 0 && pause < want {
		c.broken = fmt.Errorf("%+v was repeated %v after failure %d, want a pause of at least %v", m.Body, pause, p.failures, want)
	}
	return p
}

// shortestPause returns the backoff after this many failures, with the greatest jitter.
func shortestPause(failures int) time.Duration {
	pause := backoff.MinBackoff
	for range failures - 1 {
		pause = min(2*pause, backoff.MaxBackoff)
	}
	return pause / 2
}
