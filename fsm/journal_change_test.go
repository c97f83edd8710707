package fsm

import (
	"fmt"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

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
		n.ok(NumberSetQuota, &fsmpb.SetQuota{Quota: c.quota})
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
		n.ok(NumberSetQuota, &fsmpb.SetQuota{Quota: &Quota{Queue: queue, Running: 1}})
	}
	if got := n.s.View().scalars.journal; len(got) != 1 || got[0].Count != 2 || got[0].Change != "" {
		t.Errorf("got %v, want one entry for both, without values", got)
	}
}

func TestAScriptDisplacesOnlyItsOwnJournalEntries(t *testing.T) {
	n := newNode(t)
	n.recordEvent(JournalLeaderElected, "n1")
	n.token("ci", RoleRead, 0)
	n.token("cd", RoleRead, 0)
	n.ok(NumberSetQuota, &fsmpb.SetQuota{Quota: &Quota{User: "bob", Running: 1, ChangedBy: "ann"}})
	for i := range 600 {
		n.ok(NumberSetQuota, &fsmpb.SetQuota{Quota: &Quota{User: fmt.Sprint(i), Running: 1, ChangedBy: "root"}})
	}
	journal := n.s.View().scalars.journal
	assert.Equal(t, "entries", len(journal), maxJournal)
	for i, want := range map[int]string{0: "n1", 1: "ci", 2: "cd", 3: "user bob", 4: "user 348", maxJournal - 1: "user 599"} {
		assert.Equal(t, fmt.Sprint("entry ", i), journal[i].Node+journal[i].Subject, want)
	}
}
