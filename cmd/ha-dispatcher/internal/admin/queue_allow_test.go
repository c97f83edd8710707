package admin

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli/clitest"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestOnlyARemovalThatFailsJobsAsksFirst(t *testing.T) {
	var changed atomic.Bool
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var c api.QuotaChange
		assert.NoError(t, json.NewDecoder(r.Body).Decode(&c))
		if !c.DryRun {
			changed.Store(true)
		}
		if c.Queue == "idle" {
			fmt.Fprint(w, `{"quotas":[{"queue":"idle","standIn":true}]}`)
			return
		}
		fmt.Fprint(w, `{"quotas":[],"warnings":["d-1 will fail"],"jobsAtRisk":1}`)
	}))
	defer s.Close()
	t.Setenv("HA_DISPATCHER_SERVERS", s.URL)
	defer func(stdin, stderr *os.File) { os.Stdin, os.Stderr = stdin, stderr }(os.Stdin, os.Stderr)
	for _, c := range []struct {
		line, answer, says string
		code               int
		changed            bool
	}{
		{"etl --remove bob", "", "d-1 will fail", cli.ExitFailed, false},
		{"etl --remove bob", "y", "all the same?", cli.ExitOK, true},
		{"etl --remove bob --yes", "", "d-1 will fail", cli.ExitOK, true},
		{"etl --remove bob --dry-run", "", "nothing was changed", cli.ExitOK, false},
		{"idle --remove bob", "", "STAND-IN", cli.ExitOK, true},
		{"etl ann", "", "d-1 will fail", cli.ExitOK, true},
		{"etl ann --dry-run", "", "d-1 will fail", cli.ExitOK, false},
	} {
		changed.Store(false)
		os.Stdin = assert.Must(os.Open(clitest.File(t, "answer", c.answer)))
		os.Stderr = assert.Must(os.Create(clitest.File(t, "stderr", "")))
		code, out := command(t, strings.Fields("queue allow "+c.line)...)
		os.Stdin.Close()
		os.Stderr.Close()
		out += string(assert.Must(os.ReadFile(os.Stderr.Name())))
		assert.Equal(t, "the exit code of "+c.line, code, c.code)
		assert.Equal(t, "the change by "+c.line, changed.Load(), c.changed)
		assert.Contains(t, out, c.says)
	}
}
