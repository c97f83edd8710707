package simulation

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// promisedLimit is what docs/promises.md allows for a leader that is alive, but makes no progress.
const promisedLimit = 15 * time.Second

// inFiles is the place of a leader whose file system is frozen.
const inFiles = "its files"

// engineSteps are the failpoints that the engine passes for each scheduled run.
var engineSteps = []string{
	dispatcher.FailRunDue, dispatcher.FailRunCommitted, dispatcher.FailIntentCommitted, dispatcher.FailAccepted,
	dispatcher.FailStatusReceived, dispatcher.FailStatusCommitted,
}

// standardError is what a node's log is written to. It discards the lines, because the trace has them already.
type standardError struct{ process *sim.Process }

func (e standardError) Write(lines []byte) (int, error) {
	e.process.WaitIfBlocked(sim.InLogger)
	return len(lines), nil
}

// blockEngine holds the victim up at any one failpoint.
func blockEngine(inj sim.Injection) {
	inj.SleepThenHeal(inj.Victim.Block(sim.Pick(inj.RNG, failpoints...)))
}

func (p *program) stuckLeader(inj sim.Injection) {
	p.launchDespite(inj.RNG, sim.Pick(inj.RNG, inFiles, sim.InApply, sim.InLogger, sim.Pick(inj.RNG, engineSteps...)))
}

// launchDespite keeps the leader stuck in a place until a later job has started. The rounds of persistent faults cannot check
// launches, because their short faults include outages of Mesos.
func (p *program) launchDespite(rng sim.RNG, place string) {
	p.setUp(rng) // a recovery may have lost the schedule
	p.awaitLaunch(calmLimit, p.Hosts(), "a job to start before the fault")
	h := p.LeadingHost()
	p.Logf("%s stays stuck in %s", h, place)
	switch place {
	case inFiles:
		defer h.FreezeFiles(rng.IntN(sim.MaxGrace))()
	case sim.InApply:
		defer h.Block(place)()
	case sim.InLogger:
		defer h.Block(place)()
		p.Sleep(4 * time.Second) // the engine logs each scheduled run
	default:
		defer h.Block(place)()
		p.AwaitEventOn(h, "^failpoint "+place, 10*time.Second)
	}
	p.awaitLaunch(promisedLimit, p.Others(h), "a job to start while "+h.ID+" is stuck in "+place)
}

// awaitLaunch submits a job through any of the hosts, and waits until it has started. Like many clients, it gives each attempt a
// second.
func (p *program) awaitLaunch(limit time.Duration, hosts []*sim.Host, what string) {
	j := p.ledger.add(&job{takes: 100 * time.Millisecond})
	ctx, cancel := p.WithTimeout(limit)
	var user sync.WaitGroup
	defer user.Wait()
	defer cancel()
	user.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			attempt, cancel := p.WithTimeout(time.Second)
			err := p.ask(attempt, hosts[i%len(hosts)], p.submit(j, j.name))
			cancel()
			if err == nil {
				return
			}
			p.Sleep(50 * time.Millisecond)
		}
	})
	p.WaitFor(limit, what, func() (err error) {
		p.ledger.locked(func() {
			if j.starts == 0 {
				err = errors.New(j.name + " has not")
			}
		})
		return err
	})
}

func TestJobsStartWhileTheLeaderIsStuck(t *testing.T) {
	for _, place := range append([]string{inFiles, sim.InApply, sim.InLogger}, testutil.Sample(engineSteps[:1], engineSteps)...) {
		t.Run(place, func(t *testing.T) {
			var p *program
			sim.Run(t, 1, sim.DefaultHardware, func(w *sim.World) sim.Program {
				p = newProgram(w).(*program)
				return p
			}, func(w *sim.World) {
				w.AwaitHealthy()
				p.launchDespite(w.NewRNG("stuck"), place)
				w.AwaitHealthy()
			})
		})
	}
}

// The simulation fails if a node does not stop.
func TestANodeStopsAlthoughItIsStuck(t *testing.T) {
	sim.Run(t, 1, sim.DefaultHardware, newProgram, func(w *sim.World) {
		w.AwaitHealthy()
		h := w.Follower()
		thaw := h.FreezeFiles(0)
		w.Sleep(2 * time.Second) // the maintenance of uploaded files lists them once a second
		restart := w.Stop(sim.Shutdown, h)
		thaw()
		restart()
		w.AwaitHealthy()
	})
}

// The maintenance of uploaded files calls the file system while it holds a lock. With a sync.Mutex, virtual time would stand still.
func TestANodeWithUploadedFilesRecoversWhicheverCallToAFileHangs(t *testing.T) {
	testutil.Slow(t)
	sim.Run(t, 1, sim.DefaultHardware, newProgram, func(w *sim.World) {
		w.AwaitHealthy()
		h := w.Follower()
		w.Inject("upload", h, 0)
		for grace := range 2 * sim.MaxGrace {
			w.AwaitHealthy()
			w.Sleep(retry.UntilTick(time.Second) - time.Microsecond) // the maintenance runs after each tick
			thaw := h.FreezeFiles(grace)
			w.Sleep(100 * time.Millisecond)
			thaw()
		}
		w.AwaitHealthy()
	})
}
