package fsm

import (
	"math"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func (n *node) quota(q *Quota) Code {
	n.t.Helper()
	return Code(n.do(NumberSetQuota, &fsmpb.SetQuota{Quota: q}).Code)
}

func TestQuotasAreSetAndDeleted(t *testing.T) {
	n := newNode(t)
	for _, step := range []struct {
		quota *Quota
		want  Code
	}{
		{&Quota{Queue: "etl", Running: 10, Cores: 40, ChangedBy: "root"}, CodeOK},
		{&Quota{Queue: "etl", Running: 10, Cores: 40, ChangedBy: "ann"}, CodeUnchanged},
		{&Quota{User: "etl", Running: 1}, CodeOK},
		{&Quota{User: "bob"}, CodeUnchanged},
		{&Quota{}, CodeMalformed},
		{&Quota{Queue: "q", User: "u", Running: 1}, CodeMalformed},
		{&Quota{Queue: "q", Cores: math.NaN()}, CodeMalformed},
		{&Quota{Queue: "q", Cores: -1}, CodeMalformed},
		{&Quota{Queue: strings.Repeat("q", maxText), Running: 1}, CodeMalformed},
		{nil, CodeMalformed},
	} {
		if got := n.quota(step.quota); got != step.want {
			t.Errorf("%v: %s, want %s", step.quota, got, step.want)
		}
	}
	n.s = restored(t, snapshot(t, n.s))
	v := n.s.View()
	q := v.Quota("etl", "")
	assert.Equal(t, "GetRunning()", q.GetRunning(), 10)
	assert.Equal(t, "Cores", q.Cores, 40)
	assert.Equal(t, "ChangedBy", q.ChangedBy, "root")
	assert.Equal(t, "ChangedMs", q.ChangedMs, n.now)
	assert.Equal(t, `Quota("", "etl").GetRunning()`, v.Quota("", "etl").GetRunning(), 1)
	assert.Equal(t, `Quota("other", "")`, v.Quota("other", ""), nil)
	code := n.quota(&Quota{Queue: "etl"})
	assert.Equal(t, "outcome", code, CodeOK)
	assert.Equal(t, `Quota("etl", "")`, n.s.View().Quota("etl", ""), nil)
}

func TestTheLongestQuotaIsRestored(t *testing.T) {
	n, longest := newNode(t), maxText
	for n.quota(&Quota{Queue: "q", Paused: true, Note: strings.Repeat("x", longest)}) != CodeOK {
		longest--
	}
	if q := restored(t, snapshot(t, n.s)).View().Quota("q", ""); len(q.GetNote()) != longest {
		t.Errorf("the note has %d bytes, want %d", len(q.GetNote()), longest)
	}
}
