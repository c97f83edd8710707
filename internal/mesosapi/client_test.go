package mesosapi

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// delays is a Mesos that takes this long for each path.
type delays map[string]time.Duration

func (d delays) RoundTrip(r *http.Request) (*http.Response, error) {
	if !retry.Sleep(r.Context(), d[r.URL.Path]) {
		return nil, r.Context().Err()
	}
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader("{}"))}, nil
}

func TestTheTimeoutFollowsASlowMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mesos := delays{"/slaves": 7 * time.Second}
		c := &Client{Master: func() string { return "http://master" }, HTTP: &http.Client{Transport: mesos}}
		call := func(path string) error { return c.Call(t.Context(), "http://master"+path, nil, new(any)) }
		assert.NoError(t, call("/slaves"))

		mesos["/slaves"] = 50 * time.Second
		for range 2 { // after 14 and 28 seconds
			assert.ErrorIs(t, "an early attempt", call("/slaves"), context.DeadlineExceeded)
			assert.NoError(t, call("/roles")) // says nothing about the longer list
		}
		assert.NoError(t, call("/slaves"))
		assert.NoError(t, call("/slaves"))

		mesos["/slaves"] = 0
		assert.NoError(t, call("/slaves"))
		time.Sleep(10 * time.Minute)
		mesos["/slaves"] = time.Hour
		assert.ErrorContains(t, call("/slaves"), "no response within 10s")
	})
}

func TestAnAgentThatHangsIsNotAwaitedForLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &Client{Master: func() string { return "http://master" }, HTTP: &http.Client{Transport: delays{"/api/v1": time.Hour}}}
		for _, want := range []string{"5s", "10s", "10s"} {
			assert.ErrorContains(t, c.Call(t.Context(), "http://agent/api/v1", nil, new(any)), "no response within "+want)
		}
	})
}
