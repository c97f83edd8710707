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
		if !strings.Contains(string(page), "```go\n"+string(code)+"```\n") {
			t.Errorf("docs/library.md does not show %s as it is", name)
		}
	}
}
