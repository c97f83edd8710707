package operator_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simnet"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/operator"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func serve(h http.Handler, route, authorization, body string) *httptest.ResponseRecorder {
	method, path, _ := strings.Cut(route, " ")
	r := httptest.NewRequest(method, path, strings.NewReader(body))
	r.Header.Set("Authorization", authorization)
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

func TestOnlyTheProbesAreServedWithoutAToken(t *testing.T) {
	s := newService(t, storetest.Options{})
	n := s.Leader()
	withoutFile, err := operator.NewHandler(n.Store(), operator.HandlerConfig{})
	if err != nil {
		t.Fatal(err)
	}
	for _, route := range []string{
		"GET /cluster/status", "GET /cluster/members", "POST /cluster/members", "DELETE /cluster/members/n2", "POST /cluster/leader",
		"POST /cluster/verify", "GET /cluster/backup", "HEAD /cluster/backup", "POST /cluster/restore", "GET /metrics", "GET /cluster/unknown",
	} {
		for _, authorization := range []string{"", "Bearer ", "Bearer wrong", "Basic " + token, token} {
			if w := serve(s.handler(n), route, authorization, "{}"); w.Code != http.StatusUnauthorized || strings.Contains(w.Body.String(), n.ID) {
				t.Errorf("%s with %q: got %d %s, want 401", route, authorization, w.Code, w.Body)
			}
		}
		if w := serve(withoutFile, route, "Bearer "+token, "{}"); w.Code != http.StatusUnauthorized {
			t.Errorf("%s without a token file: got %d, want 401", route, w.Code)
		}
	}
	if got := len(n.Store().Status().Members); got != 3 {
		t.Errorf("there are %d members, want 3", got)
	}

	s.Until("readiness", func() bool { return serve(withoutFile, "GET /readyz", "", "").Code == http.StatusOK })
	for _, other := range s.Others(n) {
		other.Crash()
	}
	var w *httptest.ResponseRecorder
	s.Until("the end of readiness", func() bool { // their last responses may still be on the way
		w = serve(withoutFile, "GET /readyz", "", "")
		return w.Code != http.StatusOK
	})
	if w.Code != http.StatusServiceUnavailable || w.Body.String() != "not ready\n" {
		t.Errorf("without a majority: got %d %q, want 503 without a reason", w.Code, w.Body)
	}
	assert.Equal(t, "liveness without a majority", serve(withoutFile, "GET /cluster/healthz", "", "").Code, http.StatusOK)
}

func TestMalformedChangesAreRefused(t *testing.T) {
	s := newService(t, storetest.Options{Nodes: 1})
	for body, want := range map[string]string{
		`{"id": "n4"}`:                         "needs an id",
		`{"id": "n4", "address": "0.0.0.0:1"}`: "cannot connect to",
		`{"address": "127.0.0.1:1"}`:           "needs an id",
		``:                                     "needs an id",
		`{"id": "n4", "addr": "h:1"}`:          "unknown field",
		`{"id": "` + strings.Repeat("n", 5000) + `"}`: "at most 4096 bytes",
	} {
		w := serve(s.handler(s.Nodes[0]), "POST /cluster/members", "Bearer "+token, body)
		if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), want) {
			t.Errorf("%.40s: got %d %s, want 400 and %q", body, w.Code, w.Body, want)
		}
	}
}

func TestEachErrorHasAStatusAndAnOutcome(t *testing.T) {
	both := func(a, b error) error { return fmt.Errorf("%w: %w", a, b) }
	for _, c := range []struct {
		err     error
		status  int
		outcome string
	}{
		{&raftstore.CommandError{Text: raftstore.ErrOutcomeUnknown.Error()}, 422, "executed"},
		{both(raftstore.ErrResultLost, raftstore.ErrOutcomeUnknown), 500, "executed"},
		{both(raftstore.ErrOutcomeUnknown, context.DeadlineExceeded), 504, "unknown"},
		{both(raftstore.ErrOutcomeUnknown, raftstore.ErrClosed), 504, "unknown"},
		{both(raftstore.ErrNoLeader, context.DeadlineExceeded), 503, "not executed"},
		{both(raftstore.ErrClosed, raftstore.ErrDataLoss), 503, "not executed"},
		{raftstore.ErrRemoved, 503, "not executed"},
		{raftstore.ErrTooOld, 503, "not executed"},
		{context.Canceled, 503, "not executed"},
		{raftstore.ErrInvalidKey, 400, "not executed"},
		{raftstore.ErrDataLoss, 400, "not executed"},
		{raftstore.ErrTooLarge, 413, "not executed"},
		{raftstore.ErrTooFarBehind, 410, "not executed"},
		{errors.New("something else"), 500, "unknown"},
	} {
		w := httptest.NewRecorder()
		operator.Respond(w, 1, c.err)
		if operator.HTTPStatus(c.err) != c.status || w.Code != c.status || !strings.Contains(w.Body.String(), `"outcome":"`+c.outcome+`"`) {
			t.Errorf("%v: got %d %s, want %d and %s", c.err, w.Code, w.Body, c.status, c.outcome)
		}
	}
}

func TestATokenFileThatCannotBeUsedIsRefused(t *testing.T) {
	if _, err := operator.NewHandler(nil, operator.HandlerConfig{TokenFile: writeFile(t, "ann:short")}); err == nil {
		t.Error("the handler was created")
	}
}

func TestAFailedChangeIsLoggedAndSaysWhetherItMayTakeEffect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lan := func(cfg *raftstore.Config) { cfg.Profile = raftstore.LAN }
		c := storetest.Replicate(t, add, storetest.Options{Loopback: simnet.Loopback(t), Tune: lan})
		leader, out := c.Leader(), new(testutil.LogBuffer)
		h := loggingHandler(t, leader.Store(), writeFile(t, "ann:"+token), out)
		limited := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			ctx, cancel := context.WithTimeout(r.Context(), time.Minute)
			defer cancel()
			h.ServeHTTP(w, r.WithContext(ctx))
		})
		body := `{"id":"n4","address":"` + c.Add().Addr + `"}`
		time.Sleep(3 * time.Second)
		leader.Disk.Slow(100 * time.Millisecond)
		time.AfterFunc(50*time.Millisecond, func() {
			for _, n := range c.Others(leader) {
				n.Crash()
			}
		})
		if w := serve(limited, "POST /cluster/members", "Bearer "+token, body); w.Code != http.StatusGatewayTimeout {
			t.Errorf("a join that is in the leader's log: got %d %s, want 504", w.Code, w.Body)
		}
		if w := serve(limited, "POST /cluster/members", "Bearer "+token, body); w.Code != http.StatusServiceUnavailable {
			t.Errorf("a join without a leader: got %d %s, want 503", w.Code, w.Body)
		}
		if !out.Contains(`operator=ann request="POST /cluster/members" subject=n4`) {
			t.Errorf("the log does not say who asked for the join:\n%s", out)
		}
	})
}

type brokenResponse struct{ http.ResponseWriter }

func (brokenResponse) Write([]byte) (int, error) { return 0, io.ErrClosedPipe }

func TestABackupThatFailsHalfwayIsAbortedAndLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, out := storetest.Replicate(t, add, storetest.Options{Nodes: 1, Loopback: simnet.Loopback(t)}), new(testutil.LogBuffer)
		h := loggingHandler(t, c.Leader().Store(), writeFile(t, "ann:"+token), out)
		time.Sleep(time.Second)
		defer func() {
			why := recover()
			if why != http.ErrAbortHandler {
				t.Errorf("the end of the response: got %v, want a panic with http.ErrAbortHandler", why)
			}
			assert.Contains(t, out.String(), `operator=ann request="GET /cluster/backup"`)
		}()
		broken := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { h.ServeHTTP(brokenResponse{w}, r) })
		serve(broken, "GET /cluster/backup", "Bearer "+token, "")
	})
}

// deadlineResponse records whether its deadline for writing has been lifted.
type deadlineResponse struct {
	*httptest.ResponseRecorder
	lifted bool
}

func (w *deadlineResponse) SetWriteDeadline(deadline time.Time) error {
	w.lifted = w.lifted || deadline.IsZero()
	return nil
}

// Under HTTP/2, a deadline that has passed cannot be lifted.
func TestABackupLiftsTheServersDeadlineBeforeItWaitsForTheCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := storetest.Replicate(t, add, storetest.Options{Nodes: 1, Loopback: simnet.Loopback(t)})
		n := c.Leader()
		h := loggingHandler(t, n.Store(), writeFile(t, "ann:"+token), io.Discard)
		n.Stop() // so that no byte of an archive is written
		r := httptest.NewRequest(http.MethodGet, "/cluster/backup", nil)
		r.Header.Set("Authorization", "Bearer "+token)
		w := &deadlineResponse{ResponseRecorder: httptest.NewRecorder()}
		h.ServeHTTP(w, r)
		assert.Equal(t, "the status, with "+w.Body.String(), w.Code, http.StatusServiceUnavailable)
		assert.Equal(t, "whether the deadline was lifted", w.lifted, true)
	})
}

func loggingHandler(t *testing.T, n *raftstore.Store, tokenFile string, out io.Writer) http.Handler {
	t.Helper()
	h, err := operator.NewHandler(n, operator.HandlerConfig{TokenFile: tokenFile, Logger: slog.New(slog.NewTextHandler(out, nil))})
	if err != nil {
		t.Fatal(err)
	}
	return h
}

func TestTheStatusReportsUnusableFilesAndSilentMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca, dir := storetest.NewAuthority(t), t.TempDir()
		c := storetest.Replicate(t, add, storetest.Options{Loopback: simnet.Loopback(t), Tune: func(cfg *raftstore.Config) {
			cfg.Profile, cfg.TLS = raftstore.LAN, ca.Issue(filepath.Join(dir, cfg.NodeID), cfg.NodeID)
		}})
		leader, tokens := c.Leader(), writeFile(t, "ann:"+token)
		h := loggingHandler(t, leader.Store(), tokens, io.Discard)
		time.Sleep(3 * time.Second)
		status := func() string { return serve(h, "GET /cluster/status", "Bearer "+token, "").Body.String() }
		c.Network.Isolate(c.Others(leader)[0].Addr)
		unhealthy := func(m raftstore.Member) bool { return !m.Healthy }
		c.Until("a member to be unhealthy", func() bool { return slices.ContainsFunc(leader.Store().Status().Members, unhealthy) })
		if got := status(); !strings.Contains(got, `"problem"`) {
			t.Errorf("got %s, want a problem of the silent member", got)
		}
		for _, file := range []string{tokens, filepath.Join(dir, leader.ID, "node.key")} {
			if err := os.WriteFile(file, []byte("damaged"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(15 * time.Second)
		if got := status(); !strings.Contains(got, "old tokens") || !strings.Contains(got, "old certificates") {
			t.Errorf("got %s, want both files to be named", got)
		}
	})
}

func TestAJoinThatLosesItsLeaderWhileTheNodeCatchesUpMayTakeEffect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lan := func(cfg *raftstore.Config) { cfg.Profile = raftstore.LAN }
		c := storetest.Replicate(t, add, storetest.Options{Nodes: 2, Loopback: simnet.Loopback(t), Tune: lan})
		leader := c.Leader()
		voter := c.Others(leader)[0]
		joiner := c.Add()
		joiner.Disk.Slow(time.Second)
		time.AfterFunc(time.Second/2, voter.Crash)
		h := loggingHandler(t, leader.Store(), writeFile(t, "ann:"+token), io.Discard)
		w := serve(h, "POST /cluster/members", "Bearer "+token, `{"id":"n3","address":"`+joiner.Addr+`"}`)
		if members := len(leader.Store().Status().Members); w.Code != http.StatusGatewayTimeout || members != 3 {
			t.Errorf("got %d %s with %d members, want 504 with 3", w.Code, w.Body, members)
		}
	})
}

func TestRespondWritesAResultOrSaysThatItCannot(t *testing.T) {
	assert.Equal(t, "the status without an error", operator.HTTPStatus(nil), http.StatusOK)
	w := httptest.NewRecorder()
	operator.Respond(w, 7, nil)
	assert.Equal(t, "a result", fmt.Sprint(w.Code, " ", w.Header().Get("Content-Type"), " ", w.Body), "200 application/json 7\n")
	w = httptest.NewRecorder()
	operator.Respond(w, math.NaN(), nil)
	assert.Equal(t, "the status of a result that JSON cannot hold", w.Code, http.StatusInternalServerError)
	assert.Contains(t, w.Body, `"outcome":"executed"`)
	w = httptest.NewRecorder()
	operator.Respond(w, nil, raftstore.ErrNoLeader)
	assert.Equal(t, "Retry-After", w.Header().Get("Retry-After"), "1")
}

func TestTheRoutesReportTheMembersAndANodeThatHasStopped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := storetest.Replicate(t, add, storetest.Options{Nodes: 1, Loopback: simnet.Loopback(t)})
		n, tokens := c.Leader(), writeFile(t, "ann:"+token)
		flags, _, err := parse(t, "-node-id n1 -data-dir d -raft-addr 127.0.0.1:1 -token-file "+tokens)
		assert.NoError(t, err)
		h := assert.Must(flags.Handler(n.Store()))
		w := serve(h, "GET /cluster/members", "bearer "+token, "")
		assert.Contains(t, w.Body, `[{"id":"n1","address":"`+n.Addr+`","voter":true,"healthy":true`)
		assert.Equal(t, "Cache-Control", w.Header().Get("Cache-Control"), "no-store")
		assert.Equal(t, "the status of the metrics", serve(h, "GET /metrics", "Bearer "+token, "").Code, http.StatusOK)
		assert.Equal(t, "the status for an unknown member", serve(h, "DELETE /cluster/members/n9", "Bearer "+token, "").Code, http.StatusNotFound)

		outsider := c.Add().Store()
		assert.NoError(t, flags.Join(t.Context(), outsider)) // without -join, it waits to be added
		assert.Contains(t, serve(assert.Must(flags.Handler(outsider)), "GET /cluster/status", "Bearer "+token, "").Body, `"outside":`)

		n.Stop()
		for _, route := range []string{"POST /cluster/verify", "GET /cluster/backup"} {
			assert.Equal(t, route, serve(h, route, "Bearer "+token, "").Code, http.StatusServiceUnavailable)
		}
	})
}
