package fsm

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func leaveOut(framework string, ids ...string) *fsmpb.ImportDrivers {
	c := &fsmpb.ImportLeftOut{FrameworkId: framework, Last: true}
	for _, id := range ids {
		c.Entries = append(c.Entries, &fsmpb.ImportEntry{Id: id, Digest: "left"})
	}
	return &fsmpb.ImportDrivers{LeftOut: c}
}

func importRecordOf(s *State) (text string) {
	entries, whole := s.View().ImportRecord()
	for _, e := range entries {
		text += e.Id + ":" + e.State + e.Digest + " "
	}
	return fmt.Sprint(text, whole)
}

func TestTheRecordOfAnImportOutlastsItsDriversAndASnapshot(t *testing.T) {
	n := newNode(t)
	n.policy(func(p *Policy) { p.RetainedDrivers = 1 })
	n.ok(NumberImportDrivers, leaveOut("fw", "b"))
	for _, id := range []string{"a", "b"} {
		n.ok(NumberImportDriver, importOf(id, DriverQueued, 0))
		assert.Equal(t, "RetainsAllDrivers", n.s.View().RetainsAllDrivers(), true)
		n.ok(NumberKillDriver, &fsmpb.KillDriver{DriverId: id})
	}
	assert.Equal(t, "RetainsAllDrivers", n.s.View().RetainsAllDrivers(), false)
	wantCode(t, n.do(NumberImportDriver, importOf("a", DriverRunning, 0)).Code, CodeUnchanged)
	wantCode(t, n.do(NumberImportDrivers, leaveOut("other", "x")).Code, CodeFrameworkID)
	wantCode(t, n.do(NumberImportDrivers, leaveOut("fw", "x", strings.Repeat("x", maxDriverID+1))).Code, CodeMalformed)
	n.ok(NumberImportDrivers, leaveOut("fw", "a", "c"))
	n.framework(FrameworkSubscribe, "fw")
	n.ok(NumberImportDrivers, leaveOut("fw", "late"))

	var snapshot bytes.Buffer
	if _, err := n.s.View().WriteTo(&snapshot); err != nil {
		t.Fatal(err)
	}
	restored := New()
	if err := restored.Restore(&snapshot); err != nil {
		t.Fatal(err)
	}
	assert.Equal(t, "record", importRecordOf(restored), "a:QUEUED b:QUEUED c:left true")
}

func TestAnImportIsOnlyRecordedFromCommandSet8(t *testing.T) {
	n := newNode(t)
	for i, want := range []string{"false", "a:QUEUED b:left true"} {
		n.set = uint32(7 + i)
		n.do(NumberImportDriver, importOf("a", DriverQueued, 0))
		n.ok(NumberImportDrivers, leaveOut("fw", "b"))
		assert.Equal(t, "record", importRecordOf(n.s), want)
	}
}

func TestTheRecordOfAnImportIsBounded(t *testing.T) {
	ids := make([]string, maxImportEntries+1)
	for i := range ids {
		ids[i] = fmt.Sprint(i)
	}
	n := newNode(t)
	n.ok(NumberImportDrivers, leaveOut("fw", ids...))
	if entries, whole := n.s.View().ImportRecord(); len(entries) != maxImportEntries || whole {
		t.Errorf("%d entries, whole = %t; want %d and false", len(entries), whole, maxImportEntries)
	}
}
