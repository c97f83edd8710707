package jobs

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/pflag"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// driverWithoutOutput serves the driver d, whose output is unavailable, and refuses to kill it if it is running. It closes each
// connection after one response, so that virtual time can pass.
func driverWithoutOutput(t *testing.T, state string) (url string) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Connection", "close")
		switch path := r.URL.Path; {
		case strings.HasSuffix(path, "/logs"):
			w.WriteHeader(http.StatusServiceUnavailable)
		case strings.HasSuffix(path, "/kill/d") && state != "RUNNING":
			fmt.Fprint(w, `{"success": true, "submissionId": "d"}`)
		case !strings.HasSuffix(path, "/drivers/d"):
			w.WriteHeader(http.StatusForbidden)
		case state == "RUNNING":
			fmt.Fprint(w, `{"id": "d", "state": "RUNNING", "attempts": [{"number": 1}]}`)
		default:
			fmt.Fprintf(w, `{"id": "d", "state": %q, "finishedAt": "2000-01-01T00:00:00Z", "attempts": [{"number": 1}]}`, state)
		}
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func TestTheExitCodeAfterASignalSaysWhatIsKnown(t *testing.T) {
	follow, followAndKill := waitFlags{follow: true}, waitFlags{follow: true, killOnSignal: true}
	for _, c := range []struct {
		flags waitFlags
		state string
		code  int
		text  string
	}{
		{follow, "FINISHED", cli.ExitUnknown, "its output was cut short"},
		{follow, "RUNNING", cli.ExitUnknown, "d continues"},
		{followAndKill, "FINISHED", cli.ExitUnknown, "its output was cut short"},
		{followAndKill, "KILLED", cli.ExitFailed, "ended as KILLED"},
		{followAndKill, "RUNNING", cli.ExitUnknown, "may still be running"},
	} {
		t.Run(fmt.Sprintf("%s, kill %t", c.state, c.flags.killOnSignal), func(t *testing.T) {
			cf := &cli.ClientFlags{Servers: []string{driverWithoutOutput(t, c.state)}, Flags: pflag.NewFlagSet("", pflag.ContinueOnError)}
			cf.Flags.String("server", "", "")
			assert.NoError(t, cf.Flags.Set("server", cf.Servers[0]))
			synctest.Test(t, func(t *testing.T) {
				cluster := assert.Must(cli.NewClient(assert.Must(cf.Config())))
				defer cluster.Close()
				ctx, signal := context.WithCancel(t.Context())
				defer signal()
				time.AfterFunc(time.Second, signal)
				err := c.flags.report(ctx, cluster, cf, receipt{id: "d"})
				assert.ErrorContains(t, err, c.text)
				assert.Equal(t, "the exit code", cli.ExitCode(err), c.code)
			})
		})
	}
}

func TestOutputIsNotFollowedAsJSON(t *testing.T) {
	err := (&waitFlags{follow: true}).check(&cli.ClientFlags{JSON: true})
	assert.ErrorContains(t, err, "use --wait with --json")
	assert.Equal(t, "the exit code", cli.ExitCode(err), cli.ExitUsage)
}
