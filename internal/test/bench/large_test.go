package bench_test

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/scale"
)

var (
	agents    = flag.Int("agents", 100, "agents in TestRealLargeCluster; everything else grows with them")
	nodeFlags = flag.String("node-flags", "--profile wan", "flags for the nodes of TestRealLargeCluster")
)

// The rows of the table. Durations are in milliseconds.
const (
	roundCPU   = "the leader's CPU time for a round of offers, ms"
	scrapeCPU  = "the leader's CPU time for a scrape, ms"
	launchTime = "from the offers to the launch of a driver that fits, ms"
	idleStatus = "a status is acknowledged after, ms: between rounds"
	busyStatus = "a status is acknowledged after, ms: during a round"
	idleKill   = "a kill reaches Mesos after, ms: between rounds"
	busyKill   = "a kill reaches Mesos after, ms: during a round"
	restCPU    = "the leader's CPU time at rest, ms per second"
	pagesCPU   = "the same with open pages and scrapes"
	nodeMemory = "peak memory of a node, MiB"
)

// During a round, a status and a kill are sent every probeEvery, up to probes times.
const (
	probes     = 20
	probeEvery = 50 * time.Millisecond
)

// TestRealLargeCluster measures three nodes with many simulated agents, a long queue of drivers that fit on none of
// them, schedules and applications, at full size and at a tenth of it. Each build in -against gets a column at full size.
func TestRealLargeCluster(t *testing.T) {
	table := newTable(t, "large")
	fixture.Require(t, func() (string, error) { return program, nil })
	rows := [][]any{
		{""}, {"agents"}, {"queued drivers"}, {"shapes among them"}, {"schedules"}, {"applications"},
		{roundCPU}, {scrapeCPU}, {launchTime}, {idleStatus}, {busyStatus}, {idleKill}, {busyKill}, {restCPU}, {pagesCPU}, {nodeMemory},
	}
	measure := func(column, binary string, n int) {
		t.Run(column, func(t *testing.T) {
			size := sizeFor(n)
			l := startLarge(t, binary, n, size)
			l.measureCosts()
			l.measureDelays()
			l.check()
			for i, cell := range []any{column, n, size.Queued, size.Shapes, size.Schedules, size.Applications} {
				rows[i] = append(rows[i], cell)
			}
			for i := 6; i < len(rows); i++ {
				values := l.figures[rows[i][0].(string)]
				cell := figure(median(values))
				if len(values) > 1 {
					cell += " (" + figure(slices.Max(values)) + ")"
				}
				rows[i] = append(rows[i], cell)
			}
		})
	}
	measure("a tenth", program, *agents/10)
	measure("full size", program, *agents)
	for name := range strings.SplitSeq(*against, ",") {
		if filepath.IsAbs(name) {
			measure("full size with "+name, name, *agents)
		}
	}
	const noWait = "no wait for placement"
	targets := map[any]string{roundCPU: "under 1000", scrapeCPU: "under 50", launchTime: "under 1000", busyStatus: noWait, busyKill: noWait, nodeMemory: "under 1024"}
	rows[0] = append(rows[0], "target")
	for i, row := range rows[1:] {
		rows[1+i] = append(row, targets[row[0]])
	}
	if !t.Failed() {
		table.publish(rows)
	}
}

// sizeFor returns the work of a cluster with this many agents.
func sizeFor(n int) scale.Drivers {
	return scale.Drivers{Queued: 10 * n, Shapes: n / 5, Schedules: n, Applications: n / 10, FailoverTimeout: backend.DefaultFailoverTimeout}
}

// large is a large cluster.
type large struct {
	cluster
	size    scale.Drivers
	mesos   *simulation
	node    devcluster.NodeInfo // the leader
	client  *client.Client      // of the leader
	running []string            // drivers that probes can end

	mu      sync.Mutex
	figures map[string][]float64 // by row
}

// startLarge returns a cluster in which everything that fits has been launched.
func startLarge(t *testing.T, binary string, agents int, size scale.Drivers) *large {
	l := &large{size: size, mesos: simulate(t, agents), figures: map[string][]float64{}}
	nodes, err := devcluster.Start(t.Context(), devcluster.Options{
		Binary: binary, DataDir: t.TempDir(), MesosURL: l.mesos.URL(), NodeArgs: strings.Fields(*nodeFlags),
		Conf: []string{"spark.mesos.maxDrivers=10000000"},
	})
	assert.NoError(t, err)
	t.Cleanup(nodes.Close)
	l.cluster = cluster{Cluster: nodes, t: t}

	state, err := scale.State(size)
	assert.NoError(t, err)
	var archive bytes.Buffer
	assert.NoError(t, scale.Archive(&archive, state))
	l.client = l.connect(l.leader())
	assert.NoError(t, l.client.RestoreSnapshot(t.Context(), &archive))
	if binary == program { // a restore does not pause release 0.9.0
		resume(t, l.client)
	}
	t.Log("restored")
	l.followApplications()
	until(t, "the executors", func() bool { return l.mesos.executors() == size.Applications*scale.Executors })
	t.Log("the executors run")

	leader := l.leader()
	l.node, l.client = l.Info().Nodes[leader], l.connect(leader)
	for range 2 * probes * (*turns + 1) {
		l.running = append(l.running, l.submit())
	}
	until(t, "the drivers that fit", func() bool {
		return !slices.ContainsFunc(l.running, func(id string) bool { return l.mesos.when(started, id).IsZero() })
	})
	until(t, "the last schedule's next time", func() bool {
		s, err := l.client.Schedule(t.Context(), scale.ScheduleName(size.Schedules-1))
		return err == nil && s.NextAt != nil && !s.Paused
	})
	until(t, "the applications to suppress offers", func() bool { return l.mesos.suppressed() == size.Applications })
	l.mesos.holdOffers()
	t.Logf("ready; the leader is %+v", l.node)
	return l
}

// resume ends the pause that follows a restore.
func resume(t *testing.T, operator *client.Client) {
	plan, err := operator.ResumePlan(t.Context())
	assert.NoError(t, err)
	_, err = operator.Resume(t.Context(), plan.Pause)
	assert.NoError(t, err)
}

func (l *large) connect(node int) *client.Client {
	c, err := client.New(client.Config{Servers: []string{l.rest(node)}})
	assert.NoError(l.t, err)
	l.t.Cleanup(c.Close)
	return c
}

// followApplications keeps each application's event stream open and sends heartbeats, like its driver.
func (l *large) followApplications() {
	var streams sync.WaitGroup
	l.t.Cleanup(streams.Wait)
	nodes := []*client.Client{l.connect(0), l.connect(1), l.connect(2)}
	for i := range l.size.Applications {
		streams.Go(func() {
			every := l.size.FailoverTimeout / 4
			for wait := every * time.Duration(i) / time.Duration(l.size.Applications); ; wait = every {
				select {
				case <-time.After(wait):
					_ = nodes[i%3].AppHeartbeat(l.t.Context(), scale.AppID(i)) // check notices if an application expires
				case <-l.t.Context().Done():
					return
				}
			}
		})
		streams.Go(func() {
			for ; l.t.Context().Err() == nil; time.Sleep(100 * time.Millisecond) {
				for _, err := range nodes[i%3].AppEvents(l.t.Context(), scale.AppID(i), 0) {
					if err != nil { // the node has not restored the state yet
						break
					}
				}
			}
		})
	}
}

// submit submits a driver that fits on any agent. It is the last in the queue.
func (l *large) submit() string {
	r, err := l.client.Submit(l.t.Context(), api.CreateRequest{
		Action: "CreateSubmissionRequest", AppResource: "file:///srv/jobs/small.jar", MainClass: "org.example.Small", ClientSparkVersion: "3.5.1",
		AppArgs: []string{}, EnvironmentVariables: map[string]string{}, SparkProperties: map[string]string{"spark.app.name": "small"},
	}, "")
	assert.NoError(l.t, err)
	return r.SubmissionID
}

func (l *large) note(row string, value float64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.figures[row] = append(l.figures[row], value)
}

func milliseconds(d time.Duration) float64 { return d.Seconds() * 1000 }

// cost returns the leader's CPU time during a call, in milliseconds. Nothing is subtracted.
func (l *large) cost(f func()) float64 {
	before := cpuClock(l.node.PID)
	f()
	return milliseconds(cpuClock(l.node.PID) - before)
}

// scrapeEvery is 15 s in `make bench`.
func scrapeEvery() time.Duration { return *length * 15 / 2 }

// pause notes how much CPU time the leader uses on its own between two scrapes.
func (l *large) pause(row string) {
	l.note(row, l.cost(func() { time.Sleep(scrapeEvery()) })/scrapeEvery().Seconds())
}

// round offers all agents at once, while one more driver waits, and returns when all offers have been answered.
func (l *large) round(during func(over <-chan struct{})) (cpu float64, launch time.Duration) {
	id := l.submit()
	until(l.t, "an offer of each agent", l.mesos.allOffered)
	time.Sleep(*length / 10) // the submission's own work is not part of the round
	var others sync.WaitGroup
	defer others.Wait()
	over := make(chan struct{})
	defer close(over)
	var sent time.Time
	cpu = l.cost(func() {
		sent = l.mesos.sendOffers()
		others.Go(func() { during(over) })
		until(l.t, "the answers to the offers", l.mesos.allAnswered)
	})
	until(l.t, "the launch", func() bool {
		if !l.mesos.when(launched, id).IsZero() {
			return true
		}
		l.mesos.sendOffers() // the driver has missed the round, which counts as delay
		return false
	})
	return cpu, l.mesos.when(launched, id).Sub(sent)
}

// measureCosts measures CPU times. No page is open, because its work could not be told apart, and might fill
// caches. Each scrape follows a round, which changes what the leader knows about the agents.
func (l *large) measureCosts() {
	for range *turns*2 - 1 { // a few of them cost twice as much as the others, which must not decide the median
		l.pause(restCPU)
		cpu, _ := l.round(func(<-chan struct{}) {})
		l.note(roundCPU, cpu)
		var metrics string
		var err error
		l.note(scrapeCPU, l.cost(func() { metrics, err = get(l.t.Context(), l.node.WebUI+"/metrics") }))
		assert.NoError(l.t, err)
		_, rest, _ := strings.Cut(metrics, "\nha_dispatcher_impossible_drivers ")
		var impossible int // the leader only examines the head of a long queue
		if _, err := fmt.Sscan(rest, &impossible); err != nil || impossible < l.size.Shapes {
			l.t.Errorf("the scrape counts %d drivers that fit nowhere, want at least %d", impossible, l.size.Shapes)
		}
	}
}

// measureDelays measures delays while ten pages of the leader are open and all nodes are scraped.
func (l *large) measureDelays() {
	ctx, stop := context.WithCancel(l.t.Context())
	var readers sync.WaitGroup
	defer readers.Wait()
	defer stop()
	read := func(f func() error) {
		readers.Go(func() {
			if err := f(); ctx.Err() == nil {
				l.t.Error(err)
			}
		})
	}
	for _, page := range []string{"", "", "drivers", "driver/" + l.running[len(l.running)-1], "timeline", "schedules", "apps", "queues", "agents", "cluster"} {
		read(func() error { return browse(ctx, l.node.WebUI+"/"+page) })
	}
	for _, node := range l.Info().Nodes {
		read(func() error {
			for tick := time.Tick(scrapeEvery()); ; {
				if _, err := get(ctx, node.WebUI+"/metrics"); err != nil {
					return err
				}
				select {
				case <-tick:
				case <-ctx.Done():
				}
			}
		})
	}
	l.pause(pagesCPU)
	time.Sleep(*length / 2) // a scrape has just begun, which would inflate the baseline
	l.probe(idleStatus, idleKill, nil)
	for range *turns {
		_, launch := l.round(func(over <-chan struct{}) { l.probe(busyStatus, busyKill, over) })
		l.note(launchTime, milliseconds(launch))
		time.Sleep(*length / 2)
	}
}

// probe ends and kills drivers at a fixed rate, so that a slow response does not reduce the number of samples.
func (l *large) probe(statusRow, killRow string, over <-chan struct{}) {
	var all sync.WaitGroup
	defer all.Wait()
	for range probes {
		ends, dies := l.running[0], l.running[1]
		l.running = l.running[2:]
		all.Go(func() {
			if err := l.mesos.EndTask(driversFramework, ends, 0); err != nil {
				l.t.Error(err)
			} else if at, came := l.mesos.await(acknowledged, ends); came {
				l.note(statusRow, milliseconds(at.Sub(l.mesos.when(ended, ends))))
			}
		})
		all.Go(func() {
			began := time.Now()
			if _, err := l.client.Kill(l.t.Context(), dies, ""); err != nil {
				l.t.Error(err)
			} else if at, came := l.mesos.await(killed, dies); came {
				l.note(killRow, milliseconds(at.Sub(began)))
			}
		})
		select {
		case <-over:
			return
		case <-time.After(probeEvery):
		}
	}
}

// check notes the memory, and fails if the cluster is no longer the one that the table describes.
func (l *large) check() {
	peak := 0
	for _, pid := range l.pids() {
		peak = max(peak, mebibytes(pid, "VmHWM"))
	}
	l.note(nodeMemory, float64(peak))
	for row, values := range l.figures {
		l.t.Logf("%s: %.0f", row, values)
	}
	list, err := l.client.List(l.t.Context(), client.ListOptions{Limit: 1})
	assert.NoError(l.t, err)
	if list.Counts.Waiting < l.size.Queued {
		l.t.Errorf("only %d of %d drivers are still queued", list.Counts.Waiting, l.size.Queued)
	}
	if got, want := l.mesos.executors(), l.size.Applications*scale.Executors; got != want {
		l.t.Errorf("%d executors run, want %d", got, want)
	}
	if now := l.Info().Nodes[l.leader()]; now != l.node {
		l.t.Errorf("the leader has changed from %s to %s", l.node.ID, now.ID)
	}
	if l.t.Failed() {
		l.t.FailNow()
	}
}
