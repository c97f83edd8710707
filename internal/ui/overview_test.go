package ui

import (
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestTheOverviewCountsHowRetainedDriversEnded(t *testing.T) {
	b := newBackend(t)
	first, _ := b.state.Driver(b.full()[fsm.DriverFinished])
	p := b.pages(testConfig())
	results := func() string { return between(t, getOK(t, p, "/"), `id="results"`, "</div>") }
	assert.Contains(t, results(), "<b>5</b> ended since", p.timeAt(first.FinishedMs).Text, "succeeded</a> <b>1</b>", "failed</a> <b>3</b>",
		"killed</a> <b>1</b>", "state=FAILED")
	assert.NotContains(t, results(), "Only retained", "As of")
	b.apply(fsmpb.NumberSetPolicy, &fsm.Policy{MaxDrivers: 100, RetainedDrivers: 2, RetryWaitMaxS: 60, DedupWindow: 10})
	assert.Contains(t, results(), "<b>2</b> ended since", "succeeded</a> <b>0</b>", "Only retained drivers are counted")
	assert.NotContains(t, results(), p.timeAt(first.FinishedMs).Text)
}

func TestPagesShareTheCountOfManyDrivers(t *testing.T) {
	b := newBackend(t)
	b.many(2 * maxUncachedTally)
	now, cfg := time.UnixMilli(b.nowMs), testConfig()
	cfg.Clock = func() time.Time { return now }
	p, err := New(cfg, b)
	if err != nil {
		t.Fatal(err)
	}
	results := func() string { return between(t, getOK(t, p, "/"), `id="results"`, "</div>") }
	assert.Contains(t, results(), "killed</a> <b>3,200</b>")
	b.many(5)
	assert.Contains(t, results(), "killed</a> <b>3,200</b>", "As of")
	now = now.Add(time.Second)
	assert.Contains(t, results(), "killed</a> <b>3,204</b>")
	assert.NotContains(t, results(), "As of")
	counted := p.tallies.latest.Load()
	now = now.Add(time.Hour)
	results()
	if p.tallies.latest.Load() != counted {
		t.Error("the same drivers were counted again")
	}
}
