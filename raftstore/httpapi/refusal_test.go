package httpapi_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/httpapi"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/remote"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

var (
	errNoJob      = remote.NewRefusal(http.StatusNotFound, "no-job", "not found")
	errNoTenant   = remote.NewRefusal(http.StatusForbidden, "no-tenant", "not found")
	errNoJobLater = remote.NewRefusal(http.StatusGone, "no-job", "a later release has another text")
)

// handlerTransport passes requests straight to a handler.
type handlerTransport struct{ http.Handler }

func (h handlerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	if r = r.Clone(r.Context()); r.Body == nil {
		r.Body = http.NoBody
	}
	h.ServeHTTP(w, r)
	return w.Result(), nil
}

func wantNoJob(t *testing.T, what string, err error) {
	t.Helper()
	assert.ErrorIs(t, what, err, errNoJob)
	assert.ErrorIs(t, what+", by its code", err, errNoJobLater)
	assert.Equal(t, what+" matches another code with the same text", errors.Is(err, errNoTenant), false)
	refusal, ok := errors.AsType[*remote.Refusal](err)
	assert.Equal(t, what+" has the code", ok && refusal.Code() == "no-job", true)
}

func TestARefusalKeepsItsCodeAndItsStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var kinds raftstore.Kinds[int]
		var refusal error = errNoJob
		refuse := func(_ *int, name string) (int, error) { return 0, fmt.Errorf("%s: %w", name, refusal) }
		find := raftstore.Register(&kinds, "find", refuse)
		c := storetest.Replicate(t, kinds.Apply, storetest.Options{})
		check := func(context.Context, string, *string) error { return errNoJob }
		serve := func() http.Handler {
			return assert.Must(httpapi.NewHandler(c.Leader().Inside(), httpapi.Options{Caller: httpapi.Anyone},
				httpapi.Kind("find", find), httpapi.Query("show", refuse), httpapi.Kind("checked", find, check)))
		}
		for _, n := range c.Nodes {
			wantNoJob(t, "the error of Do", errOf(find.DoWithKey(c.Ctx(), n.Inside(), "key", "a")))
		}

		config := remote.Config{Servers: []string{"http://127.0.0.1:1"}, HTTPClient: &http.Client{Transport: handlerTransport{serve()}}}
		client := assert.Must(remote.NewClient(config))
		err := errOf(remote.Kind[string, int]("find").Do(c.Ctx(), client, "a"))
		wantNoJob(t, "the error of a kind", err)
		wantOnly(t, err, remote.ErrRejected)
		wantNoJob(t, "the error of a query", errOf(remote.Query[string, int]("show").Read(c.Ctx(), client, "a")))
		err = errOf(remote.Kind[string, int]("checked").Do(c.Ctx(), client, "a"))
		wantNoJob(t, "the error of a check", err)
		wantOnly(t, err, remote.ErrNotExecuted, remote.ErrDenied)

		for _, n := range c.Nodes {
			n.Stop() // takes a snapshot
		}
		refusal = errors.New("a later release has no such refusal")
		for _, n := range c.Nodes {
			n.Start()
		}
		w := record(c.Ctx(), serve(), "/find", `"a"`, "Idempotency-Key", "key")
		assert.Equal(t, "the status of a retry after a restart", w.Code, http.StatusNotFound)
		assert.Contains(t, w.Body, `"error":"a: not found"`, `"outcome":"executed"`, `"code":"rejected"`, `"refusal":"no-job"`)
	})
}

func TestAServiceDoesNotAdoptTheRefusalOfAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := storetest.Replicate(t, guestbookKinds.Apply, storetest.Options{Nodes: 1})
		refusing := func(err error) http.Handler {
			route := httpapi.Query("show", func(*guestbook, int) (int, error) { return 0, err })
			return assert.Must(httpapi.NewHandler(c.Leader().Inside(), httpapi.Options{Caller: httpapi.Anyone}, route))
		}
		other := &http.Client{Transport: handlerTransport{refusing(errNoJob)}}
		client := assert.Must(remote.NewClient(remote.Config{Servers: []string{"http://127.0.0.1:1"}, HTTPClient: other}))
		received := errOf(remote.Query[int, int]("show").Read(c.Ctx(), client, 1))
		wantNoJob(t, "the error of the other service", received)

		w := record(c.Ctx(), refusing(received), "/show", "1")
		assert.Equal(t, "the status of the service that passes it on", w.Code, http.StatusUnprocessableEntity)
		assert.NotContains(t, w.Body.String(), "no-job")
	})
}

// A retry may get an error from before the program has declared the refusal.
func TestAnErrorWithoutACodeMatchesARefusalByItsText(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := serve(t, 1)
		declared := remote.NewRefusal(http.StatusConflict, "negative", errNegative.Error())
		assert.ErrorIs(t, "the error of Do", errOf(add.Do(s.Ctx(), s.Leader().Inside(), addArgs{N: -1})), declared)
		assert.ErrorIs(t, "the client's error", errOf(addRoute.Do(s.Ctx(), s.client, addArgs{N: -1})), declared)
	})
}

func TestARefusalNeedsACodeAndAStatusThatNobodyRetries(t *testing.T) {
	for status, code := range map[int]string{200: "a", 399: "a", 408: "a", 429: "a", 500: "a", 400: "", 409: "two words"} {
		func() {
			defer func() { assert.Contains(t, recover(), "remote: the") }()
			_ = remote.NewRefusal(status, code, "text")
		}()
	}
}
