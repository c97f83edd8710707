package ui

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// sharing adds queues and users with limits, and drivers that they hold back.
func (b *backend) sharing() {
	for _, q := range []*fsm.Quota{
		{Queue: "etl", TotalCores: 40, TotalMemMib: 65536},
		{Queue: "reports", Paused: true, Note: "until the <b>disks</b> are replaced", ChangedBy: "secret-operator"},
		{Queue: "reprots", Running: 2},
		{User: fsm.AnyUser, TotalCores: 8},
		{User: "<i>ann</i>&co", Running: 1},
	} {
		b.apply(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: q})
	}
	submit := func(queue, user string) string {
		return b.apply(fsmpb.NumberSubmitDriver,
			&fsmpb.SubmitDriver{IdPrefix: testPrefix, Name: "job", Queue: queue, User: user, Cores: 2, MemMib: 4096}).DriverId
	}
	b.launch(submit("etl", "<i>ann</i>&co"))
	b.launch(submit("etl", "bob"))
	for range 3 {
		submit("etl", "<i>ann</i>&co")
		submit("reports", "bob")
	}
}

func TestQueuesPageShowsUsageAgainstLimits(t *testing.T) {
	b, cfg := newBackend(t), testConfig()
	assert.Contains(t, getOK(t, b.pages(cfg), "/queues"), "<b>default</b>", "No user holds anything")
	assert.Contains(t, getOK(t, b.pages(cfg), "/"), `href="./queues"`)
	b.sharing()
	assert.NotContains(t, getOK(t, b.pages(cfg), "/queues"), "not declared") // it can't know
	cfg.Queues = map[string]float64{"etl": 2, "reports": 1, "idle": -1}
	p := b.pages(cfg)
	page := getOK(t, p, "/queues")
	row := func(name string) string { return between(t, page, "<b>"+name+"</b>", "</tr>") }
	assert.Contains(t, row("etl"), "priority 2", "<b>4</b> of 40", "<b>8 GiB</b> of 64 GiB", "3 queued", "since")
	assert.NotContains(t, row("etl"), "held back")
	assert.Contains(t, row("reports"), "PAUSED", "until the &lt;b&gt;disks", "3 held back")
	assert.Contains(t, row("reprots"), "not declared")
	assert.Contains(t, row("idle"), "priority -1")
	assert.Contains(t, row("&lt;i&gt;ann&lt;/i&gt;&amp;co"), "own limits", "<b>1</b> of 1", "3 held back",
		"user=%3Ci%3Eann%3C%2Fi%3E%26co&amp;state=QUEUED")
	assert.Contains(t, row("bob"), "default limits", "<b>2</b> of 8")
	assert.Contains(t, page, "that a user lacks: 8 cores in total.")
	assert.NotContains(t, page, "<i>", "<b>disks", "secret-operator")

	for i := range maxAccountRows {
		b.apply(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{User: fmt.Sprintf("a%03d", i), Running: 1}})
	}
	page = getOK(t, p, "/queues")
	assert.Contains(t, page, "first 100 of 102", "<b>bob</b>")
	assert.NotContains(t, page, "a099")
	assert.Contains(t, getOK(t, p, "/queues?q=A099"), "<b>a099</b>", "No queues match")
	if code, _ := get(t, p, "/queues?q="+strings.Repeat("x", maxSearchBytes+1)); code != http.StatusBadRequest {
		t.Errorf("status %d for a long search", code)
	}
}

func TestQueuesWithoutButtonsHaveNoColumnForThem(t *testing.T) {
	b := newBackend(t)
	b.sharing()
	assert.NotContains(t, getOK(t, b.pages(testConfig()), "/queues"), `class="act"`, "Without JavaScript")
}

func TestHeldDriversDoNotCountTowardTheSharedLimit(t *testing.T) {
	b := newBackend(t)
	b.submit(description("held"))
	p := b.pages(testConfig())
	assert.Contains(t, getOK(t, p, "/cluster"), "<td>1 of at most 1,000,000<")
	b.apply(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "default", Paused: true}})
	assert.Contains(t, getOK(t, p, "/cluster"), "<td>0 of at most 1,000,000, and 1 held back<")
}

func TestWithFairSharesTheLimitIsShownForEachQueue(t *testing.T) {
	b := newBackend(t)
	b.submit(description("waiting"))
	policy := fsm.DefaultPolicy()
	policy.FairShares = true
	b.apply(fsmpb.NumberSetPolicy, policy)
	assert.Contains(t, getOK(t, b.pages(testConfig()), "/cluster"), "<td>1 in all (at most 200 in each queue)<")
}

func TestSharesAndWeightsAreShownWhileSharesAreOn(t *testing.T) {
	b, cfg := newBackend(t), testConfig()
	b.sharing()
	b.apply(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "etl", Weight: 4}})
	cfg.Agents = func(context.Context, query.Caller, url.Values) (api.AgentList, error) {
		return api.AgentList{Resources: []api.AgentResource{{Name: "cpus", Total: 16}, {Name: "mem", Total: 16384}}}, nil
	}
	row := func(name string) string {
		return between(t, getOK(t, b.pages(cfg), "/queues"), "<b>"+name+"</b>", "</td>")
	}
	assert.NotContains(t, row("etl")+row("default"), "share", "weight 1")

	policy := fsm.DefaultPolicy()
	policy.FairShares = true
	b.apply(fsmpb.NumberSetPolicy, policy)
	assert.Contains(t, row("etl"), "priority 0, share 50.0 % (12.5 % per weight), weight 4<") // of the memory
	assert.Contains(t, row("default"), "priority 0, share 0.0 % (0.0 % per weight), weight 1<")
	cfg.Agents = nil
	assert.Contains(t, row("default"), "priority 0, share unknown, weight 1<")
}

func TestAnyOneLimitIsShownAsALimit(t *testing.T) {
	for _, q := range []api.Quota{{Running: 1}, {Cores: 1}, {TotalCores: 1}, {TotalMemoryMiB: 1}} {
		assert.Equal(t, fmt.Sprintf("%+v", q), describeLimits(&q), "own limits")
	}
	assert.Equal(t, "an empty quota", describeLimits(new(api.Quota)), "no limits")
}
