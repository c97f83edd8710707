package simulation

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simnet"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// TestUpgrades lets a seed invent releases of a billing service, with and without mistakes, and ways to deploy them. Short
// of an override, a restore or a recovery, no acknowledged command may change, and no effect may get a second ID. All nodes must end
// with one state. Every fourth seed instead runs several builds side by side, under all faults of the simulator.
func TestUpgrades(t *testing.T) {
	sim.ForSeeds(t, testutil.Sample(1, 10), func(t *testing.T, seed uint64) {
		if seed%4 == 0 {
			sim.Trial{Seed: seed, Rounds: testutil.Sample(2, 5), PersistentRounds: testutil.Sample(2, 4), NoDataLoss: true}.Run(t, newMixedBuilds)
			return
		}
		hardware := sim.DefaultHardware
		hardware.Nodes = sim.Pick(sim.NewRNG(seed, "nodes"), 3, 3, 3, 5)
		hardware.SegmentSize = 64 << 10
		var b *billing
		program := func(w *sim.World) sim.Program {
			b = newBilling(w)
			b.patient = seed%4 != 1
			return b
		}
		sim.Run(t, seed, hardware, program, func(w *sim.World) {
			b.rest()
			rng := w.NewRNG("upgrades")
			for i := 1; i <= testutil.Sample(4, 6) && !w.Failed(); i++ {
				w.Logf("round %d", i)
				operator{b, rng.Fork(), rng.OneIn(3)}.upgradeOnce()
			}
		})
	})
}

func (b *billing) Faults() []sim.Fault {
	leaveBehind := func(inj sim.Injection) { inj.FallBehind(inj.Victim, inj.Duration) }
	own := []sim.Fault{{Name: "left-behind", Inject: leaveBehind}, {Name: "stuck-reader", Inject: holdState}, cannotCall}
	return append(own, sim.StuckFaults...)
}

var cannotCall = sim.Fault{Name: "cannot-call", Inject: func(inj sim.Injection) { inj.SleepThenHeal(failDials(inj.World, inj.Victim)) }}

// failDials makes a host one that can be called but cannot call, as if it had cached a failure of DNS.
func failDials(w *sim.World, host *sim.Host) (heal func()) {
	others := w.Others(host)
	add := func(n int) {
		for _, other := range others {
			w.Net.UpdateLink(host.ID, other.ID, func(l *simnet.Link) { l.FailedDials += n })
		}
	}
	add(1)
	w.Net.Reset(host.ID)
	return func() { add(-1) }
}

// holdState keeps a reader in the victim's state.
func holdState(inj sim.Injection) {
	if p := inj.Victim.Process(); p != nil {
		ctx, cancel := inj.WithTimeout(time.Second)
		defer cancel()
		_ = billingOf(p).read(ctx, func(func(int64) (invoice, bool), int) { inj.Sleep(inj.Duration) }) // the node may have no leader
	}
}

// operator deploys the releases of one upgrade. All hosts have the same release before and after it.
type operator struct {
	*billing
	rng sim.RNG
	// hasty means that each step follows as soon as all nodes serve, perhaps during a switch. There are no faults then.
	hasty bool
}

func (o operator) upgradeOnce() {
	old := o.releaseOf(o.Hosts()[0])
	base := old
	if leader := o.Leader(); o.rng.OneIn(2) && leader != nil {
		base = old.withoutLogicBefore(leader.Store.Status().ReplaysFrom)
	}
	cautious := o.rng.OneIn(2)
	o.locked(func() { o.upgrade.cautious = cautious })
	procedure := sim.Pick(o.rng, o.rollOut, o.rollOut, o.rollOut, o.stopAll, o.stopAll, o.crashAll, o.rollBack, o.mixThree, o.tryOnFollower,
		o.loseLeader, o.loseLeader, o.during(o.restore), o.during(o.recover), o.during(o.rescue), o.during(o.join))
	procedure(old, base)
	if o.hasty {
		o.rest()
	}
	o.converge()
	o.endUpgrade()
	o.shrink()
}

// announce invents a release, and allows the stops that it may rightly cause.
func (o operator) announce(from *release, w wish) *release {
	next := o.invent(o.rng, from, w)
	if next.recorded {
		o.expectStops(raftstore.ErrLogicChanged)
	}
	return next
}

// rollOut upgrades one node at a time.
func (o operator) rollOut(_, base *release) {
	next := o.announce(base, wish{})
	if next.converts(base) && next.recorded { // a refusal would ask for a rollback, which a conversion rules out
		o.restartAll(next)
		return
	}
	if next.converts(base) { // an older node stops when it meets the new types, and is upgraded
		o.expectStops(raftstore.ErrDataLoss)
	}
	o.Logf("a rolling upgrade")
	o.roll(next, o.inAnyOrder())
}

// rollBack upgrades some nodes, or all if the version stays the same, and then takes that back.
func (o operator) rollBack(old, base *release) {
	fillsNote := base.layout == inDollars && o.rng.OneIn(2)
	next := o.announce(base, wish{reversible: true, fillsNote: fillsNote})
	if fillsNote {
		// The old release must go on with its own state. It stops at a snapshot that has the field, and is then upgraded.
		// If that happens to the last old node, the new version comes into force, and the rollback is too late.
		o.expectStops(raftstore.ErrDataLoss, raftstore.ErrTooOld)
		o.locked(func() { o.upgrade.exposed, o.upgrade.cautious = true, false }) // such a rollback needs the override
	}
	o.Logf("a rolling upgrade, and a rollback")
	hosts := o.inAnyOrder()
	if next.version > old.version {
		hosts = hosts[1:]
	}
	o.roll(next, hosts[:1+o.rng.IntN(len(hosts))])
	if fillsNote {
		o.roll(old, o.inAnyOrder())
	} else {
		o.finish(old)
	}
}

// mixThree runs three builds at once, and then ends with any of them that is still possible.
func (o operator) mixThree(old, base *release) {
	second := o.announce(base, wish{reversible: true})
	third := o.announce(second, wish{reversible: true})
	o.Logf("three builds at once")
	hosts := o.inAnyOrder()
	o.roll(second, hosts[:len(hosts)/2])
	o.roll(third, hosts[len(hosts)/2:len(hosts)-1])
	for range 2 {
		o.disturbed(func() { o.Inject("transfer", sim.Pick(o.rng, hosts...), time.Second) })
	}
	o.finish(sim.Pick(o.rng, old, second, third, third))
}

// finish gives a release to all nodes, either one at a time or at once.
func (o operator) finish(r *release) {
	if o.rng.OneIn(3) {
		o.restartAll(r)
	} else {
		o.roll(r, o.inAnyOrder())
	}
}

// stopAll upgrades in the simple way.
func (o operator) stopAll(_, base *release) { o.restartAll(o.invent(o.rng, base, wish{})) }

// restartAll stops all nodes cleanly, and starts them with a release. That must never be refused, or need an override.
func (o operator) restartAll(r *release) {
	hosts := o.inAnyOrder()
	pause := sim.Pick(o.rng, 0, 0, time.Millisecond, 300*time.Millisecond)
	o.Logf("all nodes stop cleanly, %v apart, and get %s", pause, r)
	restarts := make([]func(), len(hosts))
	var stops sync.WaitGroup
	for i, host := range hosts {
		stops.Go(func() { restarts[i] = o.Stop(sim.Shutdown, host) })
		o.Sleep(pause)
	}
	stops.Wait()
	o.expectStops()
	var exposedBefore bool
	o.locked(func() {
		exposedBefore = o.upgrade.exposed
		o.upgrade.exposed = false
	})
	o.startAll(r, restarts)
	o.locked(func() { o.upgrade.exposed = exposedBefore })
}

// startAll starts the stopped nodes with a release, in any order and up to a few seconds apart. Sometimes, one is
// late, or cannot call the others at first.
func (o operator) startAll(r *release, restarts []func()) {
	o.assign(r, o.Hosts()...)
	pause := sim.Pick(o.rng, 0, 0, 300*time.Millisecond, 1500*time.Millisecond)
	last, delay := sim.Pick(o.rng, o.Hosts()...), o.rng.LogUniform(5*time.Second, 30*time.Second)
	end := func() {}
	switch o.rng.IntN(4) {
	case 0:
		o.Logf("%s is %v late", last, delay)
		end = o.Stop(sim.Kill, last)
	case 1:
		o.Logf("%s cannot call for %v", last, delay)
		end = failDials(o.World, last)
	default:
		delay = 0
	}
	for _, i := range o.rng.Perm(len(restarts)) {
		restarts[i]()
		o.Sleep(pause)
	}
	o.Sleep(delay)
	end()
	o.rest()
}

// crashAll upgrades after a crash of all nodes. Each replays its log from another snapshot.
func (o operator) crashAll(_, base *release) {
	next := o.announce(base, wish{})
	o.Inject("snapshot", sim.Pick(o.rng, o.Hosts()...), 0)
	o.Sleep(time.Second)
	o.Logf("all nodes crash, and get %s", next)
	o.takeOut(o.Hosts()...)()
	o.startAll(next, []func(){o.Stop(sim.Pick(o.rng, sim.Kill, sim.PowerLoss), o.Hosts()...)})
}

// tryOnFollower gives one follower a release whose outcomes differ. It must be refused, or with the same version,
// at least be reported.
func (o operator) tryOnFollower(_, base *release) {
	next := o.announce(base, wish{recorded: true, reversible: true})
	o.install(next, sim.Pick(o.rng, sim.Shutdown, sim.Kill), o.Follower())
	o.rest()
	o.WaitFor(10*time.Second, next.name+" to be refused", func() error {
		if u := o.currentUpgrade(); u.refused || (u.reported && next.version == base.version) {
			return nil
		}
		return errors.Join(errors.New("it is still running"), o.Call(o.LeadingHost(), "Do", time.Second, o.buyNew))
	})
}

// converge gives the release in force to the nodes that are left with another, as after a refusal. If a rollback has met data
// that it cannot read, all get the latest release instead.
func (o operator) converge() {
	for range 2 * len(o.Hosts()) {
		target := o.latest()
		o.locked(func() {
			if !o.upgrade.unreadable {
				target = o.inForce
			}
		})
		hosts := o.Hosts()
		if !slices.ContainsFunc(hosts, func(h *sim.Host) bool { return o.releaseOf(h) != o.releaseOf(hosts[0]) }) {
			return
		}
		i := slices.IndexFunc(hosts, func(h *sim.Host) bool { return o.releaseOf(h) != target })
		o.install(target, sim.Shutdown, hosts[i])
		o.rest()
	}
	o.Failf("the nodes do not end with one release")
}

// inAnyOrder returns the hosts in a random order, often with the leader first or last.
func (o operator) inAnyOrder() []*sim.Host {
	leader := o.LeadingHost()
	hosts := o.Others(leader)
	o.rng.Shuffle(len(hosts), func(i, j int) { hosts[i], hosts[j] = hosts[j], hosts[i] })
	return slices.Insert(hosts, sim.Pick(o.rng, 0, len(hosts), o.rng.IntN(len(hosts))), leader)
}

// roll installs a release on one host after another, until a node is refused.
func (o operator) roll(r *release, hosts []*sim.Host) {
	for _, host := range hosts {
		mode := sim.Pick(o.rng, sim.Shutdown, sim.Shutdown, sim.Shutdown, sim.Shutdown, sim.Kill, sim.PowerLoss)
		if o.releaseOf(host) != r && !o.currentUpgrade().refused {
			o.disturbed(func() { o.install(r, mode, host) })
		}
	}
}

// upgradeFaults are the faults that accompany the steps of an upgrade. Each affects only its victim.
var upgradeFaults = []string{
	"kill", "kill", "power", "power", "crash-loop", "new-disk", "freeze", "isolate", "deaf", "mute", "delay", "slow-disk", "hung-disk",
	"full-disk", "failed-syncs", "frozen-files", "blocked-apply", "blocked-logger", "stuck-reader", "left-behind", "left-behind",
	"cannot-call", "cannot-call",
}

// upgradeEvents are the moments of an upgrade at which a fault is most likely to do harm.
var upgradeEvents = []string{
	"write append", "write append", "switched builds", "entering candidate state", "election won", "raftstore: leading", "starts",
	"write snapshot", "Installed remote snapshot",
}

// disturbed takes a step of an upgrade, and then rests. Usually, a fault begins before the step or at one of its events.
func (o operator) disturbed(step func()) {
	if o.hasty {
		step()
		o.serve(o.Hosts()...)
		o.Sleep(o.rng.LogUniform(time.Millisecond, restTime))
		return
	}
	name := sim.Pick(o.rng, upgradeFaults...)
	victim := sim.Pick(o.rng, o.Hosts()...)
	duration := o.rng.LogUniform(100*time.Millisecond, 20*time.Second)
	inject := func(host *sim.Host) {
		defer o.takeOut(host)()
		o.Inject(name, host, duration)
	}
	var fault sync.WaitGroup
	switch o.rng.IntN(6) {
	case 0: // no fault
	case 1, 2:
		fault.Go(func() { inject(victim) })
		o.Sleep(o.rng.LogUniform(time.Millisecond, 2*time.Second))
	default:
		event := sim.Pick(o.rng, upgradeEvents...)
		delay := sim.Pick(o.rng, 0, o.rng.LogUniform(100*time.Microsecond, 20*time.Millisecond))
		victim = sim.Pick(o.rng, nil, nil, victim)
		fault.Go(func() {
			ctx, cancel := o.WithTimeout(restTime)
			defer cancel()
			if host := o.AwaitEvent(ctx, event, nil); host != nil && o.Sleep(delay) {
				inject(cmp.Or(victim, host))
			}
		})
		o.Sleep(time.Microsecond) // until the fault waits
	}
	step()
	fault.Wait()
	o.rest()
}

// install restarts a host with a release.
func (b *billing) install(r *release, mode sim.StopMode, host *sim.Host) {
	b.Logf("%s %s, and gets %s", host, [...]string{sim.Shutdown: "stops", sim.Kill: "is killed", sim.PowerLoss: "loses power"}[mode], r)
	if mode == sim.Shutdown {
		b.unsettle(host)
	} else {
		defer b.takeOut(host)()
	}
	restart := b.Stop(mode, host)
	b.assign(r, host)
	restart()
}

func (b *billing) assign(r *release, hosts ...*sim.Host) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, host := range hosts {
		b.installed[host] = r
	}
}

// mixedBuilds is a program whose founders have up to three builds. Unless a round upgrades them, they differ for ever.
type mixedBuilds struct {
	*billing
	wish     wish
	founders map[string]*release // by ID
}

func newMixedBuilds(w *sim.World) sim.Program {
	rng := w.NewRNG("builds")
	m := mixedBuilds{billing: newBilling(w), wish: wish{careful: true, reversible: true}, founders: map[string]*release{}}
	if rng.OneIn(3) { // a trial needs all nodes to stay healthy, so none may be refused, or be reported by a regular comparison
		m.wish = wish{unrecorded: true, reversible: true}
	}
	m.upgrade.exposed = true // any fault may hit any node
	for range 1 + rng.IntN(2) {
		m.invent(rng, m.latest(), m.wish)
	}
	for i, id := range rng.Perm(3) {
		m.founders[fmt.Sprint("n", id+1)] = m.releases[i%len(m.releases)]
	}
	return m
}

func (m mixedBuilds) Start(p *sim.Process, cfg raftstore.Config) (sim.Node, error) {
	m.locked(func() { m.installed[p.Host] = cmp.Or(m.installed[p.Host], m.founders[p.Host.ID]) })
	if m.wish.unrecorded {
		cfg.VerifyInterval = -1
	}
	return m.billing.Start(p, cfg)
}

func (m mixedBuilds) Faults() []sim.Fault {
	release := sim.Fault{Name: "release", Procedure: true, Inject: m.releaseToSome}
	return slices.Concat(slices.Repeat([]sim.Fault{release}, 6), sim.StuckFaults, []sim.Fault{cannotCall})
}

// releaseToSome installs a new release on the victim, and perhaps on other hosts.
func (m mixedBuilds) releaseToSome(inj sim.Injection) {
	next := m.invent(inj.RNG, m.latest(), m.wish)
	hosts := append([]*sim.Host{inj.Victim}, m.Others(inj.Victim)...)
	for _, host := range hosts[:1+inj.RNG.IntN(len(hosts))] {
		m.install(next, sim.Pick(inj.RNG, sim.Shutdown, sim.Kill, sim.PowerLoss), host)
		m.Sleep(min(inj.Duration, time.Second))
	}
	inj.SetServeTimeout(afterOverlappingFaults)
}

// FinalCheck ends with one build, because Store.Verify compares no others.
func (m mixedBuilds) FinalCheck() {
	if !m.currentUpgrade().careless {
		m.checkInvoices()
	}
	for _, host := range m.Hosts() {
		if m.releaseOf(host) != m.latest() {
			m.install(m.latest(), sim.Shutdown, host)
			m.AwaitHealthy()
		}
	}
	m.checkCharges()
	m.endUpgrade()
	m.billing.FinalCheck()
}
