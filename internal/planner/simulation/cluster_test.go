package simulation

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/apphost"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/board"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

const (
	tick = time.Second // Mesos allocates this often
	// The defaults.
	holdAfter    = 30 * time.Second
	preemptAfter = 30 * time.Second
	preemptGrace = 30 * time.Second
	// slack covers Mesos' filters and rounds, and a failover.
	slack = 25 * time.Second
)

// setup says how a program uses the library.
type setup int

const (
	withMaster setup = iota
	offersAlone
	hostAlone
)

var setupNames = []string{"with a master", "offers alone", "host alone"}

// cluster is a leader with default settings, whose drivers have the role "batch".
type cluster struct {
	*rand.Rand
	*master
	t     *testing.T
	seed  uint64
	began time.Time
	setup setup
	state *fsm.State
	log   *fake.Log
	jobs  []*job // that have not ended
	count int    // of all jobs
	each  func() // is called after each tick; optional

	latency            time.Duration // the most that a message to or from the log, or the answer of a driver, takes
	noRoomForExecutors bool          // as with reserveForExecutors=false

	fairShares bool

	lastView *fsm.View
	viewedAt uint64 // the length of the log

	claims  func() []*planner.Claim
	service *dispatcher.Service
	host    atomic.Pointer[apphost.Host]
	stop    func()
}

// simulate runs a test in virtual time, on agents with these cores and plenty of memory.
func simulate(t *testing.T, seed uint64, cores []int64, test func(*cluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{Rand: rand.New(rand.NewPCG(seed, 1)), t: t, seed: seed, began: time.Now(), state: fsm.New()}
		c.master = &master{random: rand.New(rand.NewPCG(seed, 2)), limits: map[string]int64{}, guarantees: map[string]int64{}}
		c.log = &fake.Log{State: c.state}
		c.log.Clocked.Store(true)
		for _, n := range cores {
			c.addAgent(n)
		}
		defer func() {
			for _, j := range c.jobs {
				j.disconnect()
			}
			if c.stop != nil {
				c.stop()
			}
		}()
		test(c)
	})
}

func (c *cluster) addAgent(cores int64) *agent {
	n := len(c.agents)
	a := &agent{id: fmt.Sprint("a", n), rack: []string{"x", "y"}[n%2], total: room.Size{MilliCores: 1000 * cores, MemMiB: 8192 * cores}}
	c.agents = append(c.agents, a)
	return a
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// view returns the current state. A view is costly, so it makes at most one for each entry of the log.
func (c *cluster) view() *fsm.View {
	if n := c.log.Entries(); c.lastView == nil || n != c.viewedAt {
		c.lastView, c.viewedAt = c.state.View(), n
	}
	return c.lastView
}

// smallestExecutor knows the properties that jobs have here.
func smallestExecutor(properties map[string]string, _ bool) (launch.Requirements, error) {
	cores, _ := strconv.ParseFloat(cmp.Or(properties["spark.executor.cores"], "1"), 64)
	constraints, _ := mesosutil.ParseConstraints(properties["spark.mesos.constraints"])
	mem, _ := strconv.ParseFloat(strings.TrimSuffix(cmp.Or(properties["spark.executor.memory"], "1024m"), "m"), 64)
	return launch.Requirements{CPUs: cores, MemMiB: mem + overheadMiB, Constraints: constraints}, nil
}

// lead starts a leader that knows nothing but the log, in place of the last one.
func (c *cluster) lead() {
	if c.stop != nil {
		c.stop()
	}
	conf := sparkconf.New(map[string]string{
		"spark.home": "/spark", "spark.master": "mesos://master:5050", "spark.mesos.role": "batch", "spark.mesos.maxDrivers": "10000",
		"spark.mesos.dispatcher.driverMaster": "spark+mesos://h:1", "spark.mesos.dispatcher.pluginUri": "http://h/plugin.jar",
		"spark.mesos.dispatcher.queue.etl": "0", "spark.mesos.dispatcher.queue.ml": "0", "spark.mesos.dispatcher.queue.urgent": "10",
		"spark.mesos.dispatcher.fairShares": fmt.Sprint(c.fairShares),
	})
	cfg, err := dispatcher.ConfigOf(conf)
	c.must(err)
	cfg.Launch, err = launch.ParseDispatcherConf(conf, "")
	c.must(err)
	cfg.Role, cfg.SmallestExecutor = "batch", smallestExecutor
	if c.noRoomForExecutors {
		cfg.SmallestExecutor = nil
	}
	cfg.Logger = slog.New(slog.DiscardHandler)
	cfg.NewMesos = func(id string, gate func(context.Context) error) (dispatcher.Mesos, error) {
		return pacedMesos{c.subscribe(scheduler.Framework{ID: id, Name: "dispatcher", Roles: []string{"batch"}}, gate), c}, nil
	}
	if c.setup == withMaster {
		cfg.Master = func() *mesosapi.Client {
			return &mesosapi.Client{Master: func() string { return "http://master" }, HTTP: &http.Client{Transport: slowMaster{c}}}
		}
	}
	c.service = dispatcher.NewService(cfg, slowLog{c.log, c}, c.state)
	leader, err := dispatcher.NewLeader(c.service)
	c.must(err)
	c.claims = board.Of(leader.Claims()).Claims
	board.Of(leader.Claims()).Pace = c.pace
	c.log.Answer = leader.Answer
	hosting := apphost.Config{
		State: c.state, Log: slowLog{c.log, c},
		User: "spark", SparkHome: "/spark", Role: "batch", Queues: cfg.Launch.Queues, Logger: cfg.Logger,
		TaskExecutor: []byte("jar"), FailoverTimeout: 24 * time.Hour,
		NewMesos: func(f scheduler.Framework, _ *mesosutil.Credentials, gate func(context.Context) error) (backend.Mesos, error) {
			return pacedMesos{c.subscribe(f, gate), c}, nil
		},
	}
	if c.setup != hostAlone {
		hosting.Claims = leader.Claims()
	}
	running, err := apphost.New(hosting)
	c.must(err)
	c.host.Store(running)

	ctx, cancel := context.WithCancel(context.Background())
	var work sync.WaitGroup
	if c.setup != hostAlone {
		work.Go(func() {
			c.await(ctx, leaderLane, time.Millisecond)
			_ = leader.Lead(ctx, 1)
		})
	}
	work.Go(func() { _ = running.Run(ctx) })
	c.stop = func() {
		c.disconnectAll()
		cancel()
		work.Wait()
		synctest.Wait()
	}
	synctest.Wait()
}

func (c *cluster) limit(change api.QuotaChange) {
	c.must(c.service.SetQuota(c.t.Context(), change, dispatcher.Request{}))
	c.run(tick)
}

func (c *cluster) guarantee(queue string, cores float64) {
	c.limit(api.QuotaChange{Queue: queue, GuaranteedCores: &cores})
}

// run lets time pass.
func (c *cluster) run(d time.Duration) {
	for range d / tick {
		c.allocate()
		time.Sleep(tick / 2)
		synctest.Wait()
		c.advanceJobs()
		time.Sleep(tick / 2)
		synctest.Wait()
		if c.each != nil {
			c.each()
		}
	}
}

// within runs until a condition holds, and fails if that takes longer.
func (c *cluster) within(d time.Duration, what string, holds func() bool) {
	c.t.Helper()
	for end := time.Now().Add(d); !holds(); c.run(tick) {
		if time.Now().After(end) {
			c.t.Fatalf("waited %v for %s:\n%s", d, what, c)
		}
	}
}

// preempted counts the executors that have been preempted from jobs.
func (c *cluster) preempted(from ...*job) (n int) {
	for _, j := range from {
		c.state.View().Executors(j.name, func(e *fsm.Executor) bool {
			if e.PreemptedBy != "" {
				n++
			}
			return true
		})
	}
	return n
}

func (c *cluster) String() string {
	var b strings.Builder
	fmt.Fprintln(&b, "limits", c.limits, "guarantees", c.guarantees, "delay", c.delay, "claims", c.state.View().Claims())
	used, _ := c.allocated(false)
	for _, a := range c.agents {
		fmt.Fprintln(&b, *a, "used", used[a])
	}
	for q := range c.state.View().Quotas {
		fmt.Fprintln(&b, q)
	}
	for _, j := range c.jobs {
		fmt.Fprintf(&b, "%s %s %+v has %d: %s\n", j.name, j.id, j.spec, len(j.live()), j.reason())
	}
	return b.String()
}
