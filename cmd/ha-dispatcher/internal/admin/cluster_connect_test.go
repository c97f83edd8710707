package admin

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestASilentServerIsUsedOnlyIfNoOtherCanServe(t *testing.T) {
	// The responses of a server, of which the last one repeats: it knows a Leader, it knows None, it is Down, or it Refuses.
	for scripts, want := range map[string]string{
		"D":      "[0] 0",
		"D L":    "[1] 0",
		"D N":    "[1 0] 0",
		"DL D":   "[0] 0",
		"D D":    "[] 3",
		"DLD D":  "[] 3",
		"R R":    "[] 1",
		"N N DL": "[0 1 2] 0",
	} {
		cfg := client.Config{RetryFor: -1}
		for script := range strings.FieldsSeq(scripts) {
			var requests atomic.Int32
			s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				switch script[min(int(requests.Add(1)), len(script))-1] {
				case 'L':
					fmt.Fprint(w, `{"id":"A","leader":"n1"}`)
				case 'N':
					fmt.Fprint(w, `{"id":"A"}`)
				case 'R':
					w.WriteHeader(http.StatusForbidden)
				default:
					w.WriteHeader(http.StatusServiceUnavailable)
				}
			}))
			t.Cleanup(s.Close)
			cfg.Servers = append(cfg.Servers, s.URL)
		}
		servers, err := chooseServers(t.Context(), cfg)
		var order []int
		for _, s := range servers {
			order = append(order, slices.Index(cfg.Servers, s))
		}
		assert.Equal(t, "the order and the exit code for "+scripts, fmt.Sprint(order, cli.ExitCode(cli.Explain(err))), want)
	}
}
