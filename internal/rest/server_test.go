package rest

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// listen serves on its own port until the test ends.
func listen(t testing.TB, s *Server) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	assert.NoError(t, err)
	serve(t, s, ln)
	return ln.Addr().String()
}

func serve(t testing.TB, s *Server, ln net.Listener) {
	done := make(chan error, 1)
	go func() { done <- s.Serve(ln) }()
	t.Cleanup(func() {
		s.Close()
		if err := <-done; err != nil {
			t.Errorf("Serve: %v", err)
		}
		http.DefaultClient.CloseIdleConnections()
	})
}

func dial(t testing.TB, addr string) net.Conn {
	t.Helper()
	c, err := http.DefaultTransport.(*http.Transport).DialContext(t.Context(), "tcp", addr)
	assert.NoError(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

func post(t testing.TB, addr, body string) (int, string) {
	t.Helper()
	r, err := http.Post("http://"+addr+"/v1/submissions/create", "application/json", strings.NewReader(body))
	assert.NoError(t, err)
	defer r.Body.Close()
	text, _ := io.ReadAll(r.Body)
	return r.StatusCode, string(text)
}

func TestBodiesAreLimited(t *testing.T) {
	cfg := testConfig()
	cfg.Limits.MaxBodyBytes = 100 << 10
	s := newServer(t, cfg, newNode())
	big := strings.Replace(minimal, `"t"`, `"`+strings.Repeat("x", 100<<10)+`"`, 1)
	if w := do(s, "POST", "/v1/submissions/create", big); w.Code != 413 || !strings.Contains(w.Body.String(), "not_executed") {
		t.Errorf("announced: got %d %s, want 413 with %q", w.Code, w.Body, "not_executed")
	}
	addr := listen(t, s)
	req, _ := http.NewRequest(http.MethodPost, "http://"+addr+"/v1/submissions/create", io.MultiReader(strings.NewReader(big))) // chunked
	r, err := http.DefaultClient.Do(req)
	assert.NoError(t, err)
	r.Body.Close()
	if r.StatusCode != http.StatusRequestEntityTooLarge {
		t.Errorf("chunked: got status %d, want 413", r.StatusCode)
	}
	if got := s.bodyMemory.InUse(); got != 0 {
		t.Errorf("%d bytes of body memory are not given back", got)
	}
}

// Spark's client writes the whole body before it reads, which must not make it lose
// the reply.
func TestTheResponseArrivesEvenIfTheBodyIsNotRead(t *testing.T) {
	cfg := testConfig()
	cfg.Limits.MaxBodyBytes = 1 << 20
	addr := listen(t, newServer(t, cfg, newNode()))
	cfg.Auth.TokenFile = tokenFile(t, "ann:"+annsToken+"\n")
	guarded := listen(t, newServer(t, cfg, newNode()))
	for name, c := range map[string]struct {
		addr, path string
		status     int
	}{
		"too large":       {addr, "/v1/submissions/create", 413},
		"no token":        {guarded, "/v1/submissions/create", 401},
		"a kill with one": {addr, "/v1/submissions/kill/x", 200},
		"unknown path":    {addr, "/v2/x", 468},
	} {
		for _, connection := range []string{"close", "keep-alive"} {
			t.Run(name+", "+connection, func(t *testing.T) {
				conn := dial(t, c.addr)
				body := bytes.Repeat([]byte("x"), 8<<20)
				if _, err := fmt.Fprintf(conn, "POST %s HTTP/1.1\r\nHost: h\r\nConnection: %s\r\nContent-Length: %d\r\n\r\n", c.path, connection, len(body)); err != nil {
					t.Fatal(err)
				}
				if _, err := conn.Write(body); err != nil {
					t.Fatal(err)
				}
				reply, err := http.ReadResponse(bufio.NewReader(conn), nil)
				if err != nil || reply.StatusCode != c.status {
					t.Fatalf("got %+v, %v, want status %d", reply, err, c.status)
				}
				reply.Body.Close()
			})
		}
	}
}

// Bodies that never end must not keep the large ones of others out.
func TestNoClientTakesAllBodyMemory(t *testing.T) {
	bubble(func(t *testing.T) {
		cfg := testConfig()
		cfg.Limits.MaxBodyMemory = 4 << 20
		cfg.Auth.TokenFile = tokenFile(t, "ann:"+annsToken+"\nbob:"+bobsToken)
		s := newServer(t, cfg, newNode())
		half := strings.Repeat(" ", 300_000)
		rest, end := io.Pipe()
		defer end.Close()
		for range 20 {
			r := httptest.NewRequest(http.MethodPost, "/v1/submissions/create", io.MultiReader(strings.NewReader(half), rest))
			r.Header.Set("Authorization", "Bearer "+bobsToken)
			go s.ServeHTTP(httptest.NewRecorder(), r)
		}
		synctest.Wait()
		if w := do(s, "POST", "/v1/submissions/create", half+minimal, "Authorization", "Bearer "+annsToken); w.Code != 200 {
			t.Errorf("got %d %s, want 200", w.Code, w.Body)
		}
	})(t)
}

func TestLongListsAreRefusedBeforeTheyAreDecoded(t *testing.T) {
	s := newServer(t, testConfig(), newNode())
	list := func(element string, n int) string { return "[" + strings.Repeat(element+",", n-1) + element + "]" }
	do(s, "POST", "/v1/admin/import", "x") // the first request of a process allocates what all share
	for _, c := range []struct{ path, body, want string }{
		{"/v1/admin/import", `{"drivers":` + list("{}", 1<<20) + `}`, "at most 250000"},
		{"/v1/admin/import", `{"drivers":` + list("{}", 100_000) + `,"drivers":[]} x`, "100000 drivers"},
		{"/v1/submissions/create", `{"appArgs":` + list(`""`, 1<<20) + `}`, "at most 250000"},
		{"/v1/quotas", `{"addUsers":` + list(`""`, 1<<20) + `}`, "at most 250000"},
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		w := do(s, "POST", c.path, c.body)
		runtime.ReadMemStats(&after)
		assert.Contains(t, w.Body.String(), c.want)
		if taken := after.TotalAlloc - before.TotalAlloc; taken > 16<<20 {
			t.Errorf("%s has allocated %d MiB for a body of %d bytes, want at most 16", c.path, taken>>20, len(c.body))
		}
	}
}

// What is decoded from a body may keep all of it in memory.
func TestARequestThatWaitsForTheLogKeepsItsMemoryReserved(t *testing.T) {
	bubble(func(t *testing.T) {
		n := newNode()
		n.hold = make(chan struct{})
		s := newServer(t, testConfig(), n)
		go do(s, "POST", "/v1/submissions/create", strings.Repeat(" ", 1<<20)+minimal)
		go do(s, "POST", "/v1/submissions/create", `{"x":[0`+strings.Repeat(",0", 10_000)+"],"+strings.TrimSpace(minimal)[1:])
		synctest.Wait()
		assert.Equal(t, "MiB in use", s.bodyMemory.InUse()>>20, 2)
		close(n.hold)
		synctest.Wait()
		assert.Equal(t, "bytes in use afterward", s.bodyMemory.InUse(), 0)
	})(t)
}

func TestBodyMemoryIsLimitedAndReleased(t *testing.T) {
	cfg := testConfig()
	cfg.Limits.MaxBodyMemory = 100 << 10
	s := newServer(t, cfg, newNode())
	if w := do(s, "POST", "/v1/submissions/create", strings.Repeat(" ", 200<<10)+minimal); w.Code != 503 {
		t.Errorf("got %d %s, want 503", w.Code, w.Body)
	}
	if w := do(s, "POST", "/v1/submissions/create", minimal); w.Code != 200 || s.bodyMemory.InUse() != 0 {
		t.Errorf("afterwards: got status %d, %d bytes held, want 200 and 0", w.Code, s.bodyMemory.InUse())
	}
}

func TestConcurrentRequestsAreLimited(t *testing.T) {
	cfg := testConfig()
	cfg.Limits.MaxInFlight = 2
	n := newNode()
	n.hold = make(chan struct{})
	s := newServer(t, cfg, n)
	addr := listen(t, s)
	replies := make(chan int, 2)
	for range 2 {
		go func() {
			code, _ := post(t, addr, minimal)
			replies <- code
		}()
	}
	eventually(t, "both wait", func() bool { return s.inFlight.InUse() == 2 })
	code, text := post(t, addr, minimal)
	if code != 503 || !strings.Contains(text, "not_executed") {
		t.Errorf("the third: got %d %s, want 503 with %q", code, text, "not_executed")
	}
	close(n.hold)
	for range 2 {
		if code := <-replies; code != 200 {
			t.Errorf("got status %d, want 200", code)
		}
	}
	eventually(t, "slots are given back", func() bool { return s.inFlight.InUse() == 0 })
}

func TestARequestWithSeveralStepsTakesOneSlot(t *testing.T) {
	cfg := testConfig()
	cfg.Limits.MaxInFlight = 2
	s := newServer(t, cfg, newNode())
	assert.Equal(t, "status", do(s, "POST", "/v1/drivers/dry-run?replace=true", minimal).Code, 200)
	assert.Equal(t, "slots in use afterwards", s.inFlight.InUse(), 0)
}

func TestASlowBodyHoldsNoSlotAndEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := testConfig()
		cfg.Limits.MaxInFlight = 1
		cfg.Limits.ReadTimeout = 300 * time.Millisecond
		s := newServer(t, cfg, newNode())
		addr := listenPipe(t, s)
		slow := dial(t, addr)
		fmt.Fprintf(slow, "POST /v1/submissions/create HTTP/1.1\r\nHost: h\r\nContent-Length: 1000\r\n\r\n{")
		if code, text := post(t, addr, minimal); code != 200 {
			t.Errorf("beside a slow client: status %d, body %s", code, text)
		}
		reply, _ := io.ReadAll(slow)
		if !bytes.HasPrefix(reply, []byte("HTTP/1.1 400")) {
			t.Errorf("the slow client got %.60q", reply)
		}
	})
}

// The response takes memory until it is read, so it counts until then.
func TestASlowReaderHoldsASlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, testConfig(), newNode())
		addr := listenPipe(t, s)
		for range 50 {
			do(s, "POST", "/v1/submissions/create", minimal)
		}
		for i, path := range []string{"/v1/drivers", "/v1/openapi.json"} {
			fmt.Fprintf(dial(t, addr), "GET %s HTTP/1.1\r\nHost: h\r\n\r\n", path)
			synctest.Wait()
			if n := s.inFlight.InUse(); n != i+1 {
				t.Errorf("%d requests with the unread %s", n, path)
			}
		}
		time.Sleep(s.cfg.Limits.WriteTimeout)
		synctest.Wait()
		if n := s.inFlight.InUse(); n != 0 {
			t.Errorf("%d requests after the time limit", n)
		}
	})
}

func TestAnotherPortLimitsEachWriteAndNotTheWholeResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, testConfig(), newNode())
		limit := s.cfg.Limits.WriteTimeout
		port := s.Port(s.GuardReads(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			for range 3 {
				time.Sleep(limit + time.Second) // as a profile does
				_, _ = w.Write(make([]byte, 64<<10))
			}
		})))
		ln := newPipe()
		go port.Serve(ln)
		defer port.Close()
		r, err := http.Get("http://" + ln.addr)
		assert.NoError(t, err)
		defer r.Body.Close()
		if n, err := io.Copy(io.Discard, r.Body); n != 3*64<<10 || err != nil {
			t.Errorf("got %d bytes, %v, want %d", n, err, 3*64<<10)
		}
		fmt.Fprint(dial(t, ln.addr), "GET / HTTP/1.1\r\nHost: h\r\n\r\n")
		time.Sleep(10 * limit)
		synctest.Wait()
		if n := s.inFlight.InUse(); n != 0 {
			t.Errorf("%d requests of a client that does not read", n)
		}
		http.DefaultClient.CloseIdleConnections()
	})
}

// The previous reply's deadline must not apply to "100 Continue".
func TestALargeBodyMayWaitForAContinueOnAnOldConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := testConfig()
		cfg.Limits.WriteTimeout = 50 * time.Millisecond
		addr := listenPipe(t, newServer(t, cfg, newNode()))
		c := dial(t, addr)
		in := bufio.NewReader(c)
		head := fmt.Sprintf("POST /v1/submissions/create HTTP/1.1\r\nHost: h\r\nContent-Length: %d\r\n", len(minimal))
		fmt.Fprintf(c, "%s\r\n%s", head, minimal)
		first, err := http.ReadResponse(in, nil)
		assert.NoError(t, err)
		_, _ = io.Copy(io.Discard, first.Body)
		time.Sleep(2 * cfg.Limits.WriteTimeout) // let the old deadline pass
		fmt.Fprintf(c, "%sExpect: 100-continue\r\n\r\n", head)
		if line, err := in.ReadString('\n'); err != nil || !strings.Contains(line, "100 Continue") {
			t.Fatalf("got %q, %v, want it to contain %q", line, err, "100 Continue")
		}
		_, _ = in.ReadString('\n')
		fmt.Fprint(c, minimal)
		second, err := http.ReadResponse(in, nil)
		if err != nil || second.StatusCode != http.StatusOK {
			t.Fatalf("got %+v, %v, want status 200", second, err)
		}
	})
}

func TestAnIncompleteHeaderTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := testConfig()
		cfg.Limits.ReadHeaderTimeout = 200 * time.Millisecond
		addr := listenPipe(t, newServer(t, cfg, newNode()))
		c := dial(t, addr)
		fmt.Fprintf(c, "GET / HTTP/1.1\r\nHost: h\r\nX: ")
		if _, err := io.ReadAll(c); err != nil {
			t.Errorf("read: %v", err)
		}
	})
}

func TestALongHeaderIsRefused(t *testing.T) {
	cfg := testConfig()
	cfg.Limits.MaxHeaderBytes = 8 << 10
	c := dial(t, listen(t, newServer(t, cfg, newNode())))
	_, _ = fmt.Fprintf(c, "GET / HTTP/1.1\r\nHost: h\r\nX: %s\r\n\r\n", strings.Repeat("x", 64<<10))
	status, _ := bufio.NewReader(c).ReadString('\n') // may be lost when the connection is reset
	if status != "" && !strings.Contains(status, "431") {
		t.Errorf("reply to a header of 64 KiB: %q", status)
	}
}

func TestIdleConnectionsMakeRoomForNewOnes(t *testing.T) {
	cfg := testConfig()
	cfg.Limits.MaxConnections = 4
	s := newServer(t, cfg, newNode())
	addr := listen(t, s)
	idle := make([]net.Conn, 20)
	for i := range idle {
		idle[i] = dial(t, addr)
	}
	if code, text := post(t, addr, minimal); code != 200 {
		t.Errorf("got %d %s, want 200", code, text)
	}
	for i, c := range idle[:len(idle)-3] { // the request has had the fourth
		if _, err := io.ReadAll(c); err != nil && !strings.Contains(err.Error(), "reset") {
			t.Errorf("connection %d: got %v, want it closed or reset", i, err)
		}
	}
}

func TestShutdownLetsRequestsFinish(t *testing.T) {
	n := newNode()
	n.hold = make(chan struct{})
	s := newServer(t, testConfig(), n)
	addr := listen(t, s)
	reply := make(chan int, 1)
	go func() {
		code, _ := post(t, addr, minimal)
		reply <- code
	}()
	eventually(t, "the request is under way", func() bool { return s.inFlight.InUse() == 1 })
	down := make(chan error, 1)
	go func() { down <- s.Shutdown(context.Background()) }()
	<-s.stopping
	close(n.hold)
	if code := <-reply; code != 200 {
		t.Errorf("got status %d, want 200", code)
	}
	if err := <-down; err != nil {
		t.Errorf("Shutdown: %v", err)
	}
}

func TestMetricsAreByRouteAndNotByPath(t *testing.T) {
	reg := prometheus.NewRegistry()
	s, err := New(testConfig(), newNode(), nil, reg)
	assert.NoError(t, err)
	do(s, "POST", "/v1/submissions/create", minimal)
	do(s, "GET", "/v1/submissions/status/x", "")
	do(s, "BREW", "/coffee/1", "")
	families, err := reg.Gather()
	assert.NoError(t, err)
	var text strings.Builder
	for _, f := range families {
		for _, m := range f.Metric {
			text.WriteString(f.GetName())
			for _, l := range m.Label {
				text.WriteString(" " + l.GetValue())
			}
			text.WriteString("\n")
		}
	}
	for _, want := range []string{
		"ha_dispatcher_rest_requests_total 200 POST create\n", "ha_dispatcher_rest_requests_total 200 GET status\n",
		"ha_dispatcher_rest_requests_total 468 other error\n", "ha_dispatcher_rest_in_flight_requests\n",
		"ha_dispatcher_rest_request_duration_seconds create\n", "ha_dispatcher_rest_event_streams\n",
	} {
		if !strings.Contains(text.String(), want) {
			t.Errorf("no %q in\n%s", want, text.String())
		}
	}
	if _, err := New(testConfig(), newNode(), nil, reg); err == nil {
		t.Error("a second server with the same registry is accepted")
	}
}

func TestAClientCertificateIsAnIdentity(t *testing.T) {
	ca := storetest.NewAuthority(t)
	server, carol := ca.Issue(t.TempDir(), "server"), ca.Issue(t.TempDir(), "carol")
	cfg := testConfig()
	cfg.TLS = TLSConfig{CertFile: server.CertFile, KeyFile: server.KeyFile, ClientCAFile: server.CAFile}
	cfg.Auth.CertificateRoles = map[string]fsm.Role{"*": fsm.RoleOperate}
	n := newNode()
	addr := listen(t, newServer(t, cfg, n))
	for who, want := range map[string]int{"": 401, "carol": 200} {
		conf := &tls.Config{RootCAs: ca.Pool()}
		if who != "" {
			pair, err := tls.LoadX509KeyPair(carol.CertFile, carol.KeyFile)
			assert.NoError(t, err)
			conf.Certificates = []tls.Certificate{pair}
		}
		transport := &http.Transport{TLSClientConfig: conf}
		r, err := (&http.Client{Transport: transport}).Post("https://"+addr+"/v1/submissions/create", "", strings.NewReader(minimal))
		assert.NoError(t, err)
		r.Body.Close()
		transport.CloseIdleConnections()
		if r.StatusCode != want {
			t.Errorf("%q: status %d, want %d", who, r.StatusCode, want)
		}
	}
	if len(n.asked) != 1 || n.asked[0].User != "carol" {
		t.Errorf("got requests %+v, want one by carol", n.asked)
	}
}

func TestACertificateIsReadAgainWhenItChanges(t *testing.T) {
	ca, dir := storetest.NewAuthority(t), t.TempDir()
	files := ca.Issue(dir, "server")
	cfg := testConfig()
	cfg.TLS = TLSConfig{CertFile: files.CertFile, KeyFile: files.KeyFile}
	addr := listen(t, newServer(t, cfg, newNode()))
	serial := func() *big.Int {
		c, err := tls.Dial("tcp", addr, &tls.Config{InsecureSkipVerify: true}) //nolint:gosec // only looks at the certificate
		assert.NoError(t, err)
		defer c.Close()
		return c.ConnectionState().PeerCertificates[0].SerialNumber
	}
	first := serial()
	ca.Issue(dir, "server")
	eventually(t, "the second certificate is shown", func() bool { return serial().Cmp(first) != 0 })
	for _, broken := range []TLSConfig{
		{CertFile: "none", KeyFile: "none"}, {CertFile: files.CertFile, KeyFile: files.CAFile},
		{CertFile: files.CertFile, KeyFile: files.KeyFile, ClientCAFile: files.KeyFile},
	} {
		cfg.TLS = broken
		if _, err := New(cfg, newNode(), nil, nil); err == nil {
			t.Errorf("%+v: got no error, want one", broken)
		}
	}
}

// sparkPort serves the port for spark-submit on loopback, for one trusted network.
// It returns its log and a function that sends a request with ann's token to it.
func sparkPort(t *testing.T, network string) (*Server, *testutil.LogBuffer, func(method, path, body string) (int, string)) {
	cfg := testConfig()
	cfg.Auth.TokenFile = tokenFile(t, "ann:"+annsToken)
	cfg.Auth.TrustedNetworks = []netip.Prefix{netip.MustParsePrefix(network)}
	var log testutil.LogBuffer
	s, err := New(cfg, newNode(), slog.New(slog.NewTextHandler(&log, nil)), nil)
	assert.NoError(t, err)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	assert.NoError(t, err)
	done := make(chan error, 1)
	go func() { done <- s.ServeSpark(ln) }()
	client := &http.Client{Transport: &http.Transport{}}
	t.Cleanup(func() {
		client.CloseIdleConnections()
		s.Close()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return s, &log, func(method, path, body string) (int, string) {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), method, "http://"+ln.Addr().String()+path, strings.NewReader(body))
		assert.NoError(t, err)
		r.Header.Set("Authorization", "Bearer "+annsToken)
		reply, err := client.Do(r)
		assert.NoError(t, err)
		defer reply.Body.Close()
		text, _ := io.ReadAll(reply.Body)
		return reply.StatusCode, string(text)
	}
}

// The port for spark-submit takes submissions, and refuses every other route of the
// server, even with a token: it has come over plain HTTP.
func TestTheSparkPortServesSubmissionsAndNothingElse(t *testing.T) {
	s, _, ask := sparkPort(t, "127.0.0.0/8")
	var created api.SubmissionResponse
	code, text := ask("POST", "/v1/submissions/create", minimal)
	if err := json.Unmarshal([]byte(text), &created); err != nil || !created.Success {
		t.Fatalf("submission: got %d %s, want success", code, text)
	}
	anns := do(s, "POST", "/v1/submissions/create", minimal, "Authorization", "Bearer "+annsToken)
	var hers api.SubmissionResponse
	if err := json.Unmarshal(anns.Body.Bytes(), &hers); err != nil || !hers.Success {
		t.Fatalf("ann's submission: got %s, want success", anns.Body)
	}
	for path, want := range map[string]int{
		"POST /v1/submissions/kill/" + hers.SubmissionID:    403, // only her credentials may
		"GET /v1/submissions/status/" + hers.SubmissionID:   200,
		"POST /v1/submissions/kill/" + created.SubmissionID: 200,
		"GET /v1/submissions/status/../../drivers":          403,
		"GET /v1/submissions/%2e%2e/drivers":                403,
		"GET /":                                             403,
	} {
		method, path, _ := strings.Cut(path, " ")
		if code, text := ask(method, path, ""); code != want {
			t.Errorf("%s %s: status %d, want %d: %s", method, path, code, want, text)
		}
	}
	refused := 0
	for _, r := range s.routes {
		for method := range r.methods {
			if r.spark {
				continue
			}
			refused++
			if code, text := ask(method, strings.Replace(r.path, "{id}", "x", 1), minimal); code != 403 {
				t.Errorf("%s %s: got %d %s, want 403", method, r.path, code, text)
			}
		}
	}
	if refused < 10 {
		t.Errorf("only %d routes were tried", refused)
	}
}

func TestTheSparkPortServesOnlyTrustedNetworks(t *testing.T) {
	_, log, ask := sparkPort(t, "10.0.0.0/8")
	for _, path := range []string{"POST /v1/submissions/create", "GET /v1/submissions/status/x", "GET /v1/drivers"} {
		method, path, _ := strings.Cut(path, " ")
		if code, text := ask(method, path, minimal); code != 403 {
			t.Errorf("%s: got %d %s, want 403", path, code, text)
		}
	}
	const want = `msg=audit action="POST /v1/submissions/create"`
	if text := log.String(); strings.Count(text, want) != 1 || !strings.Contains(text, "outcome=not_executed status=403") {
		t.Errorf("got the log %s, want one line with %q, refused with status 403", text, want)
	}
}
