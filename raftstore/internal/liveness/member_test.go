package liveness

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

func TestSkippedIndexesAreNotReportedAsMissingEntries(t *testing.T) {
	joiner := Member{Up: true, LastContact: time.Now().Add(time.Hour), behind: format.MinIndexGap + 5}
	_, health := joiner.Health(raftnode.Peer{}, true)
	var pace CatchUpTracker
	pace.Observe(0, joiner.behind)
	for _, problem := range []string{health, pace.Problem()} {
		if !strings.HasPrefix(problem, "it has yet to") || strings.Contains(problem, "entries") {
			t.Errorf("got the problem %q, want one without a number of entries", problem)
		}
	}
}

func TestTheTextOfAProblemShowsAFailingDiskOnlyIfThereIsNoCode(t *testing.T) {
	const text = "it cannot write its log: no space"
	cannotWrite := func(reply peerrpc.Reply) bool { return (&Member{LastPoll: reply}).CannotWrite() }
	assert.Equal(t, "the code with other words", cannotWrite(peerrpc.Reply{Disk: peerrpc.DiskFails, Detail: "no space"}), true)
	assert.Equal(t, "the text with another code", cannotWrite(peerrpc.Reply{Disk: peerrpc.DiskWorks, Detail: text}), false)
	assert.Equal(t, "the text from release 0.9.0", cannotWrite(peerrpc.Reply{Detail: text}), true)
	assert.Equal(t, "another text from release 0.9.0", cannotWrite(peerrpc.Reply{Detail: "it is slow"}), false)
}

func TestANodeThatStopsApplyingTheLogIsNoLongerCaughtUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var pace CatchUpTracker
		pace.Observe(10, 10)
		pace.Observe(10, 20)
		time.Sleep(SilenceTimeout / 2)
		pace.Observe(10, 20)
		assert.Equal(t, "caught up while it still has time", pace.CaughtUp(), true)
		time.Sleep(SilenceTimeout)
		pace.Observe(10, 20)
		assert.Equal(t, "caught up after it has missed its target", pace.CaughtUp(), false)
	})
}

func TestAMemberHasSomeTimeToReceiveASnapshot(t *testing.T) {
	soon := time.Now().Add(time.Hour)
	m := Member{Up: true, LastContact: soon, behind: format.MinIndexGap, behindSince: soon}
	healthy, _ := m.Health(raftnode.Peer{}, false)
	assert.Equal(t, "whether it is healthy", healthy, true)
}

func TestAnOutdatedReportOfEligibilityIsDropped(t *testing.T) {
	now := time.Now()
	member := &Member{peer: raftnode.Peer{ID: "n2"}, reconnected: make(chan struct{})}
	m := Monitor{members: map[string]*Member{"n2": member}}
	record := func(before Member, asked time.Time, reason string) string {
		m.recordEligibility(&before, asked, peerrpc.Reply{CannotLead: reason, Fitness: new(peerrpc.Fitness)})
		return member.IneligibleReason()
	}
	assert.Equal(t, "after a current report", record(*member, now, "no route"), "no route")
	assert.Equal(t, "after an overtaken report", record(*member, now.Add(-time.Second), ""), "no route")
	assert.Equal(t, "after a report on an earlier connection", record(Member{peer: member.peer}, now, ""), "no route")
	m.recordEligibility(member, now, peerrpc.Reply{})
	assert.Equal(t, "after a response without a report", member.IneligibleReason(), "no route")
	assert.Equal(t, "after the report of a removed member", record(Member{peer: raftnode.Peer{ID: "n3"}}, now, ""), "no route")
}
