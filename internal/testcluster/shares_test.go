package testcluster_test

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/rest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

// teams is a cluster of eight cores with the queues ml, etl and finance.
type teams struct {
	*testcluster.Cluster
	t *testing.T
}

func newTeams(t *testing.T, conf map[string]string) *teams {
	for _, queue := range []string{"ml", "etl", "finance"} {
		conf["spark.mesos.dispatcher.queue."+queue] = "0"
	}
	c := testcluster.New(t, testcluster.Options{Conf: conf, Mesos: localmesos.Options{Agents: 1, Resources: "cpus:8;mem:16384"}})
	c.WaitReady()
	return &teams{c, t}
}

func (c *teams) set(change api.QuotaChange) {
	c.t.Helper()
	_, err := clientOf(c.t, c.Cluster).SetQuota(c.Ctx(), change)
	c.Must(err)
}

// setWithToken changes a quota through an API that requires authentication, which that of the test cluster does not.
func (c *teams) setWithToken(change string) {
	c.t.Helper()
	const token = "0123456789abcdefghijklmnopqrstuv"
	n, file := c.WaitReady().Inside(), filepath.Join(c.t.TempDir(), "tokens")
	c.Must(os.WriteFile(file, []byte("root:"+token), 0o600))
	cfg := rest.Config{Addr: "127.0.0.1:0", Auth: rest.AuthConfig{TokenFile: file}, Uploads: n.Uploads()}
	server, err := rest.New(cfg, n.Service(), c.Logger(), prometheus.NewRegistry())
	c.Must(err)
	defer server.Close()
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "http://localhost/v1/quotas", strings.NewReader(change))
	r.Header = http.Header{"Authorization": {"Bearer " + token}, "Content-Type": {"application/json"}}
	server.ServeHTTP(w, r)
	assert.Equal(c.t, "the status of "+w.Body.String(), w.Code, http.StatusOK)
}

// inQueue returns a driver that takes some cores until the test ends it.
func inQueue(queue string, number, cores int) testcluster.Submission {
	key := fmt.Sprint(queue, number)
	return testcluster.Submission{
		Key: key, Conf: map[string]string{"spark.mesos.dispatcher.queue": queue, "spark.driver.cores": fmt.Sprint(cores)},
	}
}

// replaceAll ends all running drivers, one after the other, and checks how many of each queue run afterward.
func (c *teams) replaceAll(when string, want map[string]int) {
	c.t.Helper()
	for _, d := range c.waitUntilFull() {
		c.End(d.Name, 0)
		c.WaitDriverState(d.ID, fsm.DriverFinished)
		c.waitUntilFull()
	}
	got := make(map[string]int)
	for _, d := range c.waitUntilFull() {
		got[d.Queue]++
	}
	assert.Equal(c.t, "the running drivers "+when, fmt.Sprint(got), fmt.Sprint(want))
}

// waitUntilFull waits until eight drivers run, and returns them, oldest first.
func (c *teams) waitUntilFull() (running []*fsm.Driver) {
	c.WaitReady().WaitState("eight drivers to run", func(s *fsm.State) bool {
		running = nil
		s.View().After(0, func(d *fsm.Driver) bool {
			if d.State == fsm.DriverRunning {
				running = append(running, d)
			}
			return true
		})
		return len(running) == 8
	})
	return running
}

// checkSettings checks that every node has fair shares, the weight of etl, and the privacy of finance.
func (c *teams) checkSettings(when, privateID string) {
	c.t.Helper()
	c.Same()
	for _, n := range c.Running() {
		v, on := n.State().View(), " on "+n.ID+" "+when
		assert.Equal(c.t, "fair shares"+on, v.Policy().FairShares, true)
		assert.Equal(c.t, "the weight"+on, v.Quota("etl", "").GetWeight(), 3)
		for user, want := range map[string]bool{"ann": true, "bob": false} {
			_, sees := v.SeenBy(user, fsm.RoleRead).Driver(privateID)
			assert.Equal(c.t, "whether "+user+" sees the private driver"+on, sees, want)
		}
	}
}

// All drivers of ml are older than those of etl, so without fair shares, only they would run. Without the weight, four of each would.
func TestTeamsKeepTheirTurnsAndPrivacyThroughAFailoverAndARestore(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := newTeams(t, map[string]string{sparkconf.FairShares.Name: "true"})
		leader := c.WaitReady()
		c.set(api.QuotaChange{Queue: "etl", Weight: new(3.0)})
		c.set(api.QuotaChange{Queue: "finance", Paused: new(true)})
		private := c.Submit(leader, inQueue("finance", 0, 1))
		c.setWithToken(`{"queue": "finance", "allowedUsers": ["ann"], "private": true}`)
		for _, queue := range []string{"ml", "etl"} {
			for i := range 24 {
				c.Submit(leader, inQueue(queue, i, 1))
			}
			c.waitUntilFull()
		}
		weighted := map[string]int{"ml": 2, "etl": 6}
		c.replaceAll("at first", weighted)

		c.End(c.waitUntilFull()[0].Name, 0) // the leader dies with a turn to give
		leader.Crash()
		time.Sleep(10 * time.Second)
		c.replaceAll("after the failover", weighted)
		leader.Start()
		c.checkSettings("after the failover", private)

		var backup bytes.Buffer
		cl := clientOf(t, c.Cluster)
		c.Must(cl.SaveSnapshot(c.Ctx(), &backup))
		c.set(api.QuotaChange{Queue: "etl", Weight: new(1.0)})
		c.set(api.QuotaChange{Queue: "finance", Private: new(false)})
		c.Must(cl.RestoreSnapshot(c.Ctx(), &backup))
		resume(t, c.Cluster)
		c.replaceAll("after the restore", weighted)
		c.checkSettings("after the restore", private)
		c.CheckConsistent()
	})
}

// fill submits drivers that no agent can run to a queue, and checks that it refuses the third.
func (c *teams) fill(queue string) {
	c.t.Helper()
	leader := c.WaitReady()
	c.Submit(leader, inQueue(queue, 0, 9))
	c.Submit(leader, inQueue(queue, 1, 9))
	assert.Equal(c.t, "the third submission to "+queue, leader.Submit(c.Ctx(), inQueue(queue, 2, 9)).Outcome, testcluster.Refused)
}

// wantFull checks what 'cluster health' and the metric of the queue's room report.
func (c *teams) wantFull(why string, room int) {
	c.t.Helper()
	leader := c.WaitReady()
	cluster, err := leader.Inside().Service().Cluster(c.Ctx())
	c.Must(err)
	assert.Equal(c.t, "why drivers are refused", cluster.QueueFull, why)
	_, metrics, err := leader.Get(c.Ctx(), "/metrics", true)
	c.Must(err)
	assert.Contains(c.t, metrics, fmt.Sprintf("\nha_dispatcher_queue_room %d\n", room))
}

func TestHealthAndTheJournalNameEveryFullQueue(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := newTeams(t, map[string]string{sparkconf.FairShares.Name: "true", sparkconf.MaxDrivers.Name: "2"})
		c.Submit(c.WaitReady(), inQueue("default", 0, 9))
		c.Submit(c.WaitReady(), inQueue("finance", 0, 9))
		c.wantFull("", 1)
		c.fill("ml")
		c.wantFull("2 drivers waiting in queue 'ml', the most that spark.mesos.maxDrivers allows; full queues: ml", 0)
		c.fill("etl")
		const both = "2 drivers waiting in queue 'etl', the most that spark.mesos.maxDrivers allows; full queues: etl, ml"
		c.wantFull(both, 0)
		time.Sleep(time.Minute + 5*time.Second) // the journal repeats the entry every minute
		var recorded string
		for e := range c.WaitReady().Inside().State().View().Journal {
			if e.What == fsmpb.JournalQueueFull {
				recorded = e.Message
			}
		}
		assert.Equal(t, "the journal's entry", recorded, both)
	})
}

func TestHealthSaysThatAGuaranteedQueueIsNotLockedOut(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := newTeams(t, map[string]string{sparkconf.MaxDrivers.Name: "2"})
		c.fill("ml")
		const full = "2 drivers waiting, the most that spark.mesos.maxDrivers allows"
		c.wantFull(full, 0)
		c.set(api.QuotaChange{Queue: "etl", GuaranteedCores: new(2.0)})
		c.wantFull(full+"; a queue with a guarantee has an allowance of its own", 0)
		c.fill("etl")
	})
}
