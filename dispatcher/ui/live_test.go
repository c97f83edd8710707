package ui

import (
	"bufio"
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// A page of one driver hears of that driver only, and each stream ends with the node.
func TestLiveStreamsReportChanges(t *testing.T) {
	b := newBackend(t)
	ids := b.full()
	p := b.pages(testConfig())
	server := httptest.NewServer(p)
	defer server.Close()
	defer server.Client().CloseIdleConnections()
	page := getOK(t, p, "/driver?id="+ids[fsm.DriverRunning])
	address := strings.ReplaceAll(between(t, page, `hx-sse:connect="./`, `"`), "&amp;", "&")
	assert.Contains(t, address, "about="+ids[fsm.DriverRunning], "since=")
	r, err := http.Get(server.URL + "/" + address)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	lines := bufio.NewScanner(r.Body)
	next := func(want string) {
		t.Helper()
		for lines.Scan() {
			if lines.Text() == want {
				return
			}
		}
		t.Fatalf("the stream ended before %q", want)
	}
	next(": open")
	b.apply(fsm.NumberKillDriver, &fsmpb.KillDriver{DriverId: ids[fsm.DriverRunning]})
	next("event: changed")
	p.Stop()
	for lines.Scan() {
	}
	if err := lines.Err(); err != nil {
		t.Error(err)
	}
}

// What Mesos says about its agents changes without a change of the state.
func TestThePageOfAgentsIsFetchedOften(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBackend(t)
		cfg := testConfig()
		cfg.Agents = b.agents(1, nil)
		p := b.pages(cfg)
		address := strings.ReplaceAll(between(t, getOK(t, p, "/agents"), `hx-sse:connect="./`, `"`), "&amp;", "&")
		ctx, cancel := context.WithTimeout(t.Context(), 4*shortRefreshInterval)
		defer cancel()
		w := httptest.NewRecorder()
		p.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodGet, "/"+address, nil))
		if n := strings.Count(w.Body.String(), "event: changed"); n < 3 {
			t.Errorf("got %d events, want at least 3:\n%s", n, w.Body)
		}
	})
}
