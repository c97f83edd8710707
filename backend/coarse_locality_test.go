package backend

import (
	"testing"
	"testing/synctest"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
)

func TestExecutorsGoWhereTheDataIs(t *testing.T) {
	const wait = 3 * time.Second // spark.locality.wait
	now := time.UnixMilli(1_700_000_000_000)
	for _, c := range []struct {
		name    string
		cores   []float64     // of the offers
		waited  time.Duration // since the request
		lacking time.Duration // since the application lacks executors
		want    string
	}{
		{"as many as there are tasks, most first", []float64{9, 9, 9}, 0, 0, "o1 cpus:1;mem:1408, o2 cpus:1;mem:1408, o2 cpus:1;mem:1408, o2 cpus:1;mem:1408, o3 executor limit reached"},
		{"no other host at first", []float64{1, 1, 9}, wait - time.Millisecond, wait, "o1 cpus:1;mem:1408, o2 cpus:1;mem:1408, o3 waiting for a preferred host"},
		{"other hosts later", []float64{1, 1, 9}, wait, wait, "o1 cpus:1;mem:1408, o2 cpus:1;mem:1408, o3 cpus:1;mem:1408, o3 cpus:1;mem:1408"},
		{"requests do not prolong the wait forever", []float64{1, 0, 9}, 0, 3 * wait, "o1 cpus:1;mem:1408, o2 executor limit reached, o3 cpus:1;mem:1408, o3 cpus:1;mem:1408, o3 cpus:1;mem:1408"},
	} {
		t.Run(c.name, func(t *testing.T) {
			plan := decideOffers(offerSituation{
				App: &fsm.App{
					Totals: []*fsm.ProfileTotal{{Total: 4, Hosts: PreferredHosts(map[string]int{"hosts1": 1, "hosts2": 6, "hosts3": 0})}}, TotalsClockMs: now.Add(-c.waited).UnixMilli(),
				},
				Settings: settingsOf(t, nil, "spark.dynamicAllocation.enabled", "true", "spark.executor.cores", "1"),
				Offers:   large(c.cores...), Now: now, Launching: true, LocalitySince: now.Add(-c.lacking),
			})
			if got := outcome(plan); got != c.want {
				t.Errorf("%s, want %s", got, c.want)
			}
		})
	}
}

// large offers agents with these cpus, and with memory for many executors.
func large(cpus ...float64) []mesos.Offer {
	offers := free(cpus...)
	for i := range offers {
		offers[i].Resources = offerOf("", 9*execMem, cpus[i]).Resources
	}
	return offers
}

// The leader changes while an application waits for a preferred host.
func TestTheNextLeaderContinuesTheWaitForPreferredHosts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clocked := func(c *Config) { c.Log.(*fake.Log).Clocked.Store(true) }
		s := suiteWith(t, clocked, "spark.dynamicAllocation.enabled", "true", "spark.locality.wait", "1h")
		s.do(s.RequestTotalExecutors(t.Context(), Totals{
			Profiles: []Profile{{ID: 1, Total: 1}}, ProfileHosts: map[uint32]map[string]int{1: {"hosts9": 1}},
		}))
		s.offer(offerOf("1", execMem, 1))
		s.refused("o1")
		time.Sleep(40 * time.Minute)
		before := s.mesos
		s.mesos.End <- nil
		time.Sleep(10 * time.Minute)
		synctest.Wait()
		if s.mesos == before {
			t.Fatal("no other leader")
		}
		s.offer(offerOf("2", execMem, 1))
		s.refused("o2")
		time.Sleep(11 * time.Minute)
		s.offer(offerOf("3", execMem, 1))
		s.launched("o3")
		s.Close()
	})
}
