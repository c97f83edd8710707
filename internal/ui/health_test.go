package ui

import (
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestWarningsAreBannersOnEveryPage(t *testing.T) {
	const day = 24 * time.Hour
	certificate := func(node string, expires time.Time) api.Certificate {
		return api.Certificate{Node: node, Expires: expires, Warning: "renew " + node + ".pem"}
	}
	for name, tc := range map[string]struct {
		prepare      func(c *api.Cluster, now time.Time)
		grade, badge string
		want         []string
	}{
		"a certificate expires": {func(c *api.Cluster, now time.Time) {
			c.Certificates = []api.Certificate{{Node: "n1", Expires: now.Add(day)}, certificate("n2", now.Add(12*day))}
		}, "poor", "warning", []string{"A certificate of node n2 expires in 12 d.", "renew n2.pem"}},
		"one of several has expired": {func(c *api.Cluster, now time.Time) {
			c.Certificates = []api.Certificate{certificate("n2", now.Add(day)), certificate("n3", now.Add(-day))}
		}, "bad", "warning", []string{"A certificate of node n3 expired 1 d ago.", "2 certificates", "renew n3.pem"}},
		"a wrong clock": {func(c *api.Cluster, _ time.Time) { c.Nodes[1].Warning = "its clock is ahead" },
			"poor", "warning", []string{"Node n2:", "its clock is ahead"}},
		"a one-way connection": {func(c *api.Cluster, _ time.Time) { c.Nodes[1].Problem = "it cannot connect to n1" },
			"poor", "warning", []string{"Node n2:", "it cannot connect to n1"}},
		"a full disk": {func(c *api.Cluster, now time.Time) {
			c.Nodes[1].Healthy, c.Nodes[1].Problem, c.Nodes[1].LastContact = false, "no space left", now
		}, "poor", "unhealthy", []string{"Node n2 is unhealthy:", "no space left"}},
		"a failing agent": {func(c *api.Cluster, _ time.Time) { c.FailingAgents = []api.FailingAgent{{Host: "h1", Launches: 3}} },
			"poor", "healthy", []string{"Launches keep failing.", "agent h1: 3 launches"}},
		"a paused agent": {func(c *api.Cluster, _ time.Time) { c.PausedAgents = []api.PausedAgent{{Host: "h1", Note: "new disk"}} },
			"poor", "healthy", []string{"No new work is launched on paused agents.", "agent h1: paused since", "new disk"}},
		"not a member": {func(c *api.Cluster, _ time.Time) { c.Problem = "it was removed" },
			"bad", "healthy", []string{"not part of the cluster", "it was removed"}},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBackend(t)
			tc.prepare(&b.members, time.UnixMilli(b.nowMs))
			p := b.pages(testConfig())
			for _, target := range []string{"/", "/drivers", "/timeline", "/queues", "/cluster", "/nowhere"} {
				_, page := get(t, p, target)
				assert.Contains(t, between(t, page, `<div class="alert`, "</div>"), tc.want...)
				assert.Contains(t, page, `class="health `+tc.grade, "1 warning")
			}
			assert.Contains(t, between(t, getOK(t, p, "/cluster"), `data-label="Node"><b>n2`, "</tr>"), ">"+tc.badge+"<")
		})
	}
}

func TestTheGradeFallsWithoutANodeOrALeader(t *testing.T) {
	for grade, prepare := range map[string]func(*api.Cluster){
		"poor": func(c *api.Cluster) { c.Nodes[1].Healthy = false },
		"bad":  func(c *api.Cluster) { c.Leader = "" },
	} {
		b := newBackend(t)
		prepare(&b.members)
		assert.Contains(t, getOK(t, b.pages(testConfig()), "/cluster"), `class="health `+grade)
	}
}

func TestBannersSayHowSeriousAProblemIsAndHowManyThereAre(t *testing.T) {
	for want, prepare := range map[string]func(*backend){
		"A token that is in use expired": func(b *backend) { b.members.ExpiringTokens = []api.ExpiringToken{{Expired: true}} },
		"2 tokens must be replaced":      func(b *backend) { b.members.ExpiringTokens = make([]api.ExpiringToken, 2) },
		"Probable deadlock":              func(b *backend) { b.members.Deadlocks = []api.Deadlock{{Probable: true}} },
		"There are 4 deadlocks in all":   func(b *backend) { b.members.Deadlocks = make([]api.Deadlock, 4) },
		"1 warning":                      func(b *backend) { b.members.Problem, b.members.Nodes[0].Problem = "it was removed", "it was removed" },
		"Mesos connected":                func(b *backend) { b.status.Leading = true },
		"only for a restore drill":       func(b *backend) { b.state.RetireForDrill() },
		"A queue accepts no more drivers": func(b *backend) {
			b.members.QueueFull = "200 are waiting"
			b.apply(fsmpb.NumberSetPolicy, &fsm.Policy{MaxDrivers: 200, RetainedDrivers: 9, RetryWaitMaxS: 60, DedupWindow: 10, FairShares: true})
		},
	} {
		b := newBackend(t)
		prepare(b)
		assert.Contains(t, getOK(t, b.pages(testConfig()), "/cluster"), want)
	}
}
