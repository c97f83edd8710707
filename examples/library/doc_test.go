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
		"jobqueue/queue.go": "lifecycles.md", "jobqueue/main.go": "services.md",
		"jobqueue/queue_test.go": "testing.md",
		"embedded/main.go":       "packages.md",
		"ledger/ledger.go":       "commands.md", "ledger/api/api.go": "http-api.md",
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

func TestTheREADMEShowsTheGuidesProgram(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	program, excerpts := read("stock/stock.go")+read("stock/main.go"), strings.Split(read("../../README.md"), "```go\n")[1:]
	if len(excerpts) == 0 {
		t.Error("the README has no program")
	}
	for _, excerpt := range excerpts {
		excerpt, _, _ = strings.Cut(excerpt, "```")
		for line := range strings.Lines(excerpt) {
			if !strings.Contains(program, line) {
				t.Errorf("the README shows a line that is not in the folder stock: %s", line)
			}
		}
	}
}
