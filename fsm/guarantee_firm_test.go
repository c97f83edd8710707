package fsm

import (
	"bytes"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// checkFirm checks that only guarantees are firm, and only once all members know the option.
func checkFirm(t fataler, v *View) {
	for q := range v.Quotas {
		if q.Firm && (!hasGuarantee(q) || v.scalars.set < commandset.FirmSince) {
			t.Fatalf("the quota {%v} is firm at command set %d", q, v.scalars.set)
		}
	}
}

func TestAGuaranteeStaysFirmUntilItIsToldOtherwiseOrRemoved(t *testing.T) {
	n := subscribed(t)
	for i, step := range []struct {
		change  *fsmpb.SetQuota
		code    Code
		firm    bool
		journal string
	}{
		{&fsmpb.SetQuota{Quota: &Quota{Firm: true}}, CodeConflict, false, ""},
		{&fsmpb.SetQuota{Quota: &Quota{}, ClearFirm: true}, CodeUnchanged, false, ""},
		{&fsmpb.SetQuota{Quota: &Quota{GuaranteedCores: 4, GuaranteedMemMib: 512}}, CodeOK, false, ""},
		{&fsmpb.SetQuota{Quota: &Quota{Firm: true}}, CodeOK, true, "firm"},
		{&fsmpb.SetQuota{Quota: &Quota{Firm: true}, ClearFirm: true}, CodeUnchanged, true, ""},
		{&fsmpb.SetQuota{Quota: &Quota{Running: 1}}, CodeOK, true, "running 1"}, // as from a program that doesn't know the option
		{&fsmpb.SetQuota{Quota: &Quota{Running: 1}, ClearFirm: true}, CodeOK, false, "no longer firm"},
		{&fsmpb.SetQuota{Quota: &Quota{Firm: true}, ClearGuaranteedCores: true}, CodeOK, true, ""},
		{&fsmpb.SetQuota{Quota: &Quota{Firm: true}, ClearGuaranteedMemMib: true}, CodeConflict, true, ""},
		{&fsmpb.SetQuota{Quota: &Quota{Running: 1}, ClearGuaranteedMemMib: true}, CodeOK, false, "(was 512 MiB), no longer firm"},
		{&fsmpb.SetQuota{Quota: &Quota{GuaranteedCores: 4}}, CodeOK, false, ""},
	} {
		step.change.Quota.Queue = "etl"
		r := n.do(fsmpb.NumberSetQuota, step.change)
		v := restored(t, snapshot(t, n.s)).View()
		if firm := v.Quota("etl", "").GetFirm(); Code(r.Code) != step.code || firm != step.firm {
			t.Fatalf("step %d: %v, firm %t; want %s, firm %t", i, r, firm, step.code, step.firm)
		}
		if step.code == CodeConflict && !strings.Contains(r.Message, "--guaranteed-cores") {
			t.Errorf("step %d: %q, want it to say how to set a guarantee", i, r.Message)
		}
		if journal := v.scalars.journal; step.journal != "" && !strings.HasSuffix(journal[len(journal)-1].Change, step.journal) {
			t.Errorf("step %d: the journal has %v, want it to end with %q", i, journal[len(journal)-1], step.journal)
		}
	}
	assert.Equal(t, "for a user", n.quota(&Quota{User: "ann", Running: 1, Firm: true}), CodeMalformed)
}

func TestEarlierEntriesIgnoreFirm(t *testing.T) {
	apply := func(firm bool) []byte {
		n := newNode(t)
		n.set = commandset.FirmSince - 1
		for _, q := range []*Quota{{Queue: "etl", GuaranteedCores: 1}, {Queue: "adhoc", Running: 1}, {User: "ann", Running: 1}} {
			q.Firm = firm
			n.ok(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: q, ClearFirm: firm})
		}
		return snapshot(t, n.s)
	}
	if !bytes.Equal(apply(true), apply(false)) {
		t.Error("the option has changed the state")
	}
}

func TestTheLongestFirmQuotaIsRestored(t *testing.T) {
	n, longest := newNode(t), maxText
	for n.quota(&Quota{Queue: "q", GuaranteedCores: 1, Firm: true, Paused: true, Note: strings.Repeat("x", longest)}) != CodeOK {
		longest--
	}
	assert.Equal(t, "Firm", restored(t, snapshot(t, n.s)).View().Quota("q", "").GetFirm(), true)
}

func TestAFirmGuaranteeComesBeforeAnOrdinaryOne(t *testing.T) {
	for name, c := range map[string]struct{ firm, victimFirm, last, taken bool }{
		"from an ordinary guarantee":  {firm: true, taken: true},
		"not from another firm one":   {firm: true, victimFirm: true},
		"not the last executor":       {firm: true, last: true},
		"not for an ordinary one":     {},
		"not from firm, for ordinary": {victimFirm: true},
	} {
		n, enforce := borrowing(t)
		n.quota(&Quota{Queue: "etl", Firm: c.firm})
		n.quota(&Quota{Queue: "adhoc", GuaranteedCores: 6, Firm: c.victimFirm})
		if c.last {
			n.execStatus("notebook", "0", fsmpb.TaskFinished)
		}
		n.ok(fsmpb.NumberEnforceGuarantees, enforce)
		assert.Equal(t, name, n.wantExecutor("notebook", "2", ExecutorRunning).PreemptedBy == "etl", c.taken)
	}
}

func TestAFirmQueueLosesWhatItBorrows(t *testing.T) {
	n, enforce := borrowing(t)
	n.quota(&Quota{Queue: "adhoc", GuaranteedCores: 2, Firm: true})
	n.ok(fsmpb.NumberEnforceGuarantees, enforce)
	assert.Equal(t, "PreemptedBy", n.wantExecutor("notebook", "2", ExecutorRunning).PreemptedBy, "etl")
}
