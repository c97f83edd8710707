package e2e_test

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"golang.org/x/sync/errgroup"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shufflewire"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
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

	t.Run("silent agents", func(t *testing.T) { newCampaign(t, seed, setup{}).outlastSilence(t) })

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

// outlastSilence makes all agents unreachable under a named run and a schedule that processes periods, and kills the
// leader meanwhile. Nothing may start twice, and no period may be left out.
func (c *campaign) outlastSilence(t *testing.T) {
	c.importADriver(t)
	job := func(file, line string) string {
		return fmt.Sprintf("%s --command 'echo %s >> %s/%s; until test -e %[3]s/go; do sleep 0.1; done'", small, line, c.cluster.dir, file)
	}
	payroll := "submit --run-name payroll " + job("payroll", "paid")
	id := strings.TrimSpace(c.must(t, payroll))
	c.must(t, "schedule set periods --cron '@every 2s' -- "+job("periods", "$HA_DISPATCHER_SCHEDULED_TIME"))
	eventually(t, "both jobs to run", func() string {
		if len(c.lines("payroll")) == 0 || len(c.lines("periods")) == 0 {
			return c.must(t, "list")
		}
		return ""
	})
	agents := c.mesos.Agents()
	for _, a := range agents {
		assert.NoError(t, c.mesos.LoseAgent(a.ID))
	}
	c.awaitOutput(t, "list --stuck", id)
	leader := c.choose(t.Context(), 0)
	c.hold(leader, syscall.SIGKILL)
	c.release(leader)
	c.heals(t)
	c.awaitOutput(t, "cluster health 2>&1", "silent agents")
	c.awaitOutput(t, "schedule status periods", "a backlog of")
	assert.Equal(t, "the driver of a retry", strings.TrimSpace(c.must(t, payroll)), id)

	assert.NoError(t, os.WriteFile(filepath.Join(c.cluster.dir, "go"), nil, 0o644))
	returned := time.Now().UTC().Format(time.RFC3339)
	for _, a := range agents {
		assert.NoError(t, c.mesos.ReturnAgent(a.ID))
	}
	c.awaitOutput(t, "status "+id, "FINISHED")
	assert.Elements(t, "the runs of the named run", c.lines("payroll"), []string{"paid"})
	eventually(t, "the schedule to catch up", func() string {
		if slices.Max(c.lines("periods")) < returned {
			return c.must(t, "schedule status periods")
		}
		return ""
	})
	c.must(t, "schedule pause periods")
	periods := c.lines("periods")
	first := assert.Must(time.Parse(time.RFC3339, periods[0]))
	for i, got := range periods {
		assert.Equal(t, fmt.Sprint("period ", i), got, first.Add(time.Duration(2*i)*time.Second).Format(time.RFC3339))
	}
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

// session is an application in client mode that lives as long as a campaign. Like Spark's
// driver, it follows its events, and knows its executors only from them.
type session struct {
	c      *campaign
	client *client.Client // with its secret
	id     string
	block  string // a shuffle file

	live     map[string]bool      // executors
	launches map[string]time.Time // of every executor that it has heard of
	ended    chan error           // of the events
}

const executors = 2

// skippedByARestore is the least gap in the numbers of events when a cluster goes back in time.
const skippedByARestore = 1 << 19

func (c *campaign) startSession(t *testing.T) {
	t.Helper()
	cl := c.cluster.client(t)
	s := &session{c: c, id: "session", live: make(map[string]bool), launches: make(map[string]time.Time), ended: make(chan error, 1)}
	c.session = s
	port := c.startShuffleService(t)
	app, closeDriver, err := application(s.id)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(closeDriver)
	app.SparkHome = c.spark
	app.Properties["spark.executor.instances"] = fmt.Sprint(executors)
	app.Properties["spark.shuffle.service.enabled"] = "true"
	app.Properties["spark.shuffle.service.port"] = port
	st, _, err := cl.RegisterApp(t.Context(), app, client.NewKey(), 10*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	s.client = cl.ForApp(st)
	ctx, stop := context.WithCancel(context.Background())
	go func() { s.ended <- c.acrossMoves(ctx, s.follow) }()
	all := make(chan error)
	go func() { all <- c.acrossMoves(ctx, c.followAll) }()
	t.Cleanup(func() {
		stop()
		<-s.ended
		if err := <-all; !errors.Is(err, context.Canceled) {
			t.Errorf("the events of the cluster ended with %v, want them to go on until they are stopped", err)
		}
	})
	s.shuffle(t, net.JoinHostPort(c.net.Gateway(), port), st.ApplicationID)
	s.check(t)
}

// acrossMoves follows events, and begins again if they end because a new cluster doesn't have the state yet.
func (c *campaign) acrossMoves(ctx context.Context, follow func(context.Context) error) error {
	for ; ; pause(ctx, 100*time.Millisecond) {
		before := c.moves.Load()
		err := follow(ctx)
		if ctx.Err() != nil || before%2 == 0 && c.moves.Load() == before {
			return err
		}
	}
}

// replaceAnExecutor makes the session use another executor id, if the cluster is available.
func (s *session) replaceAnExecutor(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	s.c.mu.Lock()
	ids := slices.Sorted(maps.Keys(s.live))
	s.c.mu.Unlock()
	if len(ids) > 0 {
		s.c.note("executor %s is killed: %v", ids[0], s.client.KillExecutors(ctx, s.id, ids[0]))
	}
}

func (c *campaign) startShuffleService(t *testing.T) (port string) {
	t.Helper()
	ready := filepath.Join(c.cluster.dir, "shuffle.json")
	cmd := fixture.Command(context.Background(), binary(t), "shuffle-service", "--host", c.net.Gateway(), "--port", "0", "--webui-port", "-1",
		"--data-dir", filepath.Join(c.cluster.dir, "shuffle"), "--allow-unauthenticated", "--ready-file", ready)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	var info struct{ Addr string }
	eventually(t, "the shuffle service", func() string {
		raw, err := os.ReadFile(ready)
		return text(errors.Join(err, json.Unmarshal(raw, &info)))
	})
	_, port, err := net.SplitHostPort(info.Addr)
	if err != nil {
		t.Fatal(err)
	}
	return port
}

// shuffle writes a file of an executor, and tells the shuffle service, as executors do.
func (s *session) shuffle(t *testing.T, addr, app string) {
	t.Helper()
	dir := filepath.Join(s.c.cluster.dir, "blockmgr-1")
	s.block = filepath.Join(dir, "0c", "shuffle_0_0_0.data")
	if err := errors.Join(os.MkdirAll(filepath.Dir(s.block), 0o755), os.WriteFile(s.block, []byte("data"), 0o644)); err != nil {
		t.Fatal(err)
	}
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	message := shufflewire.RegisterExecutor{AppID: app, ExecID: "0", LocalDirs: []string{dir}, SubDirs: 64, ShuffleManager: "sort"}
	if _, err = conn.Write(shufflewire.AppendFrame(nil,
		shufflewire.Frame{Type: shufflewire.RPCRequest, RequestID: 1, Body: shufflewire.AppendMessage(nil, message)})); err != nil {
		t.Fatal(err)
	}
	if answer, err := shufflewire.NewReader(bufio.NewReader(conn), 1<<20, nil).Next(); err != nil || answer.Type != shufflewire.RPCResponse {
		t.Fatalf("the shuffle service answered RegisterExecutor with %+v, %v; want an RPC response", answer, err)
	}
}

// follow keeps track of the executors until the application or ctx ends.
func (s *session) follow(ctx context.Context) error {
	var last uint64
	s.c.mu.Lock()
	clear(s.live)
	s.c.mu.Unlock()
	for e, err := range s.client.AppEvents(ctx, s.id, 0) {
		if err != nil {
			return err
		}
		s.c.mu.Lock()
		if x := e.Executor; x != nil {
			if at, known := s.launches[x.ID]; known && !at.Equal(x.LaunchedAt) {
				s.c.blame(fmt.Errorf("the executor id %s was used at %v, and again at %v", x.ID, at, x.LaunchedAt))
			}
			s.launches[x.ID] = x.LaunchedAt
		}
		switch {
		case e.Type == api.EventReset:
			clear(s.live)
		case e.Event != api.AppEventSnapshot && e.Change <= last:
			s.c.blame(fmt.Errorf("event %d of the session follows %d", e.Change, last))
		case e.Executor != nil && e.Executor.EndedAt != nil:
			delete(s.live, e.Executor.ID)
		case e.Executor != nil:
			s.live[e.Executor.ID] = true
		}
		last = e.Change
		s.c.mu.Unlock()
	}
	return errors.New("the application has ended")
}

// followAll checks that the events of the cluster have no gap and no repetition, unless an earlier state
// was restored.
func (c *campaign) followAll(ctx context.Context) error {
	var last uint64
	for e, err := range c.api.Events(ctx, 0) {
		if err != nil {
			return err
		}
		c.mu.Lock()
		switch {
		case e.Type == api.EventReset:
			c.record("events start anew after %d with %d", last, e.Change)
			if gap := e.Change - last; e.Change >= last && gap < skippedByARestore && c.moves.Load()%2 == 0 {
				c.blame(fmt.Errorf("events after %d were missed", last))
			}
		case last != 0 && e.Change != last+1:
			c.blame(fmt.Errorf("event %d follows %d", e.Change, last))
		}
		last = e.Change
		c.mu.Unlock()
	}
	return nil
}

// check waits until the application has its executors, and knows it. Its shuffle files must be there.
func (s *session) check(t *testing.T) {
	t.Helper()
	eventually(t, "the executors of the session", func() string {
		select {
		case err := <-s.ended:
			s.ended <- err
			t.Fatal("the session ended: ", err)
		default:
		}
		list, err := s.client.AppExecutors(t.Context(), s.id)
		if err != nil {
			return err.Error()
		}
		s.c.mu.Lock()
		defer s.c.mu.Unlock()
		running := 0
		for _, e := range list.Executors {
			if e.State == "RUNNING" && s.live[e.ID] {
				running++
			}
		}
		if running != executors || len(s.live) != executors {
			return fmt.Sprintf("%d run; it knows %v", running, s.live)
		}
		return ""
	})
	if _, err := os.Stat(s.block); err != nil {
		t.Error("the shuffle service has deleted files of a running application:", err)
	}
	assert.NoError(t, s.c.complaint())
}

func (s *session) stop(t *testing.T) {
	t.Helper()
	if err := s.client.StopApp(t.Context(), s.id, "done"); err != nil {
		t.Error(err)
	}
}

// Test the checker of the campaigns: histories of one driver, with the operations in
// order, and whether the dispatcher may produce them.
func TestTheDriverModelAcceptsOnlyValidHistories(t *testing.T) {
	submit := func(id string) deed { return deed{what: "submit", known: true, id: id} }
	read := func(state string, attempts int) deed {
		return deed{what: "read", known: true, found: true, state: state, attempts: attempts}
	}
	gone := deed{what: "read", known: true}
	deleted := deed{what: "read", known: true, late: true}
	kill := deed{what: "kill", known: true}
	maybe := func(d deed) deed { d.known = false; return d }
	restored := deed{what: "restore", known: true}
	kept := deed{what: "restore", known: true, kept: true}
	for name, c := range map[string]struct {
		deeds []deed
		want  bool
	}{
		"a life":                        {[]deed{gone, submit("a"), read("QUEUED", 0), read("RUNNING", 1), read("RETRYING", 1), read("FINISHED", 2)}, true},
		"one key, one driver":           {[]deed{submit("a"), submit("a")}, true},
		"one key, two drivers":          {[]deed{submit("a"), submit("b")}, false},
		"acknowledged and lost":         {[]deed{submit("a"), gone}, false},
		"deleted long after its end":    {[]deed{submit("a"), read("FINISHED", 1), deleted, deleted}, true},
		"deleted, and yet there":        {[]deed{submit("a"), deleted, read("FINISHED", 1)}, false},
		"unknown and not done":          {[]deed{maybe(submit("")), gone}, true},
		"unknown and done":              {[]deed{maybe(submit("")), read("RUNNING", 1)}, true},
		"unknown, done and lost":        {[]deed{maybe(submit("")), read("RUNNING", 1), gone}, false},
		"it goes back":                  {[]deed{submit("a"), read("RUNNING", 1), read("LAUNCHING", 1)}, false},
		"an attempt is forgotten":       {[]deed{submit("a"), read("RUNNING", 2), read("RUNNING", 1)}, false},
		"it runs after its end":         {[]deed{submit("a"), read("FINISHED", 1), read("RUNNING", 2)}, false},
		"it ends in two ways":           {[]deed{submit("a"), read("FINISHED", 1), read("FAILED", 1)}, false},
		"killed":                        {[]deed{submit("a"), kill, read("KILLING", 1), read("KILLED", 1)}, true},
		"a kill is forgotten":           {[]deed{submit("a"), kill, read("RUNNING", 1)}, false},
		"a kill whose answer was lost":  {[]deed{submit("a"), maybe(kill), read("RUNNING", 1), read("KILLED", 1)}, true},
		"a kill of what had ended":      {[]deed{submit("a"), read("FINISHED", 1), kill}, false},
		"restored to an earlier state":  {[]deed{submit("a"), read("FINISHED", 1), kept, read("RUNNING", 1)}, true},
		"restored without it":           {[]deed{submit("a"), restored, gone}, true},
		"restored, and yet without it":  {[]deed{submit("a"), kept, gone}, false},
		"a restore that was not, maybe": {[]deed{submit("a"), read("FINISHED", 1), maybe(restored), read("FINISHED", 1)}, true},
	} {
		t.Run(name, func(t *testing.T) {
			var ops []porcupine.Operation
			for i, d := range c.deeds {
				op := porcupine.Operation{ClientId: i, Input: d, Call: int64(2 * i), Return: int64(2*i + 1)}
				if !d.known {
					op.Return = never
				}
				ops = append(ops, op)
			}
			if got := porcupine.CheckOperations(driverModel.ToModel(), ops); got != c.want {
				t.Errorf("allowed: %t", got)
			}
		})
	}
}
