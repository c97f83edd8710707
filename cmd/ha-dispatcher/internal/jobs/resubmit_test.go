package jobs

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli/clitest"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

func TestASuccessfulResubmissionRunsAgainUnlessTheCommandIsARepetition(t *testing.T) {
	const first, second = "driver-20261216093000-0001", "driver-20261217093000-0002"
	now := time.Now()
	for what, c := range map[string]struct {
		original, name, flags string // the names of both drivers; without one, the original is gone
		runs                  bool
	}{
		"its original is not selected":       {"other", "job", "", true},
		"its original is selected":           {"job", "job", "", false},
		"--failed":                           {"other", "job", "--failed --state FINISHED", false},
		"its original was dropped":           {"", "job", "", false},
		"dropped, and within the period":     {"", "job", "--since 25h", false},
		"dropped, but older than the period": {"", "job", "--since 23h", true},
		"its original has expired":           {"", "job that expires", "", true},
	} {
		drivers := []api.Summary{{ID: second, Name: c.name, State: "FINISHED", SubmittedAt: now, FinishedAt: &now, ResubmissionOf: first}}
		if c.original != "" {
			drivers = append(drivers, api.Summary{ID: first, Name: c.original, State: "FINISHED", FinishedAt: &now, ResubmittedAs: second})
		}
		code, out := command(t, strings.Fields("resubmit --yes --search job --server "+clitest.StartFakeNode(t, drivers...)+" "+c.flags)...)
		if code != cli.ExitOK || strings.Contains(out, "again-"+second) != c.runs || strings.Contains(out, "again-"+first) {
			t.Errorf("%s: exit code %d, want a run: %t\n%s", what, code, c.runs, out)
		}
	}
}

// The job failed as a, succeeded as b and c, and failed as d. The records of c and of x's resubmission are gone.
func TestAgainRunsAJobOnceIfSomeOfItsRunsAreNotSelected(t *testing.T) {
	const failed = `"state": "FAILED", "finishedAt": "2026-01-01T00:00:00Z"`
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/drivers", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"drivers": [{"id": "d", "resubmissionOf": "c", %[1]s}, {"id": "a", "resubmittedAs": "b", %[1]s},
			{"id": "x", "resubmittedAs": "y", %[1]s}]}`, failed)
	})
	mux.HandleFunc("GET /v1/drivers/b", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"id": "b", "resubmittedAs": "c"}`)
	})
	mux.HandleFunc("POST /v1/drivers/{id}/resubmit", func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusCreated)
		fmt.Fprintf(w, `{"id": "new-%s"}`, r.PathValue("id"))
	})
	server := httptest.NewServer(mux)
	defer server.Close()
	code, out := command(t, "resubmit", "--failed", "--again", "--yes", "--server", server.URL)
	if code != 0 || strings.Contains(out, "new-a") || !strings.Contains(out, "new-d") || !strings.Contains(out, "new-x") {
		t.Errorf("got exit code %d, want 0 and new drivers for d and x alone:\n%s", code, out)
	}
}
