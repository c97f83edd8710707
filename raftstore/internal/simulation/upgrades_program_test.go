package simulation

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// This file has the sim.Program of TestUpgrades. It knows which release each host has, follows the remedy when a node is refused,
// and ends a wait if no node with the leader's state is sound. Only an override may change history.

type billing struct {
	*customers
	tune    func(*raftstore.Config)
	keyFile string
	rng     sim.RNG // for the operator's remedies, which are never concurrent
	fatal   atomic.Pointer[fatalPurchase]
	// patient means that the operator overrides no wait while a fault lasts.
	patient bool

	// mu guards the fields below. It may be locked while customers.mu is held.
	mu        sync.Mutex
	releases  []*release // all that were invented, oldest first
	installed map[*sim.Host]*release
	hasRun    map[*sim.Host][]string // the releases that have run with the data on its present disk
	inForce   *release               // the release of the latest node that has acted as the leader
	actor     *sim.Host              // that node, unless a fault has hit it since
	// settled has the hosts that have run without a fault or a restart since the cluster was last at rest, with their releases.
	settled  map[*sim.Host]*release
	faults   map[*sim.Host]int // how many are under way
	expected []error           // the errors with which a node may stop
	upgrade  upgrade
}

// upgrade is what the checks know about the upgrade that is under way.
type upgrade struct {
	careless bool // one of its releases is
	diverges bool // one of its releases makes another state from the same log, which a comparison may rightly report
	// exposed means that the simulation has taken out all nodes that were sure to have the leader's state.
	exposed    bool
	cautious   bool   // the operator overrides nothing, and uses the build that a message names
	consented  bool   // the operator has tried an override
	forced     bool   // a node has accepted its state for the operator
	refused    bool   // a node has stopped with ErrLogicChanged
	reported   bool   // a node has logged that its outcomes differ from the leader's
	unreadable bool   // a node has stopped at data of the latest release
	rewrite    string // the first change of history, if only an override is lacking to excuse it
}

func newBilling(w *sim.World) *billing {
	first := firstRelease()
	b := &billing{releases: []*release{first}, inForce: first, installed: map[*sim.Host]*release{}, faults: map[*sim.Host]int{}}
	b.customers = newCustomers(w, b.noteRewrite, b.noteRefusal)
	b.tune, b.keyFile = w.RandomSettings()
	b.rng, b.hasRun = w.NewRNG("remedies"), map[*sim.Host][]string{}
	return b
}

// locked calls f with b.mu held.
func (b *billing) locked(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

// invent returns a new release that is derived from another.
func (b *billing) invent(rng sim.RNG, from *release, w wish) *release {
	b.mu.Lock()
	defer b.mu.Unlock()
	next, description := from.invent(rng, fmt.Sprint("r", len(b.releases)), w)
	b.Logf("%s", description)
	b.releases = append(b.releases, next)
	b.upgrade.careless = b.upgrade.careless || next.careless
	b.upgrade.diverges = b.upgrade.diverges || next.careless || w.fillsNote
	return next
}

func (b *billing) latest() (r *release) {
	b.locked(func() { r = b.releases[len(b.releases)-1] })
	return r
}

// releaseOf returns the release with which a host starts. A new host gets the latest.
func (b *billing) releaseOf(host *sim.Host) *release {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.installed[host] == nil {
		b.installed[host] = b.releases[len(b.releases)-1]
	}
	return b.installed[host]
}

func (b *billing) Start(p *sim.Process, cfg raftstore.Config) (sim.Node, error) {
	r := b.releaseOf(p.Host)
	b.Debugf("%s runs %s", p.Host, r)
	b.tune(&cfg)
	cfg.Logger = slog.New(logWatcher{cfg.Logger.Handler(), b, p})
	intact := p.Host.Intact()
	b.locked(func() {
		b.hasRun[p.Host] = append(b.hasRun[p.Host], r.name)
		if !intact { // it may be empty until it serves
			b.hasRun[p.Host] = nil
		}
	})
	node, err := r.compile(func(args purchase) error {
		p.WaitIfBlocked(sim.InApply)
		if b.fatal.Load().hits(r, args) { // a panic would end the test, so the node hangs until it is killed
			<-p.Ctx.Done()
			return p.Ctx.Err()
		}
		return nil
	}).start(p, cfg, b.deliver)
	if err != nil {
		b.followRemedy(p, err)
		return node, err
	}
	crash := node.Crash
	node.Crash = func() {
		b.followRemedy(p, node.Store.Err())
		crash()
	}
	go b.overrideWaits(p, node.Store)
	go node.Store.RunWhileLeader(p.Ctx, func(ctx context.Context, _ uint64) error {
		b.Logf("%s acts with %s", p.Host, r)
		b.locked(func() {
			b.inForce = r
			b.actor = p.Host
		})
		b.unsettle() // the node may be faulty already
		<-ctx.Done()
		return nil
	})
	return node, nil
}

// overrideWaits ends each wait that a node reports twice in a row, if the simulation may have taken out the nodes that could end it.
func (b *billing) overrideWaits(p *sim.Process, store *raftstore.Store) {
	for waited := false; retry.Sleep(p.Ctx, time.Second/2); {
		waits := waitOf(store) != ""
		if waits && waited && b.decideToOverride() {
			ctx, cancel := context.WithTimeout(p.Ctx, 5*time.Second)
			atRisk, err := store.AcceptNewLogic(ctx)
			cancel()
			b.Logf("the operator overrides the wait of %s: %q, %v", p.Host, atRisk, err)
		}
		waited = waits
	}
}

// waitOf returns the problem of a node that waits for an exact state, or "".
func waitOf(store *raftstore.Store) string {
	st := store.Status()
	for _, m := range st.Members {
		if m.ID == st.NodeID && strings.Contains(m.Problem, "serves nothing until") {
			return m.Problem
		}
	}
	return ""
}

func (b *billing) decideToOverride() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	faulty := slices.ContainsFunc(slices.Collect(maps.Values(b.faults)), func(n int) bool { return n > 0 })
	overrides := b.upgrade.exposed && !b.upgrade.cautious && (!b.patient || !faulty)
	b.upgrade.consented = b.upgrade.consented || overrides
	return overrides
}

var namedBuild = regexp.MustCompile(`because the leader ran build \W*(r\d+)`)

// releaseNamedIn returns the release that a message asks for, or nil.
func (b *billing) releaseNamedIn(message string) (named *release) {
	if match := namedBuild.FindStringSubmatch(message); match != nil {
		b.locked(func() {
			named = b.releases[slices.IndexFunc(b.releases, func(r *release) bool { return r.name == match[1] })]
		})
	}
	return named
}

// serve waits until the hosts serve, which must have no faults. A cautious operator ends a wait among them meanwhile.
func (b *billing) serve(hosts ...*sim.Host) {
	if u := b.currentUpgrade(); u.cautious && u.exposed {
		if named := b.awaitServiceOrWait(hosts[0]); named != nil {
			b.startNamedBuild(named, hosts)
		}
	}
	b.CheckServing(afterOverlappingFaults, hosts...)
}

// awaitServiceOrWait returns nil once a host serves, or else the release that the leader has been asking for.
func (b *billing) awaitServiceOrWait(host *sim.Host) (named *release) {
	patience, since := sim.Pick(b.rng, 2*time.Second, 12*time.Second), time.Now()
	b.WaitFor(patience+afterOverlappingFaults, "service, or the name of a build", func() error {
		err := b.Call(host, "a request", time.Second, b.Probe)
		named = nil
		if leader := b.Leader(); err != nil && leader != nil {
			named = b.releaseNamedIn(waitOf(leader.Store))
		}
		if named == nil {
			since = time.Now()
		} else if time.Since(since) > patience {
			return nil
		}
		return err
	})
	return named
}

// startNamedBuild starts a release on one of the hosts that has run it, which must end the wait, and then takes that back.
// If all of those have lost their disks, the operator has to override.
func (b *billing) startNamedBuild(named *release, hosts []*sim.Host) {
	var able []*sim.Host
	b.locked(func() {
		able = slices.DeleteFunc(slices.Clone(hosts), func(h *sim.Host) bool { return !slices.Contains(b.hasRun[h], named.name) })
		b.upgrade.cautious = len(able) > 0
	})
	if len(able) == 0 {
		return
	}
	host := sim.Pick(b.rng, able...)
	before := b.releaseOf(host)
	b.Logf("the operator starts the build that the wait names")
	b.install(named, sim.Shutdown, host)
	b.CheckServing(afterOverlappingFaults, hosts...)
	if !b.currentUpgrade().refused {
		b.install(before, sim.Shutdown, host)
	}
}

// followRemedy gives a node that has stopped by itself the release that its error asks for. Whether it was allowed to stop is up
// to Host.ExpectStop.
func (b *billing) followRemedy(p *sim.Process, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case p.Ctx.Err() != nil:
		return
	case errors.Is(err, raftstore.ErrLogicChanged):
		b.upgrade.refused = true
		b.installed[p.Host] = b.inForce
	case errors.Is(err, raftstore.ErrDataLoss), errors.Is(err, raftstore.ErrTooOld) && b.upgrade.unreadable:
		b.upgrade.unreadable = true
		b.installed[p.Host] = b.releases[len(b.releases)-1]
	default:
		return
	}
	delete(b.settled, p.Host)
	b.Logf("%s has stopped, and gets %s", p.Host, b.installed[p.Host])
}

// logWatcher is the log of a node. It looks for warnings about the logic, and can be blocked.
type logWatcher struct {
	slog.Handler
	billing *billing
	process *sim.Process
}

func (l logWatcher) WithAttrs([]slog.Attr) slog.Handler { return l }

func (l logWatcher) Handle(ctx context.Context, r slog.Record) error {
	err := l.Handler.Handle(ctx, r)
	if r.Level >= slog.LevelWarn {
		text := r.Message
		for a := range r.Attrs {
			text += " " + a.String()
		}
		l.billing.noteWarning(l.process, text)
	}
	if r.Level > slog.LevelDebug {
		l.process.WaitIfBlocked(sim.InLogger)
	}
	return err
}

func (b *billing) noteWarning(p *sim.Process, text string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case strings.Contains(text, "an operator has accepted this node's state"):
		b.upgrade.forced = true
		if !b.upgrade.consented {
			b.Failf("%s has accepted its state, although no operator has asked for that: %s", p.Host, text)
		}
	case strings.Contains(text, "another outcome") && b.upgrade.careless:
		b.upgrade.reported = true
	case strings.Contains(text, "another outcome"), strings.Contains(text, "different results"):
		b.Failf("%s has raised a false alarm: %s", p.Host, text)
	}
}

// noteRewrite fails the simulation for a change of history, unless the promise's exception may apply. endUpgrade then decides.
func (b *billing) noteRewrite(failure string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case !b.upgrade.careless, !b.upgrade.exposed && !b.upgrade.forced:
		b.Failf("%s", failure)
	case b.upgrade.rewrite == "":
		b.upgrade.rewrite = failure
	}
}

// noteRefusal fails the simulation if a node refuses a read although no release diverges. Only a node that waits for the leader's state
// may do that, because a fault can delay the switch.
func (b *billing) noteRefusal(p *sim.Process, err error) (lasting bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.upgrade.diverges && !strings.Contains(err.Error(), "the leader has yet to replace it") {
		b.Failf("%s has raised a false alarm: %v", p.Host, err)
	}
	return b.upgrade.diverges && b.installed[p.Host] != b.inForce
}

// takeOut must be called before a fault hits hosts. They count as faulty until putBack is called.
func (b *billing) takeOut(hosts ...*sim.Host) (putBack func()) {
	mark := func(change int) {
		b.mu.Lock()
		defer b.mu.Unlock()
		for _, host := range hosts {
			b.faults[host] += change
			// A leader that stops relies on another node of its build, if there is one.
			isSuccessor := b.actor != nil && b.actor.Process() == nil && b.installed[host] == b.inForce
			if host == b.actor || isSuccessor {
				b.actor = nil
			}
		}
	}
	mark(1)
	b.unsettle(hosts...)
	return func() { mark(-1) }
}

// unsettle must be called before hosts are stopped cleanly. The node that has acted last then still counts as sound, because it
// passes its state on, or leaves a snapshot.
func (b *billing) unsettle(hosts ...*sim.Host) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, host := range hosts {
		delete(b.settled, host)
	}
	sound := b.actor != nil && b.faults[b.actor] == 0
	for _, r := range b.settled {
		sound = sound || r == b.inForce
	}
	if !sound && !b.upgrade.exposed {
		b.upgrade.exposed = true
		b.Logf("no node is sure to have the leader's state")
	}
}

// restTime is enough for a cluster that serves to finish the switches that are due.
const restTime = 1500 * time.Millisecond

// rest waits until all nodes serve, and then for restTime. Only a release that diverges may keep them from being healthy.
func (b *billing) rest() {
	b.serve(b.Hosts()...)
	if !b.currentUpgrade().diverges {
		b.AwaitHealthy()
	}
	settled := map[*sim.Host]*release{}
	for _, host := range b.Hosts() {
		settled[host] = b.releaseOf(host)
	}
	b.Sleep(restTime)
	b.locked(func() {
		b.settled = settled
		for host, r := range settled {
			b.hasRun[host] = append(b.hasRun[host], r.name)
			if b.installed[host] != r {
				delete(settled, host)
			}
		}
	})
}

func (b *billing) currentUpgrade() (u upgrade) {
	b.locked(func() { u = b.upgrade })
	return u
}

// endUpgrade checks the nodes once all of them have the same release.
func (b *billing) endUpgrade() {
	b.rest()
	b.AwaitHealthy()
	b.checkInvoices()
	b.checkOneState()
	switch u := b.currentUpgrade(); {
	case u.forced && u.careless:
		b.Logf("the exception applies; the first change of history was %q", u.rewrite)
		b.forget()
	case u.rewrite != "":
		b.Failf("no operator has overridden a wait, but %s", u.rewrite)
	}
	b.locked(func() { b.upgrade = upgrade{} })
	b.expectStops()
}

func (b *billing) expectStops(errs ...error) {
	b.locked(func() { b.expected = errs })
	for _, host := range b.Hosts() {
		host.ExpectStop(errs...)
	}
}

// RunWorkload also watches for false alarms.
func (b *billing) RunWorkload(ctx context.Context) {
	var clients sync.WaitGroup
	defer clients.Wait()
	clients.Go(func() { b.customers.RunWorkload(ctx) })
	for retry.Sleep(ctx, 500*time.Millisecond) {
		leader := b.Leader()
		if leader == nil || b.currentUpgrade().diverges {
			continue
		}
		for _, m := range leader.Store.Status().Members {
			if m.Differs {
				b.Failf("%s has raised a false alarm about %s: %s", leader.Host, m.ID, m.Problem)
			}
		}
	}
}

func (b *billing) FinalCheck() {
	b.checkCharges()
	b.checkInvoices()
	b.checkOneState()
}
