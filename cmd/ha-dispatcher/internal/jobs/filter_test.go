package jobs

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli/clitest"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// During an upgrade, some nodes refuse the newer filters. What they list is the same.
func TestFiltersAlsoWorkAgainstAnOlderNode(t *testing.T) {
	labels := map[string]string{"d-1": "team:etl,env:prod", "d-2": "team:etl", "d-3": ""}
	drivers := []api.Summary{
		{ID: "d-1", User: "ann", State: "FAILED", Reason: "gave up on host 1"}, {ID: "d-2", User: "joann", State: "FAILED", Reason: "gave up on host 2"},
		{ID: "d-3", User: "ann", State: "FAILED", Reason: "no disk"},
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/drivers", func(w http.ResponseWriter, r *http.Request) {
		for name := range r.URL.Query() {
			if !slices.Contains([]string{"state", "queue", "name", "q", "since", "until", "limit", "cursor", "consistency"}, name) {
				w.WriteHeader(http.StatusBadRequest)
				_ = json.NewEncoder(w).Encode(map[string]string{"message": "unknown parameter '" + name + "'"})
				return
			}
		}
		at := 0
		if c := r.URL.Query().Get("cursor"); c != "" {
			at = int(c[0] - '0')
		}
		list := api.DriverList{Drivers: []api.Summary{}}
		if strings.Contains(drivers[at].User, r.URL.Query().Get("q")) {
			list.Drivers = append(list.Drivers, drivers[at])
		}
		if at+1 < len(drivers) {
			list.NextCursor = string(rune('1' + at))
		}
		_ = json.NewEncoder(w).Encode(list)
	})
	mux.HandleFunc("GET /v1/drivers/{id}", func(w http.ResponseWriter, r *http.Request) {
		_ = json.NewEncoder(w).Encode(api.Driver{Properties: map[string]string{"spark.mesos.driver.labels": labels[r.PathValue("id")]}})
	})
	s := httptest.NewServer(mux)
	defer s.Close()
	for flags, want := range map[string]string{
		"":                               "d-1 d-2 d-3",
		"--user ann":                     "d-1 d-3",
		"--user ann --limit 1":           "d-1",
		"--label team":                   "d-1 d-2",
		"--label team:etl --label env":   "d-1",
		"--user joann --label team:etl":  "d-2",
		"--user ann --label team:report": "",
	} {
		args := append([]string{"list", "--server", s.URL, "-q"}, strings.Fields(flags)...)
		if code, out := command(t, args...); code != cli.ExitOK || strings.Join(strings.Fields(out), " ") != want {
			t.Errorf("%s: got exit code %d, want 0 and %s:\n%s", flags, code, want, out)
		}
	}
	for line, want := range map[string]string{
		"--group":         "2        d-1     01-01 00:00  gave up on host …",
		"--cause oops":    "use --server to select an upgraded one",
		"--group --quiet": "--group prints causes",
	} {
		if _, out := command(t, append([]string{"list", "--server", s.URL}, strings.Fields(line)...)...); !strings.Contains(out, want) {
			t.Errorf("%s: no %q in\n%s", line, want, out)
		}
	}
}

// Commands that change drivers take several, and ask before they change those that flags select.
func TestChangingDriversSelectedByFlagsNeedsConfirmation(t *testing.T) {
	ended := time.Now()
	url := clitest.StartFakeNode(t, api.Summary{ID: "driver-3", Name: "etl", State: "RUNNING"},
		api.Summary{ID: "driver-2", Name: "etl", State: "FAILED", FinishedAt: &ended},
		api.Summary{ID: "driver-1", Name: "etl", State: "FAILED", FinishedAt: &ended})
	defer func(old *os.File) { os.Stdin = old }(os.Stdin)
	for line, want := range map[string]struct {
		code      int
		said, not string
	}{
		"resubmit driver-1 driver-2":                  {cli.ExitOK, "again-driver-1", "[y/N]"},
		"resubmit driver-1 nobody driver-2":           {cli.ExitFailed, "again-driver-2", ""},
		"resubmit --failed":                           {cli.ExitFailed, "not confirmed; nothing was done", "again"},
		"resubmit --failed --yes --idempotency-key k": {cli.ExitOK, "again-driver-1k\nagain-driver-2k", "driver-3"},
		"resubmit --yes":                              {cli.ExitUsage, "or select them by --state", ""},
		"resubmit --search driver-3 -y":               {cli.ExitFailed, "no driver to resubmit among the 1 that these flags select", ""},
		"kill --search etl --yes":                     {cli.ExitOK, "driver-3: Killing driver", "driver-2"},
		"kill --search etl":                           {cli.ExitFailed, "not confirmed", "Killing"},
		"kill driver-1 --failed":                      {cli.ExitUsage, "--failed", ""},
		"resubmit driver-1 driver-2 -f":               {cli.ExitUsage, "--follow", ""},
		"resubmit driver-1 --user ann":                {cli.ExitUsage, "name the drivers to resubmit, or select them", ""},
		"resubmit --failed --idempotency-key k -y":    {cli.ExitOK, "again-driver-1k", ""},
	} {
		none, err := os.Open(os.DevNull)
		assert.NoError(t, err)
		os.Stdin = none
		words := strings.Fields(line)
		code, out := command(t, append([]string{words[0], "--server", url}, words[1:]...)...)
		none.Close()
		if code != want.code || !strings.Contains(out, want.said) || want.not != "" && strings.Contains(out, want.not) {
			t.Errorf("%s: exit code %d\n%s\nwant %d, %q and no %q", line, code, out, want.code, want.said, want.not)
		}
	}
}
