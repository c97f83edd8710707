package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"
)

const (
	// ServeLimit is how soon every node must serve after a single fault has ended, and a majority after it has begun.
	ServeLimit = 3 * time.Second
	// compoundLimit is the same for several faults at once, after which elections may have slowed down.
	compoundLimit = 15 * time.Second

	// The rounds of a campaign.
	rounds        = 8
	lastingRounds = 4
)

// Campaigns runs a campaign of random faults for each of the seeds from 1 to n. The environment can choose others:
// SEED is the only one, or with TIME the first; TIME alone draws new ones for that long.
func Campaigns(t *testing.T, n int, program func(*World) Program) {
	first, more := uint64(1), func(done int) bool { return done < n }
	if limit := os.Getenv("TIME"); limit != "" {
		d, err := time.ParseDuration(limit)
		if err != nil || d <= 0 {
			t.Fatalf("TIME=%s: give a positive duration, such as 30s or 1h", limit)
		}
		end := time.Now().Add(d)
		first, more = rand.Uint64N(1e12), func(done int) bool { return done == 0 || time.Now().Before(end) }
	}
	if seed := os.Getenv("SEED"); seed != "" {
		var err error
		if first, err = strconv.ParseUint(seed, 10, 64); err != nil {
			t.Fatalf("SEED=%s: give the number from the name of a failed test, such as 7", seed)
		}
		n = 1
	}
	for done := 0; more(done); done++ {
		seed := first + uint64(done)
		ran := false // -failfast and -run can skip it
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			ran = true
			Plan{Seed: seed, Rounds: rounds, Lasting: lastingRounds}.Run(t, program)
		})
		if !ran && t.Failed() {
			return
		}
	}
}

// Plan describes one campaign.
type Plan struct {
	Seed       uint64
	Start      time.Time // in virtual time; optional
	Rounds     int       // of random faults
	Lasting    int       // further rounds, in which a minority stays sick
	Finale     []string  // the names of faults that follow those, each in a round of its own
	NoDataLoss bool      // leave out the faults that lose acknowledged commands
	// Report gets the failure, which then neither fails the test nor prints the trace. Optional.
	Report func(failure string)
}

// Run runs the campaign on hardware that the seed chooses.
func (p Plan) Run(t *testing.T, program func(*World) Program) {
	setup := randomSetup(p.Seed)
	if p.Lasting > 0 && NewDice(p.Seed, "even").OneIn(3) {
		setup.Nodes = 4
	}
	p.run(t, setup, program, (*World).campaign)
}

func randomSetup(seed uint64) Setup {
	d := NewDice(seed, "setup")
	return Setup{
		Nodes:       Pick(d, 3, 3, 5),
		Latency:     d.Between(50*time.Microsecond, 2*time.Millisecond),
		SyncTime:    d.Between(100*time.Microsecond, 10*time.Millisecond),
		SegmentSize: Pick(d, 0, 8<<10, 64<<10),
	}
}

// Inject runs the fault of that name, and returns once it has ended.
func (w *World) Inject(name string, victim *Host, lasts time.Duration) {
	if !w.Failed() {
		Strike{World: w, Victim: victim, Lasts: lasts, Dice: w.Dice(fmt.Sprint(name, w.injected.Add(1)))}.run(name)
	}
}

func (s Strike) run(name string) {
	i := slices.IndexFunc(s.catalog, func(f Fault) bool { return f.Name == name })
	if i < 0 {
		s.Failf("there is no fault %q", name)
		return
	}
	s.Logf("%s: %s, %v", name, s.Victim, s.Lasts)
	s.catalog[i].Inject(s)
	s.Logf("%s has ended: %s", name, s.Victim)
}

func (w *World) campaign() {
	d := w.Dice("faults")
	if d.OneIn(2) {
		w.Logf("round 0: founding")
		w.beside(d, 1+d.IntN(3), func() { w.Sleep(time.Second) })
	}
	w.Settle()
	for i := 1; i <= w.plan.Rounds+w.plan.Lasting && !w.Failed(); i++ {
		w.Logf("round %d", i)
		if i <= w.plan.Rounds {
			w.round(d.Fork())
		} else {
			w.lastingRound(d.Fork())
		}
		w.Settle()
	}
	for _, fault := range w.catalog {
		if slices.Contains(w.plan.Finale, fault.Name) && !w.Failed() {
			w.Logf("round of the finale")
			w.strike(d.Fork()).run(fault.Name)
			w.Settle()
		}
	}
}

// round injects one fault into a sound cluster, often with others beside it, and checks that the cluster recovers.
func (w *World) round(d Dice) {
	w.Sleep(d.Between(10*time.Millisecond, time.Second))
	if d.OneIn(8) {
		w.loseMinority(d)
		return
	}
	fault := w.pickFault(d, d.OneIn(2))
	s := w.strike(d.Fork())
	extra := Pick(d, 0, 1, 2, 4)
	if fault.Alone {
		extra = 0
	}
	if extra == 0 && d.OneIn(3) { // long enough for any backoff to reach its limit
		s.Lasts = d.Between(10*time.Second, 40*time.Second)
	}
	w.beside(d, extra, func() { s.run(fault.Name) })
	limit := ServeLimit
	if extra > 0 {
		limit = compoundLimit
	}
	w.CheckServing(max(limit, time.Duration(w.allowance.Swap(0))), slices.DeleteFunc(w.Hosts(), (*Host).Leaving)...)
}

// AllowToServe gives the nodes longer to serve at the end of this round, for a fault that has a promise of its own.
func (w *World) AllowToServe(limit time.Duration) { w.allowance.Store(int64(limit)) }

func (w *World) pickFault(d Dice, procedure bool) Fault {
	return Pick(d, slices.DeleteFunc(slices.Clone(w.catalog), func(f Fault) bool { return f.Procedure != procedure })...)
}

// strike picks a duration and a victim, which is often the leader.
func (w *World) strike(d Dice) Strike {
	s := Strike{World: w, Dice: d.Fork(), Lasts: d.Between(20*time.Millisecond, 5*time.Second)}
	if d.OneIn(20) {
		s.Lasts = d.Between(5*time.Second, 40*time.Second)
	}
	onLeader := d.OneIn(3)
	s.Victim = Pick(d, w.Hosts()...)
	if onLeader {
		s.Victim = w.LeadingHost()
	}
	return s
}

// beside runs main, and up to n accidents during it or just after it. Most of those wait for a delicate moment.
func (w *World) beside(d Dice, n int, main func()) {
	ctx, cancel := context.WithCancel(w.ctx)
	defer cancel()
	var running sync.WaitGroup
	for range n {
		d := d.Fork()
		running.Go(func() { w.accident(ctx, d) })
	}
	main()
	defer time.AfterFunc(time.Second, cancel).Stop()
	running.Wait()
}

func (w *World) accident(ctx context.Context, d Dice) {
	fault := w.pickFault(d, false)
	if d.OneIn(4) {
		w.Sleep(d.Between(time.Millisecond, 2*time.Second))
		w.strike(d).run(fault.Name)
		return
	}
	moment := Pick(d, moments...) + "|" + Pick(d, moments...)
	h := w.Await(ctx, moment, nil)
	if h == nil {
		return
	}
	w.Sleep(time.Duration(Pick(d, 0, 0, 1, 2, 4, 8)) * w.setup.SyncTime)
	s := w.strike(d.Fork())
	if !d.OneIn(4) {
		s.Victim = h
	}
	s.run(fault.Name)
}

// loseMinority checks that the other nodes serve while a minority is out of order.
func (w *World) loseMinority(d Dice) {
	var victims []*Host
	var faults sync.WaitGroup
	defer faults.Wait()
	for range (len(w.Hosts()) - len(w.nonVoters()) - 1) / 2 {
		s := w.strike(d.Fork())
		s.Lasts = 2 * ServeLimit
		name := Pick(d, "kill", "power", "freeze", "isolate", "deaf", "mute", "hung-disk", "full-disk")
		victims = append(victims, s.Victim)
		faults.Go(func() { s.run(name) })
	}
	w.Sleep(time.Millisecond)
	w.CheckServing(time.Duration(len(victims))*ServeLimit, w.Others(victims...)...)
}

// CheckServing fails the simulation unless each host serves a write and a read within the limit.
func (w *World) CheckServing(limit time.Duration, hosts ...*Host) {
	w.checkEach(limit, "to serve", hosts, w.program.Serve)
}

func (w *World) checkEach(limit time.Duration, what string, hosts []*Host, serve func(context.Context, *Process) error) {
	deadline := time.Now().Add(limit)
	var calls sync.WaitGroup
	for _, h := range hosts {
		calls.Go(func() {
			w.Until(limit, h.ID+" "+what, func() error { return w.Call(h, "a request", time.Until(deadline), serve) })
		})
	}
	calls.Wait()
}
