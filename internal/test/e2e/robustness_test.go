package e2e_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

const (
	rounds      = 6
	roundTakes  = 8 * time.Second // time until the last fault of a round begins to end
	roundFaults = 5
	slowRounds  = 2 // how many of the rounds are repeated on slow disks
)

// TestRealRobustness runs fault campaigns from random seeds, one after another, each
// half on a new cluster of either installation, and a part again on slow disks. SEED replays the plan of one of them;
// TIME is how long to start new ones.
func TestRealRobustness(t *testing.T) {
	seed, err := strconv.ParseUint(cmp.Or(os.Getenv("SEED"), fmt.Sprint(rand.Uint32())), 10, 64)
	if err != nil {
		t.Fatal("SEED must be a number:", err)
	}
	takes, err := time.ParseDuration(cmp.Or(os.Getenv("TIME"), "0")) // one campaign
	if err != nil {
		t.Fatal("TIME must be like 90m or 2h:", err)
	}
	for began := time.Now(); ; seed++ {
		good := t.Run(fmt.Sprint("SEED=", seed), func(t *testing.T) { runCampaign(t, seed) })
		if !good || time.Since(began) >= takes {
			return
		}
	}
}

// step is one fault in a plan.
type step struct {
	*fault
	round     int
	at, lasts time.Duration // at: since the start of the round; lasts: duration
	victim    int           // 0: the leader; otherwise a follower
	dice      uint64        // random number for the fault's other choices
}

func (s step) String() string {
	who := "the leader"
	if s.victim > 0 {
		who = fmt.Sprint("follower ", s.victim)
	}
	return fmt.Sprintf("round %d, %.1fs to %.1fs: %s, %s", s.round+1, s.at.Seconds(), (s.at + s.lasts).Seconds(), s.name, who)
}

// makePlan deals the faults like cards, so each kind occurs before any is repeated.
// In each round, one fault makes a node lose data.
func makePlan(seed uint64) (plan []step) {
	dice := rand.New(rand.NewPCG(seed, 0))
	deckOf := func(forgetful bool) (deal func() *fault) {
		var deck []*fault
		return func() *fault {
			if len(deck) == 0 {
				for _, k := range dice.Perm(len(faults)) {
					if faults[k].forgetful == forgetful {
						deck = append(deck, &faults[k])
					}
				}
			}
			f := deck[0]
			deck = deck[1:]
			return f
		}
	}
	forgetful, others := deckOf(true), deckOf(false)
	for round := range rounds {
		for i := range roundFaults {
			deal := others
			if i == 0 {
				deal = forgetful
			}
			at := time.Duration(dice.Int64N(int64(roundTakes / 2)))
			plan = append(plan, step{
				fault: deal(), round: round, at: at, lasts: time.Duration(dice.Int64N(int64(roundTakes - at))),
				victim: dice.IntN(3), dice: dice.Uint64(),
			})
		}
	}
	return plan
}

func TestFaultPlansAreRepeatableSurvivableAndVaried(t *testing.T) {
	for seed := range uint64(200) {
		plan := makePlan(seed)
		if !slices.EqualFunc(plan, makePlan(seed), func(a, b step) bool { return a == b }) {
			t.Fatalf("seed %d has two plans", seed)
		}
		kinds, forgetful := make(map[string]bool), make(map[int]int)
		for _, s := range plan {
			if kinds[s.name] = true; s.forgetful {
				forgetful[s.round]++
			}
			if forgetful[s.round] > 1 {
				t.Errorf("seed %d: two nodes may lose data in round %d", seed, s.round+1)
			}
		}
		if len(kinds) < len(faults) {
			t.Errorf("seed %d has %d of %d kinds of faults", seed, len(kinds), len(faults))
		}
	}
}

func runCampaign(t *testing.T, seed uint64) {
	plan := makePlan(seed)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("to replay the plan: make robustness SEED=%d", seed)
		}
	})
	for _, s := range plan {
		t.Log(s)
	}
	deck := []procedure{upgrade}
	for _, k := range rand.New(rand.NewPCG(seed, 2)).Perm(len(procedures)) {
		deck = append(deck, procedures[k])
	}
	const half = rounds / 2
	t.Run("dev", func(t *testing.T) { newCampaign(t, seed, setup{held: true}).run(t, plan, 0, deck[:half]) })
	t.Run("readme", func(t *testing.T) { newCampaign(t, seed, setup{readme: true}).run(t, plan, half, deck[half:rounds]) })

	// A process can have only one tracer, so the faults that need another are left out.
	untraced := slices.DeleteFunc(slices.Clone(plan), func(s step) bool { return s.traces })
	delay := syncDelays[seed%uint64(len(syncDelays))]
	t.Run(fmt.Sprint("syncs of ", delay), func(t *testing.T) {
		newCampaign(t, seed, setup{syncDelay: delay}).run(t, untraced, 0, slices.Concat(deck[rounds:], deck[1:])[:slowRounds])
	})
}

// syncDelays are those of the clusters whose disks are all slow throughout.
var syncDelays = []time.Duration{200 * time.Millisecond, 100 * time.Millisecond, 10 * time.Millisecond, 50 * time.Millisecond}

// run plays one round of the plan for each procedure, beginning with first. The procedure follows the round's faults.
func (c *campaign) run(t *testing.T, plan []step, first int, deck []procedure) {
	t.Helper()
	c.storeEverything(t)
	c.underTraffic(t, func() {
		for i, p := range deck {
			c.note("round %d", first+i+1)
			steps := slices.DeleteFunc(slices.Clone(plan), func(s step) bool { return s.round != first+i })
			c.together(t, steps, nil)
			c.note("procedure: %s", p.name)
			harmless := slices.DeleteFunc(steps, func(s step) bool { return s.forgetful || !p.overlaps })
			c.together(t, harmless[:min(len(harmless), 1)], p.do)
		}
	})
	c.heals(t)
	c.killTheRest(t, c.cluster.user(t)) // they may hold the room of the guaranteed jobs
	c.checkEverything(t)
	c.endEverything(t)
	c.verdict(t)
}

// together takes steps during a procedure, which may be nil, and then waits for the cluster to heal.
func (c *campaign) together(t *testing.T, steps []step, procedure func(*campaign, context.Context) error) {
	t.Helper()
	var all errgroup.Group
	for _, s := range steps {
		all.Go(func() error { return c.take(t.Context(), s) })
	}
	if procedure != nil {
		all.Go(func() error { return procedure(c, t.Context()) })
	}
	assert.NoError(t, all.Wait())
	c.heals(t)
}

// verdict compares what clients were told, what nodes report, and what ran.
func (c *campaign) verdict(t *testing.T) {
	t.Helper()
	c.check(t)
	c.history.check(t, c.cluster.dir, c.restores)
	eventually(t, "Mesos to run nothing any more", func() string {
		for _, task := range c.mesos.Tasks() {
			if task.State == "TASK_RUNNING" || task.State == "TASK_STARTING" {
				return fmt.Sprintf("%+v", task)
			}
		}
		return ""
	})
}

// underTraffic calls harm while clients submit, kill, query and upload.
func (c *campaign) underTraffic(t *testing.T, harm func()) {
	t.Helper()
	var all []int
	for i := range c.cluster.nodes() {
		all = append(all, i)
	}
	whileClientsSubmit(t, c.story, all, func(ctx context.Context) {
		ctx, stop := context.WithCancel(ctx)
		var readers sync.WaitGroup
		for i := range clients {
			readers.Go(func() { c.query(ctx, t, i) })
		}
		readers.Go(func() {
			for ; ctx.Err() == nil; pause(ctx, 2*time.Second) {
				_ = c.upload(t.Context()) // it may fail during a fault
			}
		})
		defer func() { // also if harm fails the test
			stop()
			readers.Wait()
		}()
		harm()
	})
}

// query queries random drivers from random nodes until ctx ends.
func (c *campaign) query(ctx context.Context, t *testing.T, me int) {
	u, dice := c.user(t), rand.New(rand.NewPCG(c.seed, uint64(me)))
	for ; ctx.Err() == nil; pause(ctx, c.think) {
		members := c.members()
		if id := c.anyDriver(dice); id != "" && len(members) > 0 {
			c.clientsBlocked.RLock()
			u.look(t.Context(), c.cluster.rest(members[dice.IntN(len(members))]), id)
			c.clientsBlocked.RUnlock()
		}
	}
}

// anyDriver returns the id of a submission, usually one of the latest: this way,
// several clients query the same driver while it is still changing.
func (c *campaign) anyDriver(dice *rand.Rand) string {
	c.story.mu.Lock()
	defer c.story.mu.Unlock()
	if len(c.subs) == 0 {
		return ""
	}
	back := dice.IntN(min(len(c.subs), 1<<dice.IntN(12)))
	return c.subs[len(c.subs)-1-back].id
}

// take executes one step, and reverts its changes at the end.
func (c *campaign) take(ctx context.Context, s step) error {
	pause(ctx, s.at)
	victim := c.choose(ctx, s.victim)
	c.note("%s: %s", c.id(victim), s.name)
	undo, err := s.do(c, ctx, victim, rand.New(rand.NewPCG(s.dice, 0)))
	if err != nil {
		return fmt.Errorf("%s of %s: %w", s.name, c.id(victim), err)
	}
	pause(ctx, s.lasts)
	if undo != nil {
		err = undo()
	}
	c.note("%s: %s is over", c.id(victim), s.name)
	if err != nil {
		return fmt.Errorf("the end of %s of %s: %w", s.name, c.id(victim), err)
	}
	return nil
}

// heals waits until the cluster has recovered by itself.
func (c *campaign) heals(t *testing.T) {
	t.Helper()
	began := time.Now()
	eventually(t, "the cluster to be healthy", func() string {
		out, err := c.operator(t.Context(), "ha-dispatcher cluster health")
		if err == nil && !strings.Contains(out, "3 of 3 voters") {
			err = errors.New("not three voters")
		}
		if err != nil {
			return fmt.Sprint(err, ": ", out)
		}
		return ""
	})
	c.note("healthy after %.1fs", time.Since(began).Seconds())
	eventually(t, "all states to be compared", func() string {
		out, err := c.operator(t.Context(), "ha-dispatcher cluster verify")
		if strings.Contains(out, "differs") {
			t.Fatalf("want the same state on all nodes, but 'cluster verify' printed:\n%s", out)
		}
		if err != nil {
			return fmt.Sprint(err, ": ", out)
		}
		return ""
	})
	if err := c.complaint(); err != nil {
		t.Fatal(err)
	}
}
