package rest

import (
	"fmt"
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestALivePageHoldsItsSlotUntilItsNextRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := testConfig()
		cfg.Limits.MaxLivePages = 1
		live := newServer(t, cfg, newNode()).GuardLivePages(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
		assert.Equal(t, "the status of the first page", statusOf(live, "GET /live", ""), http.StatusOK)
		refused := do(&struct{ http.Handler }{live}, "GET", "/live", "")
		assert.Equal(t, "the status beside an open page", refused.Code, http.StatusTooManyRequests)
		assert.NotContains(t, refused.Body.String(), "not_executed")
		time.Sleep(livePageInterval)
		synctest.Wait()
		assert.Equal(t, "the status a second later", statusOf(live, "GET /live", ""), http.StatusOK)
	})
}

func TestAProfileOutlastsTheTimeouts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, testConfig(), newNode())
		port := s.Port(s.GuardReads(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprint(w, "buffered")
			time.Sleep(s.cfg.Limits.ReadTimeout + s.cfg.Limits.WriteTimeout)
			assert.Equal(t, "the error of the request's context", r.Context().Err(), nil)
		})))
		ln := newPipe()
		go port.Serve(ln)
		defer port.Close()
		defer http.DefaultClient.CloseIdleConnections()
		r, err := http.Get("http://" + ln.addr)
		assert.NoError(t, err)
		defer r.Body.Close()
		assert.Equal(t, "the page", string(assert.Must(io.ReadAll(r.Body))), "buffered")
	})
}
