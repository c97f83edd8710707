package rest

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/httplimit"
	"github.com/ha-dispatcher/ha-dispatcher/internal/secret"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestClientsAreLimitedByUserApplicationOrAddress(t *testing.T) {
	s := guarded(t)
	request := func(change func(*exchange)) httplimit.Client {
		x := &exchange{srv: s, r: httptest.NewRequest(http.MethodGet, "/", nil), target: "pi"}
		change(x)
		return x.requester()
	}
	for want, got := range map[httplimit.Client]httplimit.Client{
		{Kind: "address", Name: "192.0.2.1", Anonymous: true}: request(func(*exchange) {}),
		{Kind: "address", Name: "192.0.2.1"}:                  request(func(x *exchange) { x.authMethod = "network" }),
		{Kind: "user", Name: "ann"}:                           request(func(x *exchange) { x.user, x.authMethod = "ann", "certificate" }),
		{Kind: "application", Name: "pi"}:                     request(func(x *exchange) { x.authMethod = authApplication }),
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

	assert.Equal(t, "the slot is free", s.inFlight.TryAcquire(httplimit.Client{}, 1), true)
	clear(h.readBy)
	for _, path := range []string{"/page", "/v1/drivers", "/v1/schedules", "/v1/apps", "/v1/cluster", "/v1/cluster/events"} {
		assert.Equal(t, path, statusOf(routes, "GET "+path, ""), 503)
	}
	for _, unknown := range []string{api.TokenPrefix + "x", secret.OfApp(nil, "")} {
		assert.Equal(t, unknown, statusOf(s, "DELETE /v1/apps/b", "", "Authorization", "Bearer "+unknown), 503)
	}
	assert.Equal(t, "reads through the leader", h.readBy[dispatcher.Linearizable], 0)
}

func TestSilentConnectionsAreClosedAfterTheirTimeouts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		addr := listenPipe(t, newServer(t, testConfig(), newNode()))
		const header = "GET /v1/drivers HTTP/1.1\r\nHost: h\r\n"
		send := func(text string) net.Conn {
			c := dial(t, addr)
			_, err := io.WriteString(c, text)
			assert.NoError(t, err)
			return c
		}
		for text, want := range map[string]time.Duration{header: 10 * time.Second, header + "\r\n": 2 * time.Minute} {
			began := time.Now()
			_, _ = io.Copy(io.Discard, send(text))
			assert.Equal(t, strconv.Quote(text), time.Since(began), want)
		}
		unread := send(header + "\r\n")
		time.Sleep(31 * time.Second)
		n, _ := io.Copy(io.Discard, unread)
		assert.Equal(t, "bytes for a client that reads too late", n, 0)
	})
}

func TestAServerAtItsLimitClosesTheOldestIdleConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := testConfig()
		cfg.Limits.MaxConnections = 1
		addr := listenPipe(t, newServer(t, cfg, newNode()))
		first, began := dial(t, addr), time.Now()
		dial(t, addr)
		_, _ = io.Copy(io.Discard, first)
		assert.Equal(t, "how long it stayed open", time.Since(began), 0)
	})
}
