package simulation

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/outbox"
)

// This file has the clients of TestUpgrades and the receiver of its messages, and checks that nothing changes that they have seen.

// customers remembers what the world outside has seen of the billing service.
type customers struct {
	*sim.World
	purchases atomic.Int64
	// rewritten reports a change of history.
	rewritten func(failure string)
	// refused checks an ErrStateDiffers, and reports whether the node may go on refusing reads for as long as it has its release.
	refused func(p *sim.Process, err error) (lasting bool)

	mu        sync.Mutex
	forgotten int64 // the purchases up to this number are not checked, because an override may have changed them
	receipts  map[int64]receipt
	keyed     []purchase // the acknowledged purchases that had an idempotency key
	messages  map[effect]outbox.Message[charge]
	effects   map[string]effect // by the ID of their message
	// kept has the receipts that a restore or a recovery must keep, while one is under way. Otherwise, it is nil.
	kept    map[int64]receipt
	lost    map[int64]bool // the purchases that a restore or a recovery may have undone
	renewed map[int64]bool // the purchases whose timers it may have fired again
}

func newCustomers(w *sim.World, rewritten func(string), refused func(*sim.Process, error) bool) *customers {
	c := &customers{World: w, rewritten: rewritten, refused: refused, lost: map[int64]bool{}, renewed: map[int64]bool{}}
	c.forget()
	return c
}

// forget exempts all purchases so far from the checks.
func (c *customers) forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.forgotten = c.purchases.Load()
	c.receipts = map[int64]receipt{}
	c.keyed = nil
	c.messages = map[effect]outbox.Message[charge]{}
	c.effects = map[string]effect{}
}

// mayGoBack allows the state to return to any point from now on, until end is called. That undoes later purchases, and repeats timers.
func (c *customers) mayGoBack() (end func(hasGoneBack bool)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.kept = maps.Clone(c.receipts)
	renewedBefore := maps.Clone(c.renewed)
	return func(hasGoneBack bool) {
		c.mu.Lock()
		defer c.mu.Unlock()
		for number := range c.purchases.Load() + 1 {
			c.lost[number] = c.lost[number] || (hasGoneBack && c.mayBeLost(number))
		}
		if !hasGoneBack {
			c.renewed = renewedBefore
		}
		c.kept = nil
	}
}

// mayBeLost reports whether a restore or a recovery may undo a purchase, or may have. The caller holds c.mu.
func (c *customers) mayBeLost(number int64) bool {
	_, kept := c.kept[number]
	return c.lost[number] || (c.kept != nil && !kept)
}

func (c *customers) RunWorkload(ctx context.Context) {
	var calls sync.WaitGroup
	defer calls.Wait()
	rng := c.NewRNG("clients")
	for retry.Sleep(ctx, rng.LogUniform(10*time.Millisecond, 500*time.Millisecond)) {
		host, timeout := sim.Pick(rng, c.Hosts()...), rng.ClientTimeout()
		call := sim.Pick(rng, c.buyNew, c.buyNew, c.buyNew, c.buyAgain(rng.IntN(20)))
		calls.Go(func() { _ = c.Call(host, "Do", timeout, call) }) // faults make it fail
	}
}

func (c *customers) Probe(ctx context.Context, p *sim.Process) error {
	if err := c.buyNew(ctx, p); err != nil {
		return err
	}
	if err := c.read(ctx, p, func(func(int64) (invoice, bool), int) {}); !errors.Is(err, errLastingRefusal) {
		return err
	}
	return nil
}

var errLastingRefusal = errors.New("its release makes another state than the one in force")

// read reads the state of p. It checks and replaces an ErrStateDiffers, at which sim.World.Call would fail.
func (c *customers) read(ctx context.Context, p *sim.Process, visit func(find func(int64) (invoice, bool), pending int)) error {
	err := billingOf(p).read(ctx, visit)
	switch {
	case !errors.Is(err, raftstore.ErrStateDiffers):
		return err
	case c.refused(p, err):
		return errLastingRefusal
	}
	return errors.New(err.Error())
}

func (c *customers) buyNew(ctx context.Context, p *sim.Process) error {
	return c.buy(ctx, p, purchase{Number: c.purchases.Add(1), Padding: c.Padding()})
}

// buyAgain returns a call that repeats a recent purchase with its idempotency key.
func (c *customers) buyAgain(age int) func(context.Context, *sim.Process) error {
	return func(ctx context.Context, p *sim.Process) error {
		c.mu.Lock()
		keyed := c.keyed
		c.mu.Unlock()
		if age >= len(keyed) {
			return c.buyNew(ctx, p)
		}
		return c.buy(ctx, p, keyed[len(keyed)-1-age])
	}
}

// buy sends a purchase, with an idempotency key if its number is even, and records the response.
func (c *customers) buy(ctx context.Context, p *sim.Process, args purchase) error {
	key := ""
	if args.Number%2 == 0 {
		key = fmt.Sprint(args.Number)
	}
	got, err := billingOf(p).buy(ctx, key, args)
	if err != nil && !errors.As(err, new(*raftstore.CommandError)) {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch first, repeated := c.receipts[args.Number]; {
	case args.Number <= c.forgotten:
	case !repeated:
		c.receipts[args.Number] = got
		if key != "" {
			c.keyed = append(c.keyed, args)
		}
	case got != first && !c.mayBeLost(args.Number):
		c.rewritten(fmt.Sprintf("purchase %d has changed its outcome: it got %+v, but its repetition on %s got %+v",
			args.Number, first, p.Host, got))
	}
	return nil
}

// deliver is the receiver of the charges.
func (c *customers) deliver(_ context.Context, m outbox.Message[charge]) (bool, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := m.Body.Effect
	owner, idUsed := c.effects[m.ID]
	switch first, repeated := c.messages[e]; {
	case e.Number <= c.forgotten:
	case idUsed && owner != e:
		c.rewritten(fmt.Sprintf("the charge %+v has got the id of %+v", e, owner))
	case !repeated:
		c.messages[e] = m
		c.effects[m.ID] = e
		c.renewed[e.Number] = c.renewed[e.Number] || (c.kept != nil && e.Renewal > 0)
	case c.mayBeLost(e.Number), c.renewed[e.Number] && e.Renewal > 0:
	case m.ID != first.ID:
		c.rewritten(fmt.Sprintf("%+v was charged again under a new id", e))
	case m.Body != first.Body:
		c.rewritten(fmt.Sprintf("a message has changed its body from %+v to %+v", first.Body, m.Body))
	}
	return true, nil
}

// checkInvoices checks that the state of each node agrees with the receipts. All nodes must have the logic that is in force.
func (c *customers) checkInvoices() {
	c.mu.Lock()
	receipts := maps.Clone(c.receipts)
	maps.DeleteFunc(receipts, func(number int64, _ receipt) bool { return c.mayBeLost(number) })
	c.mu.Unlock()
	for _, host := range c.Hosts() {
		c.readOn(host, "a read", func(find func(int64) (invoice, bool), _ int) error {
			for _, number := range slices.Sorted(maps.Keys(receipts)) {
				if i, _ := find(number); i.Cents != receipts[number].Cents || i.Digest != receipts[number].Digest {
					c.rewritten(fmt.Sprintf("purchase %d has changed its outcome: it got %+v, but %s has %+v", number, receipts[number], host, i))
					break
				}
			}
			return nil
		})
	}
}

// readOn reads a node's state until check accepts it.
func (c *customers) readOn(host *sim.Host, what string, check func(find func(int64) (invoice, bool), pending int) error) {
	c.WaitFor(time.Minute, what+" on "+host.ID, func() (objection error) {
		err := c.Call(host, "Read", sim.ServeTimeout, func(ctx context.Context, p *sim.Process) error {
			return c.read(ctx, p, func(find func(int64) (invoice, bool), pending int) { objection = check(find, pending) })
		})
		return errors.Join(err, objection)
	})
}

// checkOneState checks that all nodes have the same state.
func (c *customers) checkOneState() {
	c.WaitFor(time.Minute, "a comparison of all states", func() error {
		return c.Call(c.LeadingHost(), "Verify", 10*time.Second, func(ctx context.Context, p *sim.Process) error {
			v, err := p.Store.Verify(ctx)
			if err != nil {
				return err
			}
			for _, m := range v.Members {
				if m.Skipped != "" {
					return fmt.Errorf("%s was skipped: %s", m.ID, m.Skipped)
				}
			}
			if slices.ContainsFunc(v.Members, func(m raftstore.MemberChecksum) bool { return m.Differs || m.Checksum != v.Members[0].Checksum }) {
				c.Failf("the nodes have different states: %+v", v.Members)
			}
			return nil
		})
	})
}

// checkCharges waits until no message or timer is left. Each invoice must then account for exactly the charges that were delivered.
func (c *customers) checkCharges() {
	c.readOn(c.LeadingHost(), "all charges to be paid", func(find func(int64) (invoice, bool), pending int) error {
		if pending > 0 {
			return fmt.Errorf("%d messages and timers are left", pending)
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		delivered := map[int64]int{}
		for e := range c.messages {
			delivered[e.Number]++
		}
		for number := c.forgotten + 1; number <= c.purchases.Load(); number++ {
			if c.lost[number] || c.renewed[number] {
				continue
			}
			if i, _ := find(number); i.Charged != delivered[number] || i.Paid != delivered[number] {
				c.rewritten(fmt.Sprintf("purchase %d has changed its outcome: it was charged %d times, but has %+v", number, delivered[number], i))
			}
		}
		return nil
	})
}
