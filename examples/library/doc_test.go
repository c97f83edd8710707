package library

import (
	"os"
	"strings"
	"testing"
)

func TestTheManualShowsTheseExamples(t *testing.T) {
	page, err := os.ReadFile("../../docs/library.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"jobqueue/queue.go", "jobqueue/queue_test.go", "failover/failover_test.go", "embedded/main.go"} {
		code, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		_, rest, _ := strings.Cut(string(page), "(../examples/library/"+name+")")
		_, rest, _ = strings.Cut(rest, "```go\n")
		excerpt, _, _ := strings.Cut(rest, "```\n")
		if excerpt == "" || !strings.Contains(string(code), excerpt) {
			t.Errorf("after its link to %s, docs/library.md shows %q, want an excerpt of that file", name, excerpt)
		}
	}
}
