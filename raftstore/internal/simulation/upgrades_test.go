package simulation

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/slow"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/ordered"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/outbox"
)

// This file simulates a service whose releases change its logic, some with Kind.Since and some without. No booking may be
// charged under two IDs, and each must keep the outcome that its client has got.

func TestUpgrades(t *testing.T) {
	sim.ForSeeds(t, slow.Sample(1, 4), func(t *testing.T, seed uint64) {
		sim.Run(t, seed, sim.DefaultHardware, newHotels, func(w *sim.World) {
			rng := w.NewRNG("upgrades")
			upgrades := []string{"right-release", "together", "skipped-charge", "new-validation"}
			rng.Shuffle(len(upgrades), func(i, j int) { upgrades[i], upgrades[j] = upgrades[j], upgrades[i] })
			for _, upgrade := range append(upgrades[:slow.Sample(2, len(upgrades))], "absent-node") {
				w.AwaitHealthy()
				w.Sleep(time.Second)
				w.Inject(upgrade, sim.Pick(rng, w.Hosts()...), time.Second)
			}
			w.AwaitHealthy()
		})
	})
}

type hotel struct {
	Bookings ordered.Map[int64, booking]
	Charges  outbox.Outbox[int64]
	Timers   raftstore.Timers[raftstore.Command]
}

type booking struct {
	BookedBy, ChargedBy, PaidBy uint32 // the versions of the rules that took each step
}

type request struct {
	raftstore.Timed
	Number int64
}

// rules are the logic of one release. They refuse some bookings, make some free, and charge for some by a timer.
type rules struct {
	version uint32
	// A release that forgets Since sets one of these. They only affect the bookings whose numbers are negative.
	skipsCharges, refuses bool
}

// hotelRelease is a release of the service.
type hotelRelease struct {
	version, replaysFrom uint32
	kinds                raftstore.Kinds[hotel]
	book, charge         raftstore.Kind[hotel, request, uint32]
	charges              outbox.ResultSender[hotel, int64, bool]
}

func (r *hotelRelease) bookBy(by rules) func(*hotel, request) (uint32, error) {
	return func(h *hotel, req request) (uint32, error) {
		class := (req.Number + int64(by.version)) % 5
		if req.Number < 0 {
			class = 1 - req.Number%2 // free, or charged at once
		}
		if class == 0 || (by.refuses && req.Number < 0 && class == 1) {
			return 0, errors.New("no room is left")
		}
		h.Bookings.Set(req.Number, booking{BookedBy: by.version})
		switch {
		case class == 1, by.skipsCharges && req.Number < 0:
		case class == 4:
			h.Timers.Set(fmt.Sprint(req.Number), req.Now.Add(time.Second), r.charge.Command(request{Number: req.Number}))
		default:
			return chargeBy(by)(h, req)
		}
		return by.version, nil
	}
}

func chargeBy(by rules) func(*hotel, request) (uint32, error) {
	return func(h *hotel, req request) (uint32, error) {
		b, _ := h.Bookings.Get(req.Number)
		b.ChargedBy = by.version
		h.Bookings.Set(req.Number, b)
		h.Charges.Add(fmt.Sprint(req.Number), req.Number)
		return by.version, nil
	}
}

func payBy(by rules) func(*hotel, outbox.Delivered[int64, bool]) bool {
	return func(h *hotel, d outbox.Delivered[int64, bool]) bool {
		b, _ := h.Bookings.Get(d.Body)
		b.PaidBy = by.version
		h.Bookings.Set(d.Body, b)
		return true
	}
}

// newHotelRelease returns a release with the rules of each version from oldest to latest. slip is set in all of them.
func newHotelRelease(oldest, latest uint32, slip rules) *hotelRelease {
	r := &hotelRelease{version: latest, replaysFrom: oldest}
	slip.version = oldest
	r.book = raftstore.Register(&r.kinds, "book", r.bookBy(slip))
	r.charge = raftstore.Register(&r.kinds, "charge", chargeBy(slip))
	r.charges = outbox.RegisterWithResult(&r.kinds, "paid", func(h *hotel) *outbox.Outbox[int64] { return &h.Charges }, payBy(slip))
	for slip.version++; slip.version <= latest; slip.version++ {
		r.book.Since(slip.version, r.bookBy(slip))
		r.charge.Since(slip.version, chargeBy(slip))
		outbox.Since(r.charges, slip.version, payBy(slip))
	}
	return r
}

// hotels is the sim.Program of TestUpgrades.
type hotels struct {
	*sim.World
	tune     func(*raftstore.Config)
	current  *hotelRelease // what all hosts run between upgrades
	requests atomic.Int64
	// ordinary makes the clients send only bookings that no slip affects.
	ordinary atomic.Bool
	// absent is a host whose clients send only such bookings. Its node may forward them when it returns. An affected one would
	// then be compared with that node's outcome, and rightly stop the newer nodes.
	absent atomic.Pointer[sim.Host]

	mu       sync.Mutex
	releases map[*sim.Host]*hotelRelease
	answers  map[int64]uint32 // the version that has booked each request, or 0 if it was refused
	charges  map[int64]string // the ID of each booking's charge
}

func newHotels(w *sim.World) sim.Program {
	h := &hotels{
		World: w, current: newHotelRelease(2, 2, rules{}),
		releases: map[*sim.Host]*hotelRelease{}, answers: map[int64]uint32{}, charges: map[int64]string{},
	}
	h.tune, _ = w.RandomSettings()
	return h
}

var hotelClient = newHotelRelease(2, 2, rules{})

func hotelOf(p *sim.Process) *raftstore.Node[hotel] { return p.Value.(*raftstore.Node[hotel]) }

func (h *hotels) Start(p *sim.Process, cfg raftstore.Config) (sim.Node, error) {
	h.mu.Lock()
	release, upgraded := h.releases[p.Host]
	h.mu.Unlock()
	if !upgraded {
		release = hotelClient
	}
	h.tune(&cfg)
	cfg.Version, cfg.ReplaysFrom = release.version, release.replaysFrom
	node, err := raftstore.Replicate(p.Ctx, cfg, release.kinds.Apply)
	if err != nil {
		return sim.Node{}, err
	}
	go release.charges.Run(p.Ctx, node, h.deliver, outbox.Options{})
	return sim.Node{Store: node.Store, Close: node.Close, Crash: node.Crash, Value: node}, nil
}

func (h *hotels) deliver(_ context.Context, m outbox.Message[int64]) (bool, error) {
	h.mu.Lock()
	earlier := h.charges[m.Body]
	h.charges[m.Body] = m.ID
	h.mu.Unlock()
	if earlier != "" && earlier != m.ID {
		h.Failf("booking %d was charged again under a new id", m.Body)
	}
	return true, nil
}

func (h *hotels) RunWorkload(ctx context.Context) {
	var calls sync.WaitGroup
	defer calls.Wait()
	rng := h.NewRNG("clients")
	for retry.Sleep(ctx, rng.LogUniform(10*time.Millisecond, 500*time.Millisecond)) {
		host, timeout := sim.Pick(rng, h.Hosts()...), rng.ClientTimeout()
		calls.Go(func() { _ = h.Call(host, "Do", timeout, h.Probe) }) // faults make it fail
	}
}

func (h *hotels) Probe(ctx context.Context, p *sim.Process) error {
	number := h.requests.Add(1)
	if number%3 == 0 && !h.ordinary.Load() && h.absent.Load() != p.Host {
		number = -number
	}
	version, err := hotelClient.book.Do(ctx, hotelOf(p), request{Number: number})
	if err != nil && !errors.As(err, new(*raftstore.CommandError)) {
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.answers[number] = version
	return nil
}

func (h *hotels) Recover(*sim.Host, []raftstore.Peer) error {
	return errors.New("this simulation has no recoveries")
}

func (h *hotels) Faults() []sim.Fault {
	return []sim.Fault{
		{Name: "right-release", Procedure: true, Inject: h.rollOutUnderFaults},
		{Name: "absent-node", Procedure: true, Inject: h.forgetVersionWhileAway},
		{Name: "together", Procedure: true, Inject: h.upgradeTogether},
		{Name: "skipped-charge", Procedure: true, Inject: func(inj sim.Injection) { h.forgetVersion(inj, rules{skipsCharges: true}) }},
		{Name: "new-validation", Procedure: true, Inject: func(inj sim.Injection) { h.forgetVersion(inj, rules{refuses: true}) }},
	}
}

// install restarts hosts with a release, in a random way.
func (h *hotels) install(rng sim.RNG, release *hotelRelease, hosts ...*sim.Host) {
	restart := h.Stop(sim.Pick(rng, sim.Shutdown, sim.Kill, sim.PowerLoss), hosts...)
	h.Logf("%v get version %d, which replays from %d", hosts, release.version, release.replaysFrom)
	h.mu.Lock()
	for _, host := range hosts {
		h.releases[host] = release
	}
	h.mu.Unlock()
	restart()
}

// nextRelease returns a release with new rules, and without the old ones that the status no longer asks for.
func (h *hotels) nextRelease() *hotelRelease {
	oldest := h.current.replaysFrom
	if leader := h.Leader(); leader != nil {
		oldest = max(oldest, leader.Store.Status().ReplaysFrom)
	}
	return newHotelRelease(oldest, h.current.version+1, rules{})
}

// awaitInForce waits until a release's version is in force on all nodes, and then checks them.
func (h *hotels) awaitInForce(release *hotelRelease) {
	h.current = release
	h.WaitFor(time.Minute, "the new version", func() error {
		for _, host := range h.Hosts() {
			if p := host.Process(); p == nil || p.Store.MinVersion() != release.version {
				return fmt.Errorf("it is not in force on %s", host)
			}
		}
		return nil
	})
	h.checkAllNodes()
}

// rollOutUnderFaults installs a right release on some nodes, takes it back, and then installs it on all.
func (h *hotels) rollOutUnderFaults(inj sim.Injection) {
	next, hosts := h.nextRelease(), append(h.Others(inj.Victim), inj.Victim)
	step := func(release *hotelRelease, host *sim.Host) {
		name := sim.Pick(inj.RNG, "kill", "power", "blackout", "freeze", "transfer", "snapshot", "isolate", "cable", "slow-disk", "full-disk")
		victim, duration := sim.Pick(inj.RNG, hosts...), inj.RNG.LogUniform(100*time.Millisecond, 3*time.Second)
		var fault sync.WaitGroup
		fault.Go(func() { h.Inject(name, victim, duration) })
		h.install(inj.RNG, release, host)
		fault.Wait()
		h.AwaitHealthy()
	}
	trial := hosts[:1+inj.RNG.IntN(2)]
	for _, release := range []*hotelRelease{next, h.current} {
		for _, host := range trial {
			step(release, host)
		}
	}
	for _, host := range hosts {
		step(next, host)
	}
	h.awaitInForce(next)
}

// upgradeTogether installs a right release on all nodes at once. Each replays its log from another snapshot.
func (h *hotels) upgradeTogether(inj sim.Injection) {
	for _, host := range h.Hosts() {
		h.backUp(host)
		h.Sleep(time.Second)
	}
	next := h.nextRelease()
	h.install(inj.RNG, next, h.Hosts()...)
	h.awaitInForce(next)
}

// backUp makes a node take a snapshot.
func (h *hotels) backUp(host *sim.Host) {
	h.WaitFor(time.Minute, "a backup", func() error {
		return h.Call(host, "backup", 5*time.Second, func(ctx context.Context, p *sim.Process) error {
			return p.Store.SaveSnapshot(ctx, io.Discard)
		})
	})
}

// forgetVersion installs a release that changes the rules for old commands too, on one node or on the majority. Those must
// stop, and the previous release must then take over. The victim keeps the previous release.
func (h *hotels) forgetVersion(inj sim.Injection, slip rules) {
	faulty := newHotelRelease(h.current.replaysFrom, h.current.version, slip)
	faulty.version++
	upgraded := h.Others(inj.Victim)[:1+inj.RNG.IntN(2)]
	for _, host := range h.Hosts() {
		host.ExpectStop(raftstore.ErrLogicChanged)
	}
	inj.Victim.ExpectStop(nil)
	// Without an affected booking in the replay, only a new command can show the difference.
	if inj.RNG.OneIn(2) {
		h.ordinary.Store(true)
		h.Sleep(10 * time.Second)
		for _, host := range upgraded {
			h.backUp(host)
		}
	}
	h.install(inj.RNG, faulty, upgraded...)
	h.Sleep(2 * time.Second)
	_ = h.Call(upgraded[0], "Transfer", time.Second, func(ctx context.Context, p *sim.Process) error { // the node may have stopped
		return p.Store.Transfer(ctx, p.Host.ID)
	})
	h.ordinary.Store(false)
	h.Sleep(5 * time.Second)

	h.install(inj.RNG, h.current, upgraded...)
	for _, host := range h.Hosts() {
		host.ExpectStop(nil)
	}
	h.AwaitHealthy()
	h.checkAllNodes()
}

// forgetVersionWhileAway lets a faulty release serve while the last older node is away. What it has acknowledged must stay, so
// the older node must stop when it returns, and gets that release too. No other upgrade can follow.
func (h *hotels) forgetVersionWhileAway(inj sim.Injection) {
	faulty := newHotelRelease(h.current.replaysFrom, h.current.version, rules{skipsCharges: true, refuses: true})
	faulty.version++
	h.ordinary.Store(true)
	h.Sleep(10 * time.Second)
	for _, host := range h.Hosts() {
		h.backUp(host)
	}
	for _, host := range h.Others(inj.Victim) {
		h.install(inj.RNG, faulty, host)
		h.AwaitHealthy()
	}
	inj.Victim.ExpectStop(raftstore.ErrLogicChanged)
	h.absent.Store(inj.Victim)
	var away sync.WaitGroup
	away.Go(func() { h.Inject(sim.Pick(inj.RNG, "kill", "power", "isolate"), inj.Victim, 8*time.Second) })
	h.Sleep(3 * time.Second)
	h.ordinary.Store(false)
	h.Sleep(4 * time.Second)
	h.ordinary.Store(true)
	away.Wait()
	for range 3 {
		h.Inject("transfer", inj.Victim, time.Second)
		h.Sleep(time.Second)
	}
	h.install(inj.RNG, faulty, inj.Victim)
	inj.Victim.ExpectStop(nil)
	h.awaitInForce(faulty)
}

// checkAllNodes lets each node lead and deliver for a while. It checks that all have the same state, with the outcomes that the
// clients have got.
func (h *hotels) checkAllNodes() {
	for _, host := range h.Hosts() {
		h.WaitFor(time.Minute, host.ID+" to lead", func() error {
			return h.Call(host, "Transfer", 5*time.Second, func(ctx context.Context, p *sim.Process) error {
				return errors.Join(p.Store.Transfer(ctx, host.ID), h.checkAnswers(ctx, p))
			})
		})
		h.Sleep(300 * time.Millisecond)
	}
	h.WaitFor(time.Minute, "a comparison of the states", func() error {
		return h.Call(h.LeadingHost(), "Verify", 10*time.Second, func(ctx context.Context, p *sim.Process) error {
			v, err := p.Store.Verify(ctx)
			if slices.ContainsFunc(v.Members, func(m raftstore.MemberChecksum) bool { return m.Differs }) {
				h.Failf("the nodes have different states: %+v", v.Members)
			}
			return err
		})
	})
}

// checkAnswers fails the simulation if a node's state contradicts an answer that a client has got.
func (h *hotels) checkAnswers(ctx context.Context, p *sim.Process) error {
	h.mu.Lock()
	answers := maps.Clone(h.answers)
	h.mu.Unlock()
	return hotelOf(p).Read(ctx, func(state *hotel) {
		for number, version := range answers {
			if b, _ := state.Bookings.Get(number); b.BookedBy != version {
				h.Failf("booking %d has changed its outcome on %s: the client got version %d, but the state has %d",
					number, p.Host, version, b.BookedBy)
			}
		}
	})
}

func (h *hotels) FinalCheck() {
	h.WaitFor(time.Minute, "all charges to be paid", func() (unpaid error) {
		err := h.Call(h.LeadingHost(), "Read", sim.ServeTimeout, func(ctx context.Context, p *sim.Process) error {
			return hotelOf(p).Read(ctx, func(state *hotel) {
				for number, b := range state.Bookings.All() {
					if b.ChargedBy != 0 && b.PaidBy < b.ChargedBy {
						unpaid = fmt.Errorf("booking %d is %+v", number, b)
					}
				}
			})
		})
		return errors.Join(err, unpaid)
	})
	h.checkAllNodes()
}
