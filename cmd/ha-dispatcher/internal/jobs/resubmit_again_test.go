package jobs

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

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
