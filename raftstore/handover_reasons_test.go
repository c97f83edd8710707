package raftstore

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestTheDesignListsEveryReasonToGiveWay(t *testing.T) {
	want := "| evidence | the leader | pause before it does so again |\n|---|---|---|\n"
	for _, r := range reasons {
		want += fmt.Sprintf("| %s | %s | %s |\n", r.evidence, r.action, r.pause)
	}
	design := string(assert.Must(os.ReadFile("DESIGN.md")))
	if !strings.Contains(design, "\n\n"+want+"\n") {
		t.Errorf("DESIGN.md must have this table:\n\n%s", want)
	}
}

// A reason that is declared beside the table could be used without appearing in DESIGN.md.
func TestEveryReasonIsInTheTable(t *testing.T) {
	source := string(assert.Must(os.ReadFile("handover_reasons.go")))
	assert.Equal(t, "the number of reasons in the table", len(reasons), strings.Count(source, "evidence: "))
}
