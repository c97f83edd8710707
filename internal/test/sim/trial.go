package sim

import (
	"context"
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

const (
	// ServeTimeout is how soon every node must serve after a single fault has ended, and a majority after it has begun.
	ServeTimeout = 3 * time.Second
	// compoundLimit is the same for several faults at once, after which elections may have slowed down.
	compoundLimit = 15 * time.Second

	// The rounds of a campaign.
	rounds        = 8
	lastingRounds = 4
)

// RunSeeds runs a campaign of random faults for each of the seeds from 1 to n. The environment can choose others:
// SEED is the only one, or with TIME the first; TIME alone draws new ones for that long.
func RunSeeds(t *testing.T, n int, program func(*World) Program) {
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
			Trial{Seed: seed, Rounds: rounds, PersistentRounds: lastingRounds}.Run(t, program)
		})
		if !ran && t.Failed() {
			return
		}
	}
}

// Trial describes one campaign.
type Trial struct {
	Seed             uint64
	Start            time.Time // in virtual time; optional
	Rounds           int       // of random faults
	PersistentRounds int       // further rounds, in which a minority stays sick
	FinalFaults      []string  // the names of faults that follow those, each in a round of its own
	NoDataLoss       bool      // leave out the faults that lose acknowledged commands
	// Report gets the failure, which then neither fails the test nor prints the trace. Optional.
	Report func(failure string)
}

// Run runs the campaign on hardware that the seed chooses.
func (p Trial) Run(t *testing.T, program func(*World) Program) {
	setup := randomSetup(p.Seed)
	if p.PersistentRounds > 0 && NewRNG(p.Seed, "even").OneIn(3) {
		setup.Nodes = 4
	}
	p.run(t, setup, program, (*World).campaign)
}

func randomSetup(seed uint64) Hardware {
	d := NewRNG(seed, "setup")
	return Hardware{
		Nodes:       Pick(d, 3, 3, 5),
		Latency:     d.LogUniform(50*time.Microsecond, 2*time.Millisecond),
		SyncTime:    d.LogUniform(100*time.Microsecond, 10*time.Millisecond),
		SegmentSize: Pick(d, 0, 8<<10, 64<<10),
	}
}

// Inject runs the fault of that name, and returns once it has ended.
func (w *World) Inject(name string, victim *Host, lasts time.Duration) {
	if !w.Failed() {
		Injection{World: w, Victim: victim, Duration: lasts, RNG: w.NewRNG(fmt.Sprint(name, w.injected.Add(1)))}.run(name)
	}
}

func (s Injection) run(name string) {
	i := slices.IndexFunc(s.catalog, func(f Fault) bool { return f.Name == name })
	if i < 0 {
		s.Failf("there is no fault %q", name)
		return
	}
	s.Logf("%s: %s, %v", name, s.Victim, s.Duration)
	s.catalog[i].Inject(s)
	s.Logf("%s has ended: %s", name, s.Victim)
}

func (w *World) campaign() {
	d := w.NewRNG("faults")
	if d.OneIn(2) {
		w.Logf("round 0: founding")
		w.beside(d, 1+d.IntN(3), func() { w.Sleep(time.Second) })
	}
	w.AwaitHealthy()
	for i := 1; i <= w.plan.Rounds+w.plan.PersistentRounds && !w.Failed(); i++ {
		w.Logf("round %d", i)
		if i <= w.plan.Rounds {
			w.round(d.Fork())
		} else {
			w.lastingRound(d.Fork())
		}
		w.AwaitHealthy()
	}
	for _, fault := range w.catalog {
		if slices.Contains(w.plan.FinalFaults, fault.Name) && !w.Failed() {
			w.Logf("round of the finale")
			w.strike(d.Fork()).run(fault.Name)
			w.AwaitHealthy()
		}
	}
}

// round injects one fault into a sound cluster, often with others beside it, and checks that the cluster recovers.
func (w *World) round(d RNG) {
	w.Sleep(d.LogUniform(10*time.Millisecond, time.Second))
	if d.OneIn(8) {
		w.loseMinority(d)
		return
	}
	fault := w.pickFault(d, d.OneIn(2))
	s := w.strike(d.Fork())
	extra := Pick(d, 0, 1, 2, 4)
	if fault.Exclusive {
		extra = 0
	}
	if extra == 0 && d.OneIn(3) { // long enough for any backoff to reach its limit
		s.Duration = d.LogUniform(10*time.Second, 40*time.Second)
	}
	w.beside(d, extra, func() { s.run(fault.Name) })
	limit := ServeTimeout
	if extra > 0 {
		limit = compoundLimit
	}
	w.CheckServing(max(limit, time.Duration(w.allowance.Swap(0))), slices.DeleteFunc(w.Hosts(), (*Host).Leaving)...)
}

// SetServeTimeout gives the nodes longer to serve at the end of this round, for a fault that has a promise of its own.
func (w *World) SetServeTimeout(limit time.Duration) { w.allowance.Store(int64(limit)) }

func (w *World) pickFault(d RNG, procedure bool) Fault {
	return Pick(d, slices.DeleteFunc(slices.Clone(w.catalog), func(f Fault) bool { return f.Procedure != procedure })...)
}

// strike picks a duration and a victim, which is often the leader.
func (w *World) strike(d RNG) Injection {
	s := Injection{World: w, RNG: d.Fork(), Duration: d.LogUniform(20*time.Millisecond, 5*time.Second)}
	if d.OneIn(20) {
		s.Duration = d.LogUniform(5*time.Second, 40*time.Second)
	}
	onLeader := d.OneIn(3)
	s.Victim = Pick(d, w.Hosts()...)
	if onLeader {
		s.Victim = w.LeadingHost()
	}
	return s
}

// beside runs main, and up to n accidents during it or just after it. Most of those wait for a delicate moment.
func (w *World) beside(d RNG, n int, main func()) {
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

func (w *World) accident(ctx context.Context, d RNG) {
	fault := w.pickFault(d, false)
	if d.OneIn(4) {
		w.Sleep(d.LogUniform(time.Millisecond, 2*time.Second))
		w.strike(d).run(fault.Name)
		return
	}
	moment := Pick(d, moments...) + "|" + Pick(d, moments...)
	h := w.AwaitEvent(ctx, moment, nil)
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
func (w *World) loseMinority(d RNG) {
	var victims []*Host
	var faults sync.WaitGroup
	defer faults.Wait()
	for range (len(w.Hosts()) - len(w.nonVoters()) - 1) / 2 {
		s := w.strike(d.Fork())
		s.Duration = 2 * ServeTimeout
		name := Pick(d, "kill", "power", "freeze", "isolate", "deaf", "mute", "hung-disk", "full-disk")
		victims = append(victims, s.Victim)
		faults.Go(func() { s.run(name) })
	}
	w.Sleep(time.Millisecond)
	w.CheckServing(time.Duration(len(victims))*ServeTimeout, w.Others(victims...)...)
}

// RandomSettings lets the seed choose the nodes' clocks, log stores, snapshots and encryption. tune applies those to a Config
// that has its NodeID. keyFile is empty if nothing is encrypted.
func (w *World) RandomSettings() (tune func(*raftstore.Config), keyFile string) {
	d := w.NewRNG("settings")
	if d.OneIn(4) {
		return func(*raftstore.Config) {}, ""
	}
	if d.OneIn(4) {
		keyFile = filepath.Join(w.T.TempDir(), "keys")
		w.must(os.WriteFile(keyFile, base64.StdEncoding.AppendEncode(nil, make([]byte, 32)), 0o600))
	}
	trailing := Pick[uint64](d, 1, 10, 100)
	interval := Pick(d, 0, 2*time.Second)
	background := d.OneIn(3)
	w.Logf("trailing entries: %d, snapshot interval: %v, in the background: %v, keys: %v", trailing, interval, background, keyFile != "")
	return func(cfg *raftstore.Config) {
		own := w.NewRNG("settings of " + cfg.NodeID)
		ahead := time.Duration(own.IntN(7200)-3600) * time.Second
		cfg.Clock = func() time.Time { return time.Now().Add(ahead) }
		cfg.LogStore = Pick(own, raftstore.WAL, raftstore.WAL, raftstore.WAL, raftstore.Bolt)
		cfg.TrailingLogs, cfg.EncryptionKeyFile = trailing, keyFile
		cfg.SnapshotInterval, cfg.SnapshotThreshold = interval, 50
		cfg.BackgroundSnapshots = background
	}, keyFile
}
