package jobs

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
)

func TestTheListFitsIntoATerminal(t *testing.T) {
	name := filepath.Join(t.TempDir(), "list")
	out, err := os.Create(name)
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	driver := api.Summary{ID: "driver-20261217101500-0001", State: "LAUNCHING", AgentHost: "agent-17.example.com", Name: "nightly-report-17"}
	if err := printDrivers(out, []api.Summary{driver}, false); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		if len(line) > 80 {
			t.Errorf("got %d columns, want at most 80: %s", len(line), line)
		}
	}
}

func TestGroupsSayHowManyWereResubmitted(t *testing.T) {
	for again, want := range map[string][2]string{"": {"CAUSE", "down"}, "c": {"CAUSE  RESUBMITTED", "down   1"}} {
		var out strings.Builder
		drivers := []api.Summary{{ID: "a", Cause: "down"}, {ID: "b", Cause: "down", ResubmittedAs: again}}
		if err := printGroups(&out, query.GroupByCause(drivers, causeOf), false); err != nil {
			t.Fatal(err)
		}
		if got := out.String(); !strings.Contains(got, want[0]+"\n") || !strings.HasSuffix(got, want[1]+"\n") {
			t.Errorf("want lines that end in %q:\n%s", want, got)
		}
	}
}

func TestUntrustedTextCannotForgeRows(t *testing.T) {
	for text, want := range map[string]string{
		"":                            "",
		`näm "日本" \ x`:                `näm "日本" \ x`,
		"a\nFAKE  RUNNING\tx\x1b[31m": `a\nFAKE  RUNNING\tx\x1b[31m`,
		"\u202eright to left\xff":     `\u202eright to left\xff`,
	} {
		if got := cli.Plain(text); got != want {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"drivers":[{"id":"driver-1","state":"RUNNING","name":"x\ndriver-2  RUNNING\u001b[2J"}]}`)
	}))
	defer s.Close()
	code, out := command(t, "list", "--server", s.URL)
	if code != cli.ExitOK || strings.Count(out, "\n") != 2 || strings.Contains(out, "\x1b") {
		t.Errorf("got exit code %d, want 0 and two lines without escape sequences:\n%q", code, out)
	}
}
