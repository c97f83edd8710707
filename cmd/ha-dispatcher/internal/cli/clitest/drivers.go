package clitest

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// propertiesByName has the properties that FewDrivers gives to drivers with these names.
var propertiesByName = map[string]map[string]string{"job that expires": {sparkconf.KeepFor.Name: "1h"}}

// FewDrivers starts a server that serves these drivers as a node does, and returns its URL.
func FewDrivers(t *testing.T, drivers ...api.Summary) string {
	t.Helper()
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/drivers", func(w http.ResponseWriter, r *http.Request) {
		list := api.DriverList{Drivers: []api.Summary{}}
		for _, d := range drivers {
			if cause := r.URL.Query().Get("cause"); cause != "" && query.NormalizeCause(cause) != d.Cause {
				continue
			}
			if q := r.URL.Query().Get("q"); strings.Contains(d.ID, q) || strings.Contains(d.Name, q) {
				list.Drivers = append(list.Drivers, d)
			}
		}
		_ = json.NewEncoder(w).Encode(list)
	})
	mux.HandleFunc("GET /v1/drivers/{id}", func(w http.ResponseWriter, r *http.Request) {
		for _, d := range drivers {
			if d.ID == r.PathValue("id") {
				_ = json.NewEncoder(w).Encode(api.Driver{Summary: d, Properties: propertiesByName[d.Name]})
				return
			}
		}
		w.WriteHeader(http.StatusNotFound)
		_ = json.NewEncoder(w).Encode(map[string]string{"message": "no such driver"})
	})
	mux.HandleFunc("POST /v1/submissions/kill/{id}", func(w http.ResponseWriter, r *http.Request) {
		_ = json.NewEncoder(w).Encode(api.SubmissionResponse{SubmissionID: r.PathValue("id"), Success: true, Message: "Killing driver"})
	})
	mux.HandleFunc("POST /v1/drivers/{id}/resubmit", func(w http.ResponseWriter, r *http.Request) {
		_ = json.NewEncoder(w).Encode(api.Resubmission{ID: "again-" + r.PathValue("id") + r.Header.Get("Idempotency-Key")[:1]})
	})
	mux.HandleFunc("GET /v1/drivers/{id}/logs", func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.PathValue("id"), "driver-") {
			http.NotFound(w, r)
			return
		}
		w.Header().Set(api.HeaderOffset, "0")
		_, _ = io.WriteString(w, "output of "+r.PathValue("id"))
	})
	s := httptest.NewServer(mux)
	t.Cleanup(s.Close)
	return s.URL
}
