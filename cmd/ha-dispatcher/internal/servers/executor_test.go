package servers

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestTheExitCodeOfTheExecutorSaysWhyItEnded(t *testing.T) {
	for name, c := range map[string]struct {
		flags, unset string
		status, want int // the agent's response; without one, a signal arrives
	}{
		"a signal":          {want: cli.ExitOK},
		"a refusal":         {status: http.StatusUnauthorized, want: cli.ExitFailed},
		"a lost agent":      {status: http.StatusServiceUnavailable, want: cli.ExitUnavailable},
		"no agent":          {unset: "MESOS_EXECUTOR_ID", want: cli.ExitUsage},
		"too many tasks":    {flags: "--max-tasks 5001", want: cli.ExitUsage},
		"a negative period": {flags: "--kill-grace -1s", want: cli.ExitUsage},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, interrupt := context.WithCancel(t.Context())
			defer interrupt()
			agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(io.Discard, r.Body)
				if c.status != 0 {
					w.WriteHeader(c.status)
					return
				}
				interrupt()
				<-r.Context().Done()
			}))
			defer agent.Close()
			for key, value := range map[string]string{
				"MESOS_FRAMEWORK_ID": "f", "MESOS_EXECUTOR_ID": "e", "MESOS_AGENT_ENDPOINT": agent.Listener.Addr().String(),
				"MESOS_SANDBOX": t.TempDir(), "MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD": "1secs", "MESOS_CHECKPOINT": "0",
			} {
				if key == c.unset {
					value = ""
				}
				t.Setenv(key, value)
			}
			var stderr strings.Builder
			code := cli.Run(ctx, newRoot, strings.Fields("executor "+c.flags), &stderr)
			assert.Equal(t, "the exit code after "+stderr.String(), code, c.want)
		})
	}
}
