package ui

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// aMonthOfWork runs jobs in six queues on each day of December 2026, lets January begin, and returns a configuration.
func (b *backend) aMonthOfWork() Config {
	for day := range 31 {
		for i, queue := range []string{"etl", "reports", "<b>ml</b>", "finance", "adhoc", "tests"} {
			b.nowMs = time.Date(2026, 12, 1+day, 3*i, 0, 0, 0, time.UTC).UnixMilli()
			task := b.launch(b.submitRaw(&fsmpb.SubmitDriver{Queue: queue, User: "ann", Cores: float64(60 - 10*i), MemMib: 1024}))
			b.nowMs += int64(1+day*(i+1)%3)*time.Hour.Milliseconds() - 1000
			b.report(task, fsmpb.TaskFinished, "", -1)
		}
	}
	b.nowMs = time.Date(2027, 1, 1, 12, 0, 0, 0, time.UTC).UnixMilli()
	return testConfig()
}

func TestTheUsagePageChartsEachDayAndSaysTheSameInWords(t *testing.T) {
	b := newBackend(t)
	p := b.pages(b.aMonthOfWork())
	assert.Contains(t, getOK(t, p, "/usage"), "Nothing was counted", `href="./usage?month=last`)

	page := getOK(t, p, "/usage?month=last")
	const firstDay = "210 core-hours; etl: 60; reports: 50; finance: 30; &lt;b&gt;ml&lt;/b&gt;: 40; other queues: 30"
	assert.Equal(t, "the bars", strings.Count(between(t, page, `<ol class="bars">`, "</ol>"), "<li"), 31)
	assert.Contains(t, between(t, page, `<ol class="ticks"`, "</ol>"), "<li>600</li><li>300</li>")
	assert.Contains(t, between(t, page, `title="2026-12-01: `+firstDay, "</li>"),
		`class="queue0" y="90.00" width="1" height="10.00"`, `class="rest" y="65.00" width="1" height="5.00"`)
	assert.Contains(t, between(t, page, "<details>", "</details>"), firstDay)
	assert.Contains(t, between(t, page, "<bdi>etl</bdi></th>", "</tr>"), "<td>3660.000</td><td>61.000</td><td>31</td>")
	assert.Contains(t, page, "without the plug-in", "v1/usage?format=csv&amp;by=day%2Cqueue&amp;from=2026-12-01&amp;to=2026-12-31")
	assert.NotContains(t, page, "<b>ml")

	assert.Contains(t, getOK(t, p, "/usage?month=last&by=user&show=jobs"), "2026-12-31: 6 jobs; ann: 6")
	assert.Equal(t, "the bars of all time", strings.Count(getOK(t, p, "/usage?from=0001-01-01"), "<li title="), fsm.UsageDays)
	for _, wrong := range []string{"by=day", "show=gpus", "month=May", "from=2028-01-01"} {
		code, _ := get(t, p, "/usage?"+wrong)
		assert.Equal(t, "the status for "+wrong, code, http.StatusBadRequest)
	}
}

func TestTheUsagePageLeavesOutThePrivateQueuesOfOthers(t *testing.T) {
	b := newBackend(t)
	p := b.pages(b.aMonthOfWork())
	b.allow("ann")
	assert.Contains(t, getOK(t, visitedBy(member, p), "/usage?month=last"), "finance")
	page := getOK(t, visitedBy(outsider, p), "/usage?month=last")
	assert.Contains(t, page, "2026-12-01: 180 core-hours", "unless you are a member")
	assert.NotContains(t, page, "finance")
}
