package fsm

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func (n *node) recordEvent(what, about string) {
	n.t.Helper()
	n.ok(fsmpb.NumberRecordEvent, &fsmpb.RecordEvent{Event: &ClusterEvent{What: what, Node: about}})
}

// journal returns what happened, latest first: what, about whom, by whom, and how often.
func (n *node) journal() string {
	var all []string
	n.s.View().Journal(func(e *ClusterEvent) bool {
		all = append(all, strings.Join(strings.Fields(fmt.Sprint(e.What, " ", e.Node, e.Subject, " ", e.User, " ", e.Count)), " "))
		return true
	})
	return strings.Join(all, "; ")
}

func TestCommandsAreRecordedInTheJournal(t *testing.T) {
	n := newNode(t)
	for _, c := range []struct {
		do   func()
		want string // the latest entry; empty: no new one
	}{
		{func() { n.framework(FrameworkSubscribe, "fw") }, ""}, // Mesos has not heard of it yet
		{func() { n.framework(FrameworkDisconnect, "fw") }, ""},
		{func() {
			n.ok(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: FrameworkSubscribe, FrameworkId: "fw", Master: "m:5050"})
		}, "Mesos connected 1"},
		{func() { n.submit(nil) }, ""},
		{func() { n.launch("driver-0001") }, ""},
		{func() { n.ok(fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: "driver-0001", User: "ann"}) }, "driver killed driver-0001 ann 1"},
		{func() { n.ok(fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: "driver-0001", User: "bob"}) }, ""}, // it was being killed already
		{func() { n.do(fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: "driver-9999", User: "bob"}) }, ""},
		{func() { n.framework(FrameworkDisconnect, "fw") }, "Mesos disconnected 1"},
		{func() { n.framework(FrameworkRemove, "fw") }, "framework removed 1"},
		{func() { n.token("ci", RoleRead, 0) }, "token created ci root 1"},
		{func() { n.ok(fsmpb.NumberRevokeToken, &fsmpb.RevokeToken{Name: "ci", User: "eve"}) }, "token revoked ci eve 1"},
		{func() { n.recordEvent(fsmpb.JournalLeaderElected, "n2") }, "leader elected n2 1"},
		{func() { n.do(fsmpb.NumberRecordEvent, &fsmpb.RecordEvent{}) }, ""},
	} {
		before := n.journal()
		c.do()
		if c.want != "" {
			c.want = strings.TrimSuffix(c.want+"; "+before, "; ")
		} else {
			c.want = before
		}
		if got := n.journal(); got != c.want {
			t.Errorf("got %s, want %s", got, c.want)
		}
	}
}

// Neither a bulk operation nor a flapping node displaces the rest.
func TestSimilarEventsShareAJournalEntry(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.MaxDrivers = 1000 })
	first := n.now
	for range 300 {
		n.now += 1000
		n.ok(fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: n.submit(nil), User: "ann"})
		n.recordEvent(fsmpb.JournalNodeUnhealthy, "n3")
		n.recordEvent(fsmpb.JournalNodeHealthy, "n3")
	}
	const all = "node healthy again n3 300; node unhealthy n3 300; driver killed driver-0300 ann 300; Mesos connected 1"
	got := n.journal()
	assert.Equal(t, "journal", got, all)
	n.s.View().Journal(func(e *ClusterEvent) bool {
		assert.Equal(t, "FirstMs", e.FirstMs, first+1000)
		assert.Equal(t, "LastMs", e.LastMs, n.now)
		return false
	})
	n.now += mergeWindowMs
	n.recordEvent(fsmpb.JournalNodeHealthy, "n3")
	if got := n.journal(); got != "node healthy again n3 1; "+all {
		t.Errorf("much later: %s, want %v", got, "node healthy again n3 1; "+all)
	}
	for i := range maxJournal {
		n.recordEvent(fsmpb.JournalNodeStarted, fmt.Sprint("m", i))
	}
	if got := n.journal(); strings.Count(got, ";") != maxJournal-1 || strings.Contains(got, "n3") {
		t.Errorf("journal %q, want the latest %d events, without n3", got, maxJournal)
	}
}

// While a member runs an earlier release, nobody keeps a journal that it would lack.
func TestEarlierCommandSetsHaveNoJournal(t *testing.T) {
	n := subscribed(t)
	id := n.submit(nil)
	entry, err := Encode(fsmpb.NumberKillDriver, n.stamp(), &fsmpb.KillDriver{DriverId: id})
	if err != nil {
		t.Fatal(err)
	}
	before := n.journal()
	wantCode(t, n.raw(StampClock(entry, n.logMs(), commandset.SetSince-1)).Code, CodeKilledQueued)
	got := n.journal()
	assert.Equal(t, "journal", got, before)
}

func TestAFullJournalDropsItsOldestEventBesideAnOldMember(t *testing.T) {
	n := newNode(t)
	n.set = commandset.JournalChangesSince - 1
	n.recordEvent(fsmpb.JournalLeaderElected, "n1")
	for range maxJournal {
		n.now += mergeWindowMs
		n.recordEvent(fsmpb.JournalNodeAdded, "n2")
	}
	assert.Equal(t, "the oldest event", n.s.scalars.journal[0].What, fsmpb.JournalNodeAdded)
}

func TestEachChangeOfAQuotaHasAJournalEntryWithItsValues(t *testing.T) {
	n := newNode(t)
	for i, c := range []struct {
		quota *Quota
		want  string
	}{
		{&Quota{Queue: "a", Running: 2}, "queue a: running 2"},
		{&Quota{Queue: "a", Running: 3}, "queue a: running 3 (was 2)"},
		{&Quota{Queue: "a", Paused: true}, "queue a: running none (was 3), paused"},
		{&Quota{Queue: "a"}, "queue a: resumed"},
		{&Quota{Queue: "a", Running: 2}, "queue a: running 2"},
		{&Quota{User: "bob", TotalCores: 0.5, TotalMemMib: 65536}, "user bob: total cores 0.5, total memory 64 GiB"},
		{&Quota{Queue: "b", GuaranteedMemMib: 100, AllowedUsers: []string{"x", "y"}}, "queue b: guaranteed memory 100 MiB, restricted to x y"},
		{&Quota{Queue: "b", AllowedUsers: []string{"y", "z"}}, "queue b: now allows z, no longer allows x"},
		{&Quota{Queue: "b", GuaranteedCores: 2, Firm: true}, "queue b: guaranteed cores 2, firm"},
	} {
		n.ok(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: c.quota})
		journal := n.s.View().scalars.journal
		if e := journal[len(journal)-1]; len(journal) != i+1 || e.Subject+": "+e.Change != c.want {
			t.Errorf("entry %d is %v, want %q as entry %d", len(journal), e, c.want, i+1)
		}
	}
}

func TestChangesInOlderLogEntriesMergeAndHaveNoValues(t *testing.T) {
	n := newNode(t)
	n.set = commandset.JournalChangesSince - 1
	for _, queue := range []string{"a", "b"} {
		n.ok(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &Quota{Queue: queue, Running: 1}})
	}
	if got := n.s.View().scalars.journal; len(got) != 1 || got[0].Count != 2 || got[0].Change != "" {
		t.Errorf("got %v, want one entry for both, without values", got)
	}
}

func TestAScriptDisplacesOnlyItsOwnJournalEntries(t *testing.T) {
	n := newNode(t)
	n.recordEvent(fsmpb.JournalLeaderElected, "n1")
	n.token("ci", RoleRead, 0)
	n.token("cd", RoleRead, 0)
	n.ok(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &Quota{User: "bob", Running: 1, ChangedBy: "ann"}})
	for i := range 600 {
		n.ok(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &Quota{User: fmt.Sprint(i), Running: 1, ChangedBy: "root"}})
	}
	journal := n.s.View().scalars.journal
	assert.Equal(t, "entries", len(journal), maxJournal)
	for i, want := range map[int]string{0: "n1", 1: "ci", 2: "cd", 3: "user bob", 4: "user 348", maxJournal - 1: "user 599"} {
		assert.Equal(t, fmt.Sprint("entry ", i), journal[i].Node+journal[i].Subject, want)
	}
}
