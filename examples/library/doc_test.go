package library

import (
	"os"
	"strings"
	"testing"
)

func TestTheManualShowsTheseExamples(t *testing.T) {
	for name, manual := range map[string]string{
		"jobqueue/queue.go": "library.md", "jobqueue/queue_test.go": "library.md", "embedded/main.go": "library.md",
		"ledger/ledger.go": "library.md", "ledger/main.go": "services.md", "ledger/api/api.go": "http-api.md",
		"batch/main.go": "frameworks.md", "batch/main_test.go": "frameworks.md",
	} {
		page, err := os.ReadFile("../../docs/" + manual)
		if err != nil {
			t.Fatal(err)
		}
		code, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		_, rest, _ := strings.Cut(string(page), "(../examples/library/"+name+")")
		_, rest, _ = strings.Cut(rest, "```go\n")
		excerpt, _, _ := strings.Cut(rest, "```\n")
		if excerpt == "" || !strings.Contains(string(code), excerpt) {
			t.Errorf("after its link to %s, %s shows %q, want an excerpt of that file", name, manual, excerpt)
		}
	}
}
