package library

import (
	"os"
	"strings"
	"testing"
)

// firstPage shows whole files, because its readers copy them.
const firstPage = "guide.md"

func TestTheManualShowsTheseExamples(t *testing.T) {
	for name, manual := range map[string]string{
		"stock/stock.go": firstPage, "stock/main.go": firstPage, "stock/stock_test.go": firstPage,
		"jobqueue/queue.go": "lifecycles.md", "jobqueue/queue_test.go": "testing.md",
		"embedded/main.go": "packages.md",
		"ledger/ledger.go": "commands.md", "ledger/main.go": "services.md", "ledger/api/api.go": "http-api.md",
		"batch/main.go": "frameworks.md",
	} {
		page, err := os.ReadFile("../../docs/library/" + manual)
		if err != nil {
			t.Fatal(err)
		}
		code, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		_, rest, _ := strings.Cut(string(page), "(../../examples/library/"+name+")")
		_, rest, _ = strings.Cut(rest, "```go\n")
		excerpt, _, _ := strings.Cut(rest, "```\n")
		if excerpt == "" || !strings.Contains(string(code), excerpt) {
			t.Errorf("after its link to %s, %s shows %q, want an excerpt of that file", name, manual, excerpt)
		}
		if manual == firstPage && excerpt != string(code) {
			t.Errorf("%s does not show all of %s", manual, name)
		}
	}
}
