package testcluster_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Every node says clearly that the output cannot be read, and shows it
// when the agent is back.
func TestLogsAreReportedAsUnavailableUntilTheAgentReturns(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		id := c.Submit(c.WaitReady(), testcluster.Submission{Key: "d", Command: c.Journal.Script(func(p *localmesos.Process, _ []string) int {
			p.Println("stdout", "hello")
			return c.Journal.Await(p)
		})})
		agent := c.WaitDriverState(id, fsm.DriverRunning).Current().AgentID
		everywhere := func(status int, text string) {
			t.Helper()
			for _, n := range c.Nodes() {
				c.Try("the logs at "+n.ID, func(ctx context.Context) error {
					got, body, err := n.Get(ctx, "/v1/drivers/"+id+"/logs", false)
					if err != nil || got != status || !strings.Contains(body, text) {
						return fmt.Errorf("unexpected response: status %d, body %s, error %w", got, body, err)
					}
					return nil
				})
			}
		}
		everywhere(200, "hello\n")
		c.Must(c.Mesos.StopAgent(agent))
		everywhere(504, "stdout of attempt 1 cannot be read now: agent "+agent)
		c.Must(c.Mesos.StartAgent(agent))
		everywhere(200, "hello\n")
	})
}

// Each node that is left shows what an executor has
// written, on both ports, while it runs and after its end.
func TestTheOutputOfExecutorsOutlivesTheLeader(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		h := newHosting(t, testcluster.Options{})
		leader := h.WaitReady()
		h.register(application("app"))
		h.scale("app", 1)
		pid := h.running("app", 1)["0"]
		everywhere := func() {
			t.Helper()
			for _, n := range h.Running() {
				for _, web := range []bool{false, true} {
					h.Try("the output at "+n.ID, func(ctx context.Context) error {
						status, body, err := n.Get(ctx, "/v1/apps/app/executors/0/logs", web)
						if err != nil || status != 200 || body != fmt.Sprintln(pid) {
							return fmt.Errorf("unexpected response: status %d, body %q, error %w", status, body, err)
						}
						return nil
					})
				}
			}
		}
		everywhere()
		leader.Crash()
		everywhere()
		h.scale("app", 0)
		h.ok("POST", "/v1/apps/app/kill", api.AppKill{Executors: []string{"0"}}, nil)
		h.running("app", 0)
		everywhere()
	})
}

// silentAgent is a Mesos whose master responds, and whose agent never does.
type silentAgent struct{}

func (silentAgent) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path == "/slaves" {
		body := `{"slaves":[{"id":"` + r.URL.Query().Get("slave_id") + `","pid":"slave(1)@agent:5051"}]}`
		return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(body))}, nil
	}
	<-r.Context().Done()
	return nil, r.Context().Err()
}

func TestASilentAgentDoesNotLookLikeADeadCluster(t *testing.T) {
	testutil.Slow(t)
	inVirtualTime(t, func(t *testing.T) {
		h := newHosting(t, testcluster.Options{Tune: func(d *dispatcher.Config, _ *raftstore.Config) {
			d.ReadFile = (&mesosapi.FileReader{Master: func() string { return "http://m" }, Client: &http.Client{Transport: silentAgent{}}}).Read
		}})
		id := h.submitWith("job", nil)
		h.WaitDriverState(id, fsm.DriverRunning)
		for range 5 {
			assert.ErrorContains(t, clientOf(t, h.Cluster).Logs(t.Context(), io.Discard, id, client.LogOptions{}), "no response within")
		}
	})
}
