package rest

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/spark/secret"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// takeAll takes places until the client is refused, and returns how many it got.
func takeAll(q *fairLimiter, c requester) (n int) {
	for q.tryAcquire(c, 1) {
		n++
	}
	return n
}

func TestNoClientLocksOutTheOthers(t *testing.T) {
	q := newFairLimiter(256)
	greedy := takeAll(q, requester{kind: "address", name: "10.0.0.1"})
	if greedy < 120 || greedy > 130 {
		t.Errorf("one client got %d of 256 places, want about half", greedy)
	}
	for i := range 5 {
		c := requester{kind: "address", name: fmt.Sprint("10.0.1.", i)}
		if !q.tryAcquire(c, 1) {
			t.Errorf("%s is locked out", c.name)
		}
		q.release(c, 1)
	}
	for range greedy {
		q.release(requester{kind: "address", name: "10.0.0.1"}, 1)
	}
	if q.count() != 0 || len(q.by) != 0 {
		t.Errorf("got %d slots taken by %v, want none", q.count(), q.by)
	}
}

// However many addresses somebody has.
func TestClientsWithCredentialsComeBeforeThoseWithout(t *testing.T) {
	q := newFairLimiter(256)
	anonymous := 0
	for i := range 1000 {
		anonymous += takeAll(q, requester{kind: "address", name: fmt.Sprint(i), anonymous: true})
	}
	if anonymous != 128 {
		t.Errorf("clients without credentials got %d of 256 places", anonymous)
	}
	if ann := takeAll(q, requester{kind: "user", name: "ann"}); ann < 60 {
		t.Errorf("ann got only %d of the others", ann)
	}
}

func TestClientsAreLimitedByUserApplicationOrAddress(t *testing.T) {
	s := guarded(t)
	request := func(change func(*exchange)) requester {
		x := &exchange{s: s, r: httptest.NewRequest(http.MethodGet, "/", nil), arg: "pi"}
		change(x)
		return x.requester()
	}
	for want, got := range map[requester]requester{
		{"address", "192.0.2.1", true}:  request(func(*exchange) {}),
		{"address", "192.0.2.1", false}: request(func(x *exchange) { x.auth = "network" }),
		{"user", "ann", false}:          request(func(x *exchange) { x.user, x.auth = "ann", "certificate" }),
		{"application", "pi", false}:    request(func(x *exchange) { x.auth = byApplication }),
	} {
		if got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}

func TestEveryReadOfTheStateTakesASlotAndGivesItBack(t *testing.T) {
	h := newHost()
	cfg := hostConfig(h)
	cfg.Auth.TokenFile, cfg.Limits.MaxInFlight = tokenFile(t, "root:"+annsToken), 1
	s := newServer(t, cfg, h.node)
	routes := http.NewServeMux()
	routes.Handle("/", s)
	routes.Handle("/page", s.GuardReads(http.NotFoundHandler()))
	ci := h.login(t, "ci", fsm.RoleSubmit)
	h.lagging = true
	assert.Equal(t, "a token that must be looked up", statusOf(s, "GET /v1/drivers", "", ci...), 200)
	h.behind = h.state.View()
	assert.Equal(t, "a secret that must be looked up", statusOf(s, "GET /v1/apps/a", "", h.app(t, "a", 1)...), 200)

	assert.Equal(t, "the slot is free", s.inFlight.tryAcquire(requester{}, 1), true)
	clear(h.readBy)
	for _, path := range []string{"/page", "/v1/drivers", "/v1/schedules", "/v1/apps", "/v1/cluster", "/v1/cluster/events"} {
		assert.Equal(t, path, statusOf(routes, "GET "+path, ""), 503)
	}
	for _, unknown := range []string{api.TokenPrefix + "x", secret.OfApp(nil, "")} {
		assert.Equal(t, unknown, statusOf(s, "DELETE /v1/apps/b", "", "Authorization", "Bearer "+unknown), 503)
	}
	assert.Equal(t, "reads through the leader", h.readBy[dispatcher.Linearizable], 0)
}

func TestAnIPv6NetworkIsOneClient(t *testing.T) {
	assert.Equal(t, "client", clientAt("[2001:db8::1]:1"), clientAt("[2001:db8::2]:2"))
}
