package testcluster_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

// clientThatLosesAResponse returns a client whose first change is executed, but not answered. If the client is
// connected by then, net/http sends the request again by itself.
func clientThatLosesAResponse(t *testing.T, c *testcluster.Cluster, connected bool) *client.Client {
	t.Helper()
	node, err := url.Parse(c.WaitReady().Inside().RESTURL())
	c.Must(err)
	proxy := httputil.NewSingleHostReverseProxy(node)
	proxy.Transport = c.HTTP.Transport
	var lost atomic.Bool
	server := c.Serve(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet && lost.CompareAndSwap(false, true) {
			proxy.ServeHTTP(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler)
		}
		proxy.ServeHTTP(w, r)
	})
	cl, err := client.New(client.Config{Dialer: c.Loopback, Servers: []string{server}})
	c.Must(err)
	t.Cleanup(cl.Close)
	if connected {
		_, err := cl.Cluster(c.Ctx())
		c.Must(err)
	}
	return cl
}

// The first attempt starts the runs, so the retry finds no times. That must not look as if there had been none.
func TestARetriedBackfillDoesNotDenyItsRuns(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		c.WaitReady()
		cl, at := clientOf(t, c), time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)
		for _, test := range []struct {
			name      string
			request   api.ScheduleBackfill
			connected bool
		}{
			{"failed", api.ScheduleBackfill{Failed: true}, true},
			{"missing", api.ScheduleBackfill{Missing: true, From: at, To: at}, false},
		} {
			name, request := test.name, test.request
			await := func(want string) {
				t.Helper()
				c.Try("the outcome of "+name, func(ctx context.Context) error {
					out, err := cl.ScheduleOutcomes(ctx, name, at, at, 0)
					if err == nil && (len(out.Times) != 1 || out.Times[0].Outcome != want) {
						err = fmt.Errorf("got %+v, want %s", out.Times, want)
					}
					return err
				})
			}
			yearly := scheduled("0 0 1 1 *")
			var failed atomic.Bool
			failsOnce := c.Journal.Script(func(p *localmesos.Process, _ []string) int {
				if !failed.Swap(true) {
					return 1
				}
				return c.Journal.Await(p)
			})
			yearly.Submission.SparkProperties["spark.mesos.dispatcher.command"] = failsOnce
			_, err := cl.SetSchedule(c.Ctx(), name, yearly, "")
			c.Must(err)
			_, err = cl.Backfill(c.Ctx(), name, api.ScheduleBackfill{From: at, To: at})
			c.Must(err)
			await(api.TimeFailed)

			out, err := clientThatLosesAResponse(t, c, test.connected).Backfill(c.Ctx(), name, request)
			if err != nil || !out.Repeated || len(out.Times) != 1 || out.DriverID == "" {
				t.Errorf("Backfill of %s times = %+v, %v; want the first answer, as a repetition", name, out, err)
			}
			await(api.TimeRunning)

			if out, err := cl.Backfill(c.Ctx(), name, request); err != nil || len(out.Times) != 0 || out.Repeated {
				t.Errorf("another Backfill of %s times = %+v, %v; want no times and no retry", name, out, err)
			}
			request.DryRun = true
			if out, err := clientThatLosesAResponse(t, c, test.connected).Backfill(c.Ctx(), name, request); err != nil || out.Repeated {
				t.Errorf("a retried dry run for %s times = %+v, %v; want an exact result", name, out, err)
			}
		}
	})
}

func TestARetriedDeletionOfAScheduleDoesNotClaimToHaveFailed(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		cl := clientThatLosesAResponse(t, c, true)
		_, err := clientOf(t, c).SetSchedule(c.Ctx(), "yearly", scheduled("0 0 1 1 *"), "")
		c.Must(err)
		if err := cl.DeleteSchedule(c.Ctx(), "yearly"); err != nil {
			t.Errorf("DeleteSchedule returned %v, want the first answer", err)
		}
	})
}
