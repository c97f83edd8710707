package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/ordered"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/outbox"
)

// This file has the billing service of TestUpgrades, and invents its releases.

// tariff is the logic of the service. Each field affects one aspect of apply.
type tariff struct {
	since    uint32 // the version from which it applies
	price    int64
	period   time.Duration // between renewals
	copies   int           // of each charge
	wording  int           // of each charge
	code     int           // in each receipt
	note     string        // in each invoice; it needs a layout that has the field
	refusals int           // chooses the purchases that are refused
}

// revision is a kind of change to a tariff.
type revision struct {
	name string
	// recorded means that the change shows in the recorded outcomes, so that a release without Since may be refused.
	recorded bool
	apply    func(*tariff)
}

var revisions = []revision{
	{"the price", false, func(t *tariff) { t.price++ }},
	{"the body of messages", false, func(t *tariff) { t.wording++ }},
	{"the results", false, func(t *tariff) { t.code++ }},
	{"the period of timers", true, func(t *tariff) { t.period = t.period%(1200*time.Millisecond) + 300*time.Millisecond }},
	{"the number of messages", true, func(t *tariff) { t.copies = t.copies%3 + 1 }},
	{"the refusals", true, func(t *tariff) { t.refusals++ }},
}

// layout is the type in which a release stores invoices.
type layout int

const (
	inDollars layout = iota
	withNote         // has an added field; inDollars can read it as long as nothing sets that
	inCents          // converts the others, which cannot read it
)

// release is one build of the service.
type release struct {
	name        string
	version     uint32
	replaysFrom uint32
	tariffs     []tariff // the first is registered, and the others are added with Since
	layout      layout

	// These describe how it differs from the release that it was derived from.
	careless bool // it changes the logic for a version that may be in force already
	recorded bool // it is careless, in a way that shows in the recorded outcomes
}

func (r *release) String() string { return r.name }

func firstRelease() *release {
	return &release{name: "r0", version: 2, tariffs: []tariff{{since: 2, price: 10, period: 900 * time.Millisecond, copies: 1}}}
}

// wish limits what an invented release may be.
type wish struct {
	careful    bool // it uses Since rightly, or has the same logic
	recorded   bool // it is careless, in a way that shows in the recorded outcomes
	unrecorded bool // if it is careless, that does not show in them
	fillsNote  bool // it only adds a field and sets it, which no client sees
	reversible bool // its predecessor can read its data
}

// The ways in which a release makes its revision.
const (
	sameLogic    = "changes no logic"
	withSince    = "with Since"
	withoutSince = "without Since"
	withOldSince = "with Since for the old version"
)

// invent returns a random successor of r, and a description of it.
func (r *release) invent(rng sim.RNG, name string, w wish) (*release, string) {
	next := &release{name: name, version: r.version, replaysFrom: r.replaysFrom, tariffs: slices.Clone(r.tariffs), layout: r.layout}
	change := sim.Pick(rng, revisions...)
	for (w.recorded && !change.recorded) || (w.unrecorded && change.recorded) {
		change = sim.Pick(rng, revisions...)
	}
	how := sim.Pick(rng, sameLogic, withSince, withSince, withoutSince, withoutSince, withoutSince, withoutSince, withOldSince)
	switch {
	case w.fillsNote:
		how = sameLogic
	case w.careful:
		how = sim.Pick(rng, sameLogic, withSince, withSince)
	case w.recorded:
		how = sim.Pick(rng, withoutSince, withoutSince, withOldSince)
	}
	if rng.OneIn(2) || how == withSince {
		next.version++
	}
	switch how {
	case withSince:
		change.apply(next.tariffSince(next.version))
	case withOldSince:
		change.apply(next.tariffSince(r.version))
	case withoutSince:
		for i := range next.tariffs {
			change.apply(&next.tariffs[i])
		}
	}
	next.careless = how == withoutSince || how == withOldSince
	next.recorded = next.careless && change.recorded
	if how != sameLogic {
		how = "changes " + change.name + " " + how
	}

	switch types := rng.IntN(4); {
	case w.fillsNote:
		next.layout = withNote
		for i := range next.tariffs {
			next.tariffs[i].note = "thanks"
		}
		how += ", but fills an added field"
	case types == 0 && r.layout == inDollars:
		next.layout = withNote
		how += ", and adds a field"
	case types == 1 && r.layout != inCents && !w.reversible:
		next.layout = inCents
		how += ", and converts a type"
	}
	return next, fmt.Sprintf("%s has version %d, replays from %d, follows %s and %s", next, next.version, next.replaysFrom, r, how)
}

// tariffSince returns the tariff that begins at a version, after adding it as a copy of the latest one if there is none.
func (r *release) tariffSince(version uint32) *tariff {
	if latest := r.tariffs[len(r.tariffs)-1]; latest.since < version {
		latest.since = version
		r.tariffs = append(r.tariffs, latest)
	}
	return &r.tariffs[len(r.tariffs)-1]
}

// withoutLogicBefore returns a copy of r that has deleted the functions for commands from before a version.
func (r *release) withoutLogicBefore(version uint32) *release {
	trimmed := *r
	for len(trimmed.tariffs) > 1 && trimmed.tariffs[1].since <= version {
		trimmed.tariffs = trimmed.tariffs[1:]
		trimmed.replaysFrom = trimmed.tariffs[0].since
	}
	return &trimmed
}

// converts reports whether r writes data that an earlier release cannot read.
func (r *release) converts(earlier *release) bool {
	return r.layout == inCents && earlier.layout != inCents
}

// books is the state of the service. I is the release's type for invoices.
type books[I any] struct {
	Digest   uint64 // covers all that apply has done to the state
	Invoices ordered.Map[int64, I]
	Charges  outbox.Outbox[charge]
	Timers   raftstore.Timers[raftstore.Command]
}

// invoice is the record of a purchase in the layout inCents. The checks use it for all layouts.
type invoice struct {
	Cents         int64
	Digest        uint64
	Charged, Paid int // numbers of messages
	Note          string
}

type dollarInvoice struct {
	Dollars       int64
	Digest        uint64
	Charged, Paid int
}

type notedInvoice struct {
	Dollars       int64
	Digest        uint64
	Charged, Paid int
	Note          string
}

// storedInvoice lets one implementation of apply serve all layouts.
type storedInvoice[I any] interface {
	load() invoice
	store(invoice) I
}

func (i invoice) load() invoice         { return i }
func (invoice) store(i invoice) invoice { return i }

func (i dollarInvoice) load() invoice {
	return invoice{Cents: 100 * i.Dollars, Digest: i.Digest, Charged: i.Charged, Paid: i.Paid}
}

func (dollarInvoice) store(i invoice) dollarInvoice {
	return dollarInvoice{Dollars: i.Cents / 100, Digest: i.Digest, Charged: i.Charged, Paid: i.Paid}
}

func (i notedInvoice) load() invoice {
	return invoice{Cents: 100 * i.Dollars, Digest: i.Digest, Charged: i.Charged, Paid: i.Paid, Note: i.Note}
}

func (notedInvoice) store(i invoice) notedInvoice {
	return notedInvoice{Dollars: i.Cents / 100, Digest: i.Digest, Charged: i.Charged, Paid: i.Paid, Note: i.Note}
}

type purchase struct {
	raftstore.Timed
	Number  int64
	Padding string `json:",omitempty"`
}

type renewal struct {
	raftstore.Timed
	Number int64
	Count  int
	Until  time.Time
}

// receipt is the result of a purchase. It is zero for a refusal.
type receipt struct {
	Cents  int64
	Digest uint64
	Code   int
}

// effect identifies a charge in the world outside.
type effect struct {
	Number        int64
	Renewal, Copy int
}

type charge struct {
	Effect  effect
	Cents   int64
	Wording int
}

// beginFunc is called before a purchase is applied. It may block or panic.
type beginFunc = func(purchase) error

// clerk applies commands by one tariff.
type clerk[I storedInvoice[I]] struct {
	tariff
	begin   beginFunc
	renewal *raftstore.Kind[books[I], renewal, bool]
}

func hashOf(values ...any) uint64 { return xxhash.Sum64String(fmt.Sprintln(values...)) }

// update changes an invoice, and extends the digest.
func (c clerk[I]) update(b *books[I], number int64, now time.Time, change func(*invoice)) {
	stored, _ := b.Invoices.Get(number)
	i := stored.load()
	change(&i)
	b.Invoices.Set(number, stored.store(i))
	b.Digest = hashOf(b.Digest, number, now.UnixMilli(), i.Cents, i.Charged, i.Paid)
}

// purchase makes its outcome depend on the number of earlier invoices, so that one different refusal changes later outcomes too.
func (c clerk[I]) purchase(b *books[I], p purchase) (receipt, error) {
	if err := c.begin(p); err != nil {
		return receipt{}, err
	}
	if hashOf(p.Number, b.Invoices.Len(), c.refusals)%4 == 0 {
		return receipt{}, errors.New("sold out")
	}
	r := receipt{Cents: 100 * c.price, Digest: b.Digest, Code: c.code}
	c.update(b, p.Number, p.Now, func(i *invoice) { *i = invoice{Cents: r.Cents, Digest: r.Digest, Note: c.note} })
	switch hashOf(p.Number, b.Invoices.Len()) % 4 {
	case 0:
		c.charge(b, renewal{Timed: p.Timed, Number: p.Number})
	case 1:
		c.charge(b, renewal{Timed: p.Timed, Number: p.Number, Until: p.Now.Add(1500 * time.Millisecond)})
	}
	return r, nil
}

func (c clerk[I]) renew(b *books[I], r renewal) (bool, error) {
	c.charge(b, r)
	return true, nil
}

// charge adds the messages for one period, and sets the timer for the next.
func (c clerk[I]) charge(b *books[I], r renewal) {
	for i := range c.copies {
		b.Charges.Add(fmt.Sprint(r.Number), charge{effect{r.Number, r.Count, i}, 100 * c.price, c.wording})
	}
	c.update(b, r.Number, r.Now, func(i *invoice) { i.Charged += c.copies })
	if due := r.Now.Add(c.period); !due.After(r.Until) {
		b.Timers.Set(fmt.Sprint(r.Number), due, c.renewal.Command(renewal{Number: r.Number, Count: r.Count + 1, Until: r.Until}))
	}
}

func (c clerk[I]) paid(b *books[I], d outbox.Delivered[charge, bool]) bool {
	c.update(b, d.Body.Effect.Number, d.Now, func(i *invoice) { i.Paid++ })
	return true
}

// billingNode is a node of any release, as its clients see it.
type billingNode struct {
	release *release
	// buy uses no idempotency key if key is empty.
	buy func(ctx context.Context, key string, p purchase) (receipt, error)
	// read passes the invoices and the number of pending messages and timers to visit.
	read func(ctx context.Context, visit func(find func(int64) (invoice, bool), pending int)) error
}

func billingOf(p *sim.Process) *billingNode { return p.Value.(*billingNode) }

type deliverFunc = func(context.Context, outbox.Message[charge]) (bool, error)

// executable is a release, whatever its layout.
type executable interface {
	start(p *sim.Process, cfg raftstore.Config, deliver deliverFunc) (sim.Node, error)
	// machine returns an empty machine for the files of a stopped node.
	machine() raftstore.Machine
}

func (r *release) compile(begin beginFunc) executable {
	switch r.layout {
	case inDollars:
		return compile[dollarInvoice](r, begin)
	case withNote:
		return compile[notedInvoice](r, begin)
	}
	return compile[invoice](r, begin)
}

// configure adds the settings that belong to the release.
func (r *release) configure(cfg raftstore.Config) raftstore.Config {
	cfg.Build = r.name
	cfg.Version = r.version
	cfg.ReplaysFrom = r.replaysFrom
	if r.layout == inCents {
		cfg.Conversions = []raftstore.Conversion{raftstore.Convert(notedInvoice.load)}
	}
	return cfg
}

// compiled is the executable for one layout.
type compiled[I storedInvoice[I]] struct {
	release *release
	kinds   raftstore.Kinds[books[I]]
	buy     raftstore.Kind[books[I], purchase, receipt]
	charges outbox.ResultSender[books[I], charge, bool]
}

func compile[I storedInvoice[I]](r *release, begin beginFunc) executable {
	c := &compiled[I]{release: r}
	var renew raftstore.Kind[books[I], renewal, bool]
	first := clerk[I]{r.tariffs[0], begin, &renew}
	c.buy = raftstore.Register(&c.kinds, "purchase", first.purchase)
	renew = raftstore.Register(&c.kinds, "renew", first.renew)
	c.charges = outbox.RegisterWithResult(&c.kinds, "paid", func(b *books[I]) *outbox.Outbox[charge] { return &b.Charges }, first.paid)
	for _, t := range r.tariffs[1:] {
		later := clerk[I]{t, begin, &renew}
		c.buy.Since(t.since, later.purchase)
		renew.Since(t.since, later.renew)
		outbox.Since(c.charges, t.since, later.paid)
	}
	return c
}

func (c *compiled[I]) machine() raftstore.Machine {
	return raftstore.MachineFor(c.release.configure(raftstore.Config{}), c.kinds.Apply)
}

func (c *compiled[I]) start(p *sim.Process, cfg raftstore.Config, deliver deliverFunc) (sim.Node, error) {
	node, err := raftstore.Replicate(p.Ctx, c.release.configure(cfg), c.kinds.Apply)
	if err != nil {
		return sim.Node{}, err
	}
	go c.charges.Run(p.Ctx, node, deliver, outbox.Options{})
	go node.RunWhileLeader(p.Ctx, func(ctx context.Context, _ uint64) error { // the operator resumes after each recovery
		for _, kind := range node.Status().DisabledKinds { // a rescue has switched the purchases off
			for node.EnableKind(ctx, kind) != nil && ctx.Err() == nil {
				retry.Sleep(ctx, 100*time.Millisecond)
			}
		}
		for node.Status().Pause != "" && retry.Sleep(ctx, time.Second) {
			_ = node.Resume(ctx, node.Status().Pause) // the loop checks the result
		}
		<-ctx.Done()
		return nil
	})

	client := &billingNode{release: c.release}
	client.buy = func(ctx context.Context, key string, args purchase) (receipt, error) {
		if key == "" {
			return c.buy.Do(ctx, node, args)
		}
		return c.buy.DoWithKey(ctx, node, key, args)
	}
	client.read = func(ctx context.Context, visit func(func(int64) (invoice, bool), int)) error {
		return node.Read(ctx, func(b *books[I]) {
			pending := b.Charges.Len()
			b.Timers.Each(func(string, time.Time, raftstore.Command) { pending++ })
			visit(func(number int64) (invoice, bool) {
				stored, ok := b.Invoices.Get(number)
				return stored.load(), ok
			}, pending)
		})
	}
	return sim.Node{Store: node.Store, Close: node.Close, Crash: node.Crash, Value: client}, nil
}
