package ui

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestTheOverviewShowsCapacityAndWhatUsesIt(t *testing.T) {
	b, cfg := newBackend(t), testConfig()
	for i := range maxNamedQueues + 2 {
		b.launch(b.submitRaw(&fsmpb.SubmitDriver{IdPrefix: testPrefix, Queue: fmt.Sprintf("<q%d>", i), Cores: float64(i + 1), MemMib: 1536}))
	}
	asked := 0
	cfg.Agents = func(context.Context, query.Caller, url.Values) (api.AgentList, error) {
		asked++
		return api.AgentList{Resources: []api.AgentResource{
			{Name: "cpus", Total: 50, Ours: 21, Others: 4, Free: 20}, {Name: "gpus", Total: 2, Ours: 1, Free: 1},
			{Name: "mem", Total: 64 << 10, Ours: 9 << 10, Free: 55 << 10},
		}}, nil
	}
	p := b.pages(cfg)
	page := getOK(t, p, "/")
	assert.Contains(t, between(t, page, "gauge-Cores", "</div>"), "<b>25</b> of 50 in use", "50 %", "queue=%3Cq5%3E",
		"&lt;q5&gt;</a> <b>6</b>",
		"other queues</a> <b>3</b>", "other frameworks <b>4</b>", "unavailable <b>5</b>", "free <b>20</b>", `class="free" x="600" width="400"`)
	assert.Contains(t, between(t, page, "gauge-Memory", "</div>"), "<b>9 GiB</b> of 64 GiB in use", "<b>1.5 GiB</b>", "free <b>55 GiB</b>")
	assert.Contains(t, between(t, page, "gauge-GPUs", "</div>"), "<b>1</b> of 2 in use")
	getOK(t, p, "/")
	if asked != 1 {
		t.Errorf("two views listed the agents %d times, want once", asked)
	}

	cfg.Agents = b.agents(0, errors.New("connection refused"))
	page = between(t, getOK(t, b.pages(cfg), "/"), "gauge-Cores", "</div>")
	assert.Contains(t, page, "<b>21</b> in use", "Mesos has not reported any capacity")
	assert.NotContains(t, page, "free")
}

func TestTheOverviewDoesNotWaitForASilentMesos(t *testing.T) {
	cfg := testConfig()
	cfg.Agents = func(ctx context.Context, _ query.Caller, _ url.Values) (api.AgentList, error) {
		<-ctx.Done()
		return api.AgentList{FromLog: true}, nil
	}
	assert.Contains(t, getOK(t, newBackend(t).pages(cfg), "/"), "Mesos has not reported any capacity")
}

func TestOldCapacityIsMarked(t *testing.T) {
	cfg := testConfig()
	cfg.Agents = func(context.Context, query.Caller, url.Values) (api.AgentList, error) {
		return api.AgentList{Problem: "timeout", AsOf: time.UnixMilli(testStart), Resources: []api.AgentResource{{Name: "cpus", Total: 1}}}, nil
	}
	assert.Contains(t, between(t, getOK(t, newBackend(t).pages(cfg), "/"), "Capacity as of", "</p>"), "2026-11-22 11:24:17")
}

func TestWholePercentagesAreExact(t *testing.T) {
	for used := range 102 {
		g := newGauge(api.AgentResource{Name: "cpus", Total: 100, Others: float64(used)}, nil)
		if want := min(used, 100); g.Percent != want {
			t.Errorf("%d of 100: got %d %%, want %d %%", used, g.Percent, want)
		}
	}
	tenths := slices.Repeat([]share{{value: 0.1}}, 10)
	if g := newGauge(api.AgentResource{Name: "cpus", Total: 1}, tenths); g.Percent != 100 {
		t.Errorf("ten times 0.1 of 1: got %d %%, want 100 %%", g.Percent)
	}
}
