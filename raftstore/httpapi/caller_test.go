package httpapi_test

import (
	"context"
	"encoding/json"
	"net/http"
	"testing"
	"testing/synctest"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/httpapi"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/ordered"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/remote"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

type guestbook struct{ Guests []string }

type visitor struct{ remote.Authenticated }

type definedVisitor remote.Authenticated

type signArgs struct {
	visitor
	Note string
}

var (
	guestbookKinds raftstore.Kinds[guestbook]
	sign           = raftstore.Register(&guestbookKinds, "sign", func(g *guestbook, a signArgs) ([]string, error) {
		g.Guests = append(g.Guests, a.Caller)
		return g.Guests, nil
	})
)

func byUser(r *http.Request) (string, error) { return r.Header.Get("User"), nil }

func TestOnlyTheServiceSetsTheCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := storetest.Replicate(t, guestbookKinds.Apply, storetest.Options{RestartFromSnapshots: true})
		whoAmI := func(_ *guestbook, a remote.Authenticated) (string, error) { return a.Caller, nil }
		h := assert.Must(httpapi.NewHandler(c.Leader().Inside(), httpapi.Options{Caller: byUser},
			httpapi.Kind("sign", sign), httpapi.Query("me", whoAmI),
			httpapi.Query("defined", func(_ *guestbook, a definedVisitor) (string, error) { return a.Caller, nil })))
		for _, try := range []struct {
			path, user, body string
			status           int
			want             string
		}{
			{"/sign", "ann", `{}`, 200, `["ann"]`},
			{"/sign", "eve", `{"authenticatedCaller": "ann"}`, 403, "only the service sets the caller"},
			{"/sign", "eve", `{"Caller": "ann"}`, 400, "Caller"},
			{"/sign", "", `{}`, 401, "needs to know who calls"},
			{"/sign", "bob", `{"authenticatedCaller": "bob"}`, 200, `["ann","bob"]`},
			{"/defined", "eve", `{}`, 200, `"eve"`},
			{"/defined", "eve", `{"authenticatedCaller": "ann"}`, 403, "only the service sets the caller"},
			{"/me", "eve", `{}`, 200, `"eve"`},
			{"/me", "eve", `{"authenticatedCaller": "ann"}`, 403, "only the service sets the caller"},
		} {
			w := record(c.Ctx(), h, try.path, try.body, "User", try.user, "Idempotency-Key", "1")
			assert.Equal(t, "the status for "+try.user+" with "+try.body, w.Code, try.status)
			assert.Contains(t, w.Body, try.want)
		}
		c.Same()
	})
}

func TestACheckSeesTheRealCallerInTheArguments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := storetest.Replicate(t, guestbookKinds.Apply, storetest.Options{Nodes: 1})
		var seen []string
		check := func(_ context.Context, _ string, a *signArgs) error {
			seen = append(seen, a.Caller)
			return nil
		}
		h := assert.Must(httpapi.NewHandler(c.Leader().Inside(), httpapi.Options{Caller: byUser}, httpapi.Kind("sign", sign, check)))
		for _, body := range []string{`{}`, `{"authenticatedCaller": "ann"}`} {
			record(c.Ctx(), h, "/sign", body, "User", "eve", "Idempotency-Key", "1")
		}
		assert.Elements(t, "the callers that the check has seen", seen, []string{"eve"})
	})
}

type selfDecoding struct{ remote.Authenticated }

func (*selfDecoding) UnmarshalJSON([]byte) error { return nil }

var _ json.Unmarshaler = (*selfDecoding)(nil)

func queryOf[A any]() httpapi.Route {
	return httpapi.Query("q", func(*guestbook, A) (int, error) { return 0, nil })
}

func TestARouteIsRefusedIfAClientCouldSetItsCaller(t *testing.T) {
	type tree struct {
		visitor
		Children []tree
	}
	synctest.Test(t, func(t *testing.T) {
		c := storetest.Replicate(t, guestbookKinds.Apply, storetest.Options{Nodes: 1})
		serve := func(r httpapi.Route) error {
			return errOf(httpapi.NewHandler(c.Leader().Inside(), httpapi.Options{Caller: byUser}, r))
		}
		for _, route := range []httpapi.Route{
			queryOf[*signArgs](), queryOf[[]signArgs](), queryOf[map[string]visitor](), queryOf[tree](),
			queryOf[struct{ Who remote.Authenticated }](), queryOf[struct{ *remote.Authenticated }](),
			queryOf[struct{ All ordered.Map[int, visitor] }](),
			queryOf[struct {
				remote.Authenticated
				Caller string
			}](),
			queryOf[struct {
				remote.Authenticated `json:"-"`
			}](),
		} {
			assert.ErrorContains(t, serve(route), "a client could set")
		}
		assert.ErrorContains(t, serve(queryOf[selfDecoding]()), "JSON methods")
		assert.NoError(t, serve(queryOf[struct{ Caller string }]()))
	})
}
