package operator

import (
	"cmp"
	"net/http"
	"runtime/pprof"
	"strconv"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// maxProfileSeconds limits the duration of a CPU profile.
const maxProfileSeconds = 600

// serveProfile serves GET /cluster/profiles/{name}. It does without net/http/pprof, whose mere import would publish the profiles of
// every program that serves http.DefaultServeMux.
func serveProfile(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	seconds, err := strconv.Atoi(cmp.Or(r.URL.Query().Get("seconds"), "30"))
	switch profile := pprof.Lookup(name); {
	case profile != nil:
		_ = profile.WriteTo(w, 0) // the client may have gone
	case name != "cpu":
		writeJSON(w, http.StatusNotFound, errorBody{"there is no such profile; try cpu, heap or goroutine", notExecuted})
	case err != nil || seconds < 1 || seconds > maxProfileSeconds:
		writeJSON(w, http.StatusBadRequest, errorBody{"seconds must be from 1 to " + strconv.Itoa(maxProfileSeconds), notExecuted})
	case pprof.StartCPUProfile(w) != nil:
		writeJSON(w, http.StatusConflict, errorBody{"another CPU profile is being recorded; try again later", notExecuted})
	default:
		retry.Sleep(r.Context(), time.Duration(seconds)*time.Second)
		pprof.StopCPUProfile()
	}
}
