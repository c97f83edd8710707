package raftstore

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestTheManualListsEveryReasonToGiveWay(t *testing.T) {
	want := "| evidence | the leader | pause before it does so again |\n|---|---|---|\n"
	for _, r := range reasons {
		want += fmt.Sprintf("| %s | %s | %s |\n", r.evidence, r.action, r.pause)
	}
	manual := string(assert.Must(os.ReadFile("../docs/promises.md")))
	if !strings.Contains(manual, "\n\n"+want+"\n") {
		t.Errorf("docs/promises.md must have this table:\n\n%s", want)
	}
}

// A reason that is declared beside the table could be used without appearing in the manual.
func TestEveryReasonIsInTheTable(t *testing.T) {
	source := string(assert.Must(os.ReadFile("reasons.go")))
	assert.Equal(t, "the number of reasons in the table", len(reasons), strings.Count(source, "evidence: "))
}
