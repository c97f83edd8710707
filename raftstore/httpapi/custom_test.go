package httpapi_test

import (
	"io"
	"net/http"
	"testing"
	"testing/synctest"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/httpapi"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestAHandlerOfTheProgramHasTheLimitsOfTheRoutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := storetest.Replicate(t, guestbookKinds.Apply, storetest.Options{Nodes: 1})
		h := assert.Must(httpapi.NewHandler(c.Leader().Inside(), httpapi.Options{Caller: byUser, MaxBodyBytes: 4, MaxInFlight: 1},
			httpapi.Handle("POST /read", func(w http.ResponseWriter, r *http.Request, _ string) {
				if _, err := io.ReadAll(r.Body); err != nil {
					w.WriteHeader(http.StatusRequestEntityTooLarge)
				}
			}),
			httpapi.Handle("POST /wait", func(_ http.ResponseWriter, r *http.Request, _ string) { <-r.Context().Done() })))
		assert.Equal(t, "the status for a small body", record(t.Context(), h, "/read", "1234").Code, http.StatusOK)
		assert.Equal(t, "the status for a large body", record(t.Context(), h, "/read", "12345").Code, http.StatusRequestEntityTooLarge)
		assert.Equal(t, "the status for another path", record(t.Context(), h, "/other", "").Code, http.StatusNotFound)
		go record(t.Context(), h, "/wait", "")
		synctest.Wait()
		assert.Equal(t, "the status beyond MaxInFlight", record(t.Context(), h, "/read", "").Code, http.StatusServiceUnavailable)
	})
}

func TestAHandlerOfTheProgramFakesNoSuccess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := storetest.Replicate(t, guestbookKinds.Apply, storetest.Options{Nodes: 1})
		h := assert.Must(httpapi.NewHandler(c.Leader().Inside(), httpapi.Options{Caller: byUser},
			httpapi.Handle("/", func(w http.ResponseWriter, _ *http.Request, _ string) {
				_, _ = io.WriteString(w, "the first row")
				panic("a bug")
			})))
		w := record(t.Context(), h, "/of-a-later-release", "{}", "Raftstore-Route", "kind")
		assert.Equal(t, "the status for the Go client", w.Code, http.StatusNotFound)
		defer func() { assert.Contains(t, recover(), "a bug") }() // net/http then breaks the connection
		record(t.Context(), h, "/report", "")
	})
}
