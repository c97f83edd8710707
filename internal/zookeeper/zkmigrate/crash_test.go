package zkmigrate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/importapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

// killing is a cluster whose leader crashes during an import. The caller never
// learns the outcome.
type killing struct {
	Target  // only Cluster and Import are called
	t       *testcluster.Cluster
	tb      testing.TB
	kills   int // remaining
	died    []string
	imports int // of this attempt
	at      int // the import during which it crashes
}

var errLost = errors.New("the answer got lost")

func (k *killing) client() *client.Client {
	var servers []string
	for _, n := range k.t.Running() {
		servers = append(servers, n.Inside().RESTURL())
	}
	c, err := client.New(client.Config{Dialer: k.t.Loopback, Servers: servers})
	if err != nil {
		k.tb.Fatal(err)
	}
	return c
}

func (k *killing) Cluster(ctx context.Context) (*api.Cluster, error) {
	c := k.client()
	defer c.Close()
	return c.Cluster(ctx)
}

func (k *killing) Import(ctx context.Context, r importapi.Request) (*importapi.Response, error) {
	c := k.client()
	defer c.Close()
	k.imports++
	if k.kills == 0 || k.imports <= k.at {
		return Nodes{c}.Import(ctx, r)
	}
	leader := k.t.Leader()
	state := leader.Inside().State()
	before := state.Counts()
	answered := make(chan struct{})
	go func() {
		defer close(answered)
		_, _ = Nodes{c}.Import(ctx, r)
	}()
	if k.kills%2 == 0 { // otherwise, anywhere between the request and the log
		k.t.Until("the leader to have taken drivers in, or to have known them", func() bool {
			select {
			case <-answered:
				return true
			default:
				return state.Counts() != before
			}
		})
	}
	leader.Crash()
	<-answered
	k.t.Leader() // a different one
	leader.Start()
	k.kills--
	k.died = append(k.died, leader.ID)
	return nil, errLost
}

func TestAnImportThatLosesItsLeaderIsRetriedWithoutLossOrDuplicates(t *testing.T) {
	testcluster.InVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{Conf: map[string]string{"spark.mesos.dispatcher.awaitMigration": "true"}})
		p := &Plan{FrameworkID: "00000000-0000-0000-0000-000000000001-0000"}
		const small, large = 20, 2*maxBatchDrivers + 100
		for i := range small + large {
			name := fmt.Sprintf("small-%03d", i)
			command, cores := c.Journal.RunFor(name, 0, 0), "0.1"
			if i >= small {
				name = "large"
				command, cores = "exit 1", "1000"
			}
			p.Drivers = append(p.Drivers, importapi.Driver{
				ID: fmt.Sprintf("driver-20261122141233-%05d", i), State: "QUEUED", SubmittedMs: int64(1_795_356_704_000 + i),
				Submission: importapi.Submission{AppArgs: []string{}, SparkProperties: map[string]string{
					"spark.app.name": name, "spark.mesos.dispatcher.command": command, "spark.driver.cores": cores,
					"spark.driver.memory": "32m", "spark.mesos.driver.memoryOverhead": "0",
				}},
			})
		}
		k := &killing{t: c, tb: t, kills: 6}
		var r *Report
		tries, ctx := 0, c.Ctx()
		for err := errLost; err != nil; tries++ {
			if !errors.Is(err, errLost) {
				t.Fatalf("try %d: %v", tries, err)
			}
			c.Must(ctx.Err())
			r = &Report{}
			r.begin(p)
			k.imports, k.at = 0, tries%3
			var sent []outcome
			sent, err = sendDrivers(c.Ctx(), k, p, false, func(string, int, int) {})
			r.add(sent, false)
		}
		assert.Equal(t, "the kills that are left", k.kills, 0)
		assert.Equal(t, "imported and known drivers together", len(r.Imported)+len(r.Known), len(p.Drivers))
		if len(r.Known) == 0 {
			t.Fatal("drivers known from an earlier try: got none, want some")
		}
		t.Logf("leaders that crashed: %v; %d tries; the last imported %d and found %d", k.died, tries, len(r.Imported), len(r.Known))

		k.kills, k.at = 1, 0
		leftOut := []Quarantined{{ID: "bad"}}
		if err := recordLeftOut(ctx, k, p.FrameworkID, leftOut); !errors.Is(err, errLost) {
			t.Fatalf("recording while the leader dies: %v, want %v", err, errLost)
		}
		c.Must(recordLeftOut(ctx, k, p.FrameworkID, leftOut))
		// Everything has arrived, once and in order, on every node.
		c.Applied()
		c.Same()
		if entries, whole := c.Running()[0].Inside().State().View().ImportRecord(); len(entries) != len(p.Drivers)+1 || !whole {
			t.Errorf("the record has %d entries, whole = %t; want all %d", len(entries), whole, len(p.Drivers)+1)
		}
		var want, got []string
		for _, d := range p.Drivers {
			want = append(want, d.ID)
		}
		c.Running()[0].Inside().State().View().Waiting(func(d *fsm.Driver) bool { got = append(got, d.ID); return true })
		if !slices.Equal(got, want) {
			t.Errorf("%d drivers are queued in another order than the %d imported", len(got), len(want))
		}

		// Once the import is complete, the drivers for which there is room run,
		// once.
		_, err := completeImport(c.Ctx(), k, p.FrameworkID)
		c.Must(err)
		leader := c.WaitReady()
		for i := range small {
			c.WaitDriver(p.Drivers[i].ID, func(d *fsm.Driver) bool { return d.State == fsm.DriverFinished })
		}
		runs := c.Journal.Runs()
		if len(runs) != small {
			t.Errorf("%d runs of %d drivers", len(runs), small)
		}
		if n := leader.Inside().State().Counts(); n.Waiting != large || n.Finished != small {
			t.Errorf("counts = %+v, want %d waiting and %d finished", n, large, small)
		}
	})
}
