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

func TestALivePageHoldsItsSlotUntilItIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := testConfig()
		cfg.Limits.MaxLivePages = 1
		closed := make(chan struct{})
		s := newServer(t, cfg, newNode())
		go statusOf(s.GuardLivePages(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-closed })), "GET /live", "")
		synctest.Wait()
		another := s.GuardLivePages(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
		refused := do(&struct{ http.Handler }{another}, "GET", "/live", "")
		assert.Equal(t, "the status beside an open page", refused.Code, http.StatusTooManyRequests)
		assert.NotContains(t, refused.Body.String(), "not_executed")
		close(closed)
		synctest.Wait()
		assert.Equal(t, "the status after it is closed", statusOf(another, "GET /live", ""), http.StatusOK)
	})
}

func TestALivePageOutlastsTheTimeouts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, testConfig(), newNode())
		port := s.Port(s.GuardLivePages(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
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
