package client

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m, testutil.IgnoreClosing) }

// server sends its replies in order, and repeats the last one.
type server struct {
	*httptest.Server
	mu    sync.Mutex
	asked []heard
}

// heard is a request as received by the server.
type heard struct{ method, path, body, key string }

func (s *server) requests() []heard {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.asked)
}

type reply struct {
	status int
	body   string // "hang up": the connection is closed instead
}

func serve(t *testing.T, replies ...reply) *server {
	t.Helper()
	s := &server{}
	s.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		s.mu.Lock()
		answer := replies[min(len(s.asked), len(replies)-1)]
		s.asked = append(s.asked, heard{r.Method, r.URL.RequestURI(), string(body), r.Header.Get("Idempotency-Key")})
		s.mu.Unlock()
		if answer.body == "hang up" {
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(answer.status)
		fmt.Fprint(w, answer.body)
	}))
	t.Cleanup(s.Close)
	return s
}

func connect(t *testing.T, cfg Config) *Client {
	t.Helper()
	c, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

var (
	accepted    = reply{200, `{"action":"CreateSubmissionResponse","submissionId":"d-1","success":true,"serverSparkVersion":"3.5.1"}`}
	hangUp      = reply{body: "hang up"}
	noLeader    = reply{503, `{"action":"ErrorResponse","message":"no leader","outcome":"not_executed"}`}
	unknown     = reply{503, `{"action":"ErrorResponse","message":"lost","outcome":"unknown"}`}
	badRequest  = reply{400, `{"action":"ErrorResponse","message":"Malformed request: x"}`}
	queueFull   = reply{200, `{"action":"CreateSubmissionResponse","message":"Already reached maximum submission size","success":false}`}
	htmlPage    = reply{500, `<title>Error 500</title>`}
	gateway     = reply{502, ``}
	truncatedOK = reply{200, `{"action":`}
)

func TestASubmissionIsRepeatedOnlyWhereThatIsSafe(t *testing.T) {
	for name, c := range map[string]struct {
		key     string
		replies []reply
		asked   int
		want    error // nil: accepted
		status  int   // of an APIError
	}{
		"accepted":                         {"", []reply{accepted}, 1, nil, 0},
		"not executed, without a key":      {"", []reply{noLeader, accepted}, 2, nil, 0},
		"unknown, without a key":           {"", []reply{unknown, accepted}, 1, ErrOutcomeUnknown, 503},
		"unknown, with a key":              {"k", []reply{unknown, accepted}, 2, nil, 0},
		"connection lost, without a key":   {"", []reply{hangUp, accepted}, 1, ErrOutcomeUnknown, 0},
		"connection lost, with a key":      {"k", []reply{hangUp, hangUp, hangUp, accepted}, 4, nil, 0},
		"gateway error, without a key":     {"", []reply{gateway, accepted}, 1, ErrOutcomeUnknown, 502},
		"gateway error, with a key":        {"k", []reply{gateway, accepted}, 2, nil, 0},
		"refused":                          {"k", []reply{badRequest, accepted}, 1, nil, 400},
		"unknown, then refused":            {"k", []reply{unknown, badRequest}, 2, nil, 400},
		"queue full":                       {"", []reply{queueFull}, 1, nil, 200},
		"unknown, then queue full":         {"k", []reply{unknown, queueFull}, 2, ErrOutcomeUnknown, 200},
		"not executed, then queue full":    {"k", []reply{noLeader, queueFull}, 2, nil, 200},
		"not JSON":                         {"", []reply{htmlPage}, 1, ErrOutcomeUnknown, 500},
		"a proxy's 503, without a key":     {"", []reply{{503, "upstream connect error"}, accepted}, 1, ErrOutcomeUnknown, 503},
		"a proxy's 503 in JSON":            {"", []reply{{503, `{"message":"Service Unavailable"}`}, accepted}, 1, ErrOutcomeUnknown, 503},
		"a proxy's 503, then no token":     {"k", []reply{{503, ""}, {401, ""}}, 2, ErrOutcomeUnknown, 401},
		"a proxy's timeout":                {"", []reply{{408, ""}, accepted}, 1, ErrOutcomeUnknown, 408},
		"a proxy's login page":             {"k", []reply{{200, "<html>"}, accepted}, 1, ErrOutcomeUnknown, 200},
		"a gateway's own outcome":          {"", []reply{{503, `{"message":"no","outcome":"error"}`}, accepted}, 1, ErrOutcomeUnknown, 503},
		"unknown, then a gateway refuses":  {"k", []reply{unknown, {400, `{"message":"no"}`}}, 2, ErrOutcomeUnknown, 400},
		"unknown, then a proxy refuses":    {"k", []reply{unknown, {400, "<html>"}}, 2, ErrOutcomeUnknown, 400},
		"cut off, with a key":              {"k", []reply{truncatedOK, accepted}, 2, nil, 0},
		"success with an unreadable body":  {"", []reply{truncatedOK}, 1, ErrOutcomeUnknown, 0},
		"unknown, then authentication":     {"k", []reply{unknown, {401, ""}}, 2, ErrOutcomeUnknown, 401},
		"not executed three times, no key": {"", []reply{noLeader, noLeader, noLeader, accepted}, 4, nil, 0},
	} {
		t.Run(name, func(t *testing.T) {
			s := serve(t, c.replies...)
			got, err := connect(t, Config{Servers: []string{s.URL}}).Submit(context.Background(), api.CreateRequest{}, c.key)
			asked := s.requests()
			if len(asked) != c.asked {
				t.Errorf("asked %d times, want %d", len(asked), c.asked)
			}
			var refused *APIError
			if errors.As(err, &refused) != (c.status != 0) || refused != nil && refused.Status != c.status {
				t.Errorf("error %v, want one with status %d", err, c.status)
			}
			if errors.Is(err, ErrOutcomeUnknown) != (c.want != nil) {
				t.Errorf("error %v, want %v", err, c.want)
			}
			if c.want == nil && c.status == 0 && (err != nil || got.SubmissionID != "d-1") {
				t.Errorf("got %+v, %v, want the submission d-1", got, err)
			}
			for _, r := range asked {
				if r.key != c.key {
					t.Errorf("key %q, want %q", r.key, c.key)
				}
			}
		})
	}
}

func TestServersAreTriedInTurnAndTheGoodOneIsRemembered(t *testing.T) {
	down := netutil.ReserveAddr(t)
	leaderless := serve(t, noLeader)
	good := serve(t, accepted)
	c := connect(t, Config{Servers: []string{down, leaderless.URL, good.URL}})
	for range 3 {
		if _, err := c.Submit(context.Background(), api.CreateRequest{}, ""); err != nil {
			t.Fatal(err)
		}
	}
	if bad, good := len(leaderless.requests()), len(good.requests()); bad != 1 || good != 3 {
		t.Errorf("the leaderless server got %d requests and the healthy one %d, want 1 and 3", bad, good)
	}
}

// A node that is cut off does not know how its cluster is.
func TestClusterPrefersANodeThatKnowsTheLeader(t *testing.T) {
	cut, well := serve(t, reply{200, `{"leader":""}`}), serve(t, reply{200, `{"leader":"n2"}`})
	for _, servers := range [][]string{{cut.URL, well.URL}, {cut.URL}} {
		out, err := connect(t, Config{Servers: servers}).Cluster(t.Context())
		if err != nil || (out.Leader == "n2") != (len(servers) == 2) {
			t.Errorf("%v: got %+v, %v, want the leader n2 only with both servers", servers, out, err)
		}
	}
}

func TestWithoutAServerTheErrorNamesThemAll(t *testing.T) {
	a, b := netutil.ReserveAddr(t), netutil.ReserveAddr(t)
	_, err := connect(t, Config{Servers: []string{a, b}, RetryFor: -1}).Kill(context.Background(), "d-1", "")
	if !errors.Is(err, ErrUnavailable) || errors.Is(err, ErrOutcomeUnknown) || !strings.Contains(err.Error(), a) || !strings.Contains(err.Error(), b) {
		t.Errorf("got error %v, want only ErrUnavailable, naming %s and %s", err, a, b)
	}
}

// Neither a certificate of another CA nor the wrong scheme gets better by waiting.
func TestMisdirectedRequestsAreNotRepeated(t *testing.T) {
	secure, plain := httptest.NewUnstartedServer(http.NotFoundHandler()), httptest.NewUnstartedServer(http.NotFoundHandler())
	secure.Config.ErrorLog = log.New(io.Discard, "", 0)
	var tried atomic.Int32
	for _, s := range []*httptest.Server{secure, plain} {
		s.Config.ConnState = func(_ net.Conn, state http.ConnState) {
			if state == http.StateNew {
				tried.Add(1)
			}
		}
		defer s.Close()
	}
	secure.StartTLS()
	plain.Start()
	c := connect(t, Config{Servers: []string{secure.URL, "https://" + plain.Listener.Addr().String()}, RetryFor: time.Second})
	if _, err := c.Get(t.Context(), "d-1"); !errors.Is(err, ErrUnavailable) || tried.Load() != 2 {
		t.Errorf("got %d connections, error %v, want 2 and ErrUnavailable", tried.Load(), err)
	}
	for range c.Events(t.Context(), FromNow) {
	}
	if tried.Load() != 4 {
		t.Errorf("got %d connections for events, want 2", tried.Load()-2)
	}
}

func TestAnUnknownOutcomeIsNotForgottenWhenTheNextServerIsDown(t *testing.T) {
	s := serve(t, unknown)
	_, err := connect(t, Config{Servers: []string{s.URL, netutil.ReserveAddr(t)}, RetryFor: -1}).Submit(context.Background(),
		api.CreateRequest{}, "k")
	if !errors.Is(err, ErrOutcomeUnknown) || !errors.Is(err, ErrUnavailable) {
		t.Errorf("got error %v, want ErrOutcomeUnknown and ErrUnavailable", err)
	}
}

func TestARestoreWithoutAnAnswerMayHaveBeenExecuted(t *testing.T) {
	for rest, unknown := range map[string]bool{serve(t, hangUp).URL: true, "http://" + netutil.ReserveAddr(t): false} {
		node := serve(t, ledBy(rest))
		err := connect(t, Config{Servers: []string{node.URL}, RetryFor: -1}).RestoreSnapshot(t.Context(), strings.NewReader("archive"))
		if errors.Is(err, ErrUnavailable) == unknown || errors.Is(err, ErrOutcomeUnknown) != unknown {
			t.Errorf("got %v, want either ErrUnavailable or ErrOutcomeUnknown (the latter: %t)", err, unknown)
		}
	}
}

// piped returns a client that connects to its servers over pipes, for tests in
// which synctest controls the clock.
func piped(t *testing.T, answer func(net.Conn)) *Client {
	c := connect(t, Config{Servers: []string{"server:1"}, RetryFor: -1})
	c.http.HTTP.Transport.(*http.Transport).DialContext = func(context.Context, string, string) (net.Conn, error) {
		ours, theirs := net.Pipe()
		go answer(theirs)
		return ours, nil
	}
	return c
}

func TestRequestsEndOnTimeoutOrCancellation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := piped(t, func(server net.Conn) { _, _ = io.Copy(io.Discard, server) })
		if _, err := c.Submit(context.Background(), api.CreateRequest{}, ""); !errors.Is(err, ErrOutcomeUnknown) {
			t.Errorf("a hanging attempt: got %v, want ErrOutcomeUnknown", err)
		}
		if _, err := c.Cluster(context.Background()); !errors.Is(err, ErrUnavailable) || errors.Is(err, ErrOutcomeUnknown) {
			t.Errorf("a hanging read: got %v, want ErrUnavailable and not ErrOutcomeUnknown", err)
		}
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		if _, err := c.Cluster(ctx); !errors.Is(err, context.Canceled) {
			t.Errorf("a cancelled context: got %v, want context.Canceled", err)
		}
	})
}

// A mistyped name is reported at once.
func TestUnknownHostsAreNotAskedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connect(t, Config{Servers: []string{"server"}})
		c.http.HTTP.Transport.(*http.Transport).DialContext = func(context.Context, string, string) (net.Conn, error) {
			return nil, &net.DNSError{Err: "no such host", Name: "h", IsNotFound: true}
		}
		began := time.Now()
		if _, err := c.Cluster(t.Context()); !errors.Is(err, ErrUnavailable) || time.Since(began) > 0 {
			t.Errorf("got %v after %v, want ErrUnavailable at once", err, time.Since(began))
		}
		c.reached.Store(true) // the name was known, so it may be again
		if _, err := c.Cluster(t.Context()); !errors.Is(err, ErrUnavailable) || time.Since(began) < c.cfg.RetryFor {
			t.Errorf("got %v after %v, want ErrUnavailable after at least %v", err, time.Since(began), c.cfg.RetryFor)
		}
	})
}

func TestJoinWaitsUntilTheNodeHasCaughtUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := piped(t, func(server net.Conn) {
			defer server.Close()
			if _, err := http.ReadRequest(bufio.NewReader(server)); err != nil {
				t.Error(err)
			}
			time.Sleep(api.ClusterChangeLimit)
			fmt.Fprint(server, "HTTP/1.1 200 OK\r\nContent-Length: 15\r\n\r\n{\"leader\":\"n1\"}")
		})
		if _, err := c.Join(t.Context(), "n4", "h4:7177", true); err != nil {
			t.Error(err)
		}
	})
}

func TestAnUnknownDriverIsErrNotFound(t *testing.T) {
	s := serve(t, reply{200, `{"action":"SubmissionStatusResponse","driverState":"NOT_FOUND","submissionId":"x","success":false}`})
	if _, err := connect(t, Config{Servers: []string{s.URL}}).Status(context.Background(), "x"); !errors.Is(err, ErrNotFound) {
		t.Errorf("Status: got %v, want ErrNotFound", err)
	}
	s = serve(t, reply{404, `{"action":"ErrorResponse","message":"No driver has this id."}`})
	if _, err := connect(t, Config{Servers: []string{s.URL}}).Get(context.Background(), "x"); !errors.Is(err, ErrNotFound) {
		t.Errorf("Get: got %v, want ErrNotFound", err)
	}
}

func TestServerAddressesAreNormalizedToURLs(t *testing.T) {
	for in, want := range map[string]string{
		"h:1": "http://h:1", "http://h:1/": "http://h:1", "https://h:1": "https://h:1", "mesos://h:1": "http://h:1",
		"spark://h:1": "http://h:1", "[::1]:1": "http://[::1]:1", "ftp://h:1": "", "h:1/path": "http://h:1/path", "http://": "", "u:p@h:1": "",
		"h": "http://h:7077", "::1": "", "[::1]": "http://[::1]:7077", "spark://h": "http://h:7077", "http://h": "http://h",
		"https://h/a/b/": "https://h/a/b", "h/a": "http://h:7077/a", "http://h/a%2Fb": "http://h/a%2Fb", "http://h/a?b": "", "http://h/a#b": "", "/a": "",
	} {
		got, err := new(Client).baseURL(in)
		if got != want || (err == nil) != (want != "") {
			t.Errorf("%s: %q, %v; want %q", in, got, err, want)
		}
	}
	if got, _ := (&Client{cfg: Config{TLS: new(tls.Config)}}).baseURL("h:1"); got != "https://h:1" {
		t.Errorf("with TLS: got %s, want https://h:1", got)
	}
	if _, err := New(Config{}); err == nil {
		t.Error("a client without servers was created")
	}
}

// The token would otherwise cross the network in clear before the server can refuse the request.
func TestRemoteServersDefaultToHTTPSWithAToken(t *testing.T) {
	c, err := New(Config{Servers: []string{"h:1", "10.0.0.1:1", "127.0.0.1:1", "[::1]:1", "localhost:1", "http://h:1"}, Token: "t"})
	if err != nil {
		t.Fatal(err)
	}
	want := []string{"https://h:1", "https://10.0.0.1:1", "http://127.0.0.1:1", "http://[::1]:1", "http://localhost:1", "http://h:1"}
	if !slices.Equal(c.servers, want) {
		t.Errorf("got %q, want %v", c.servers, want)
	}
}

func TestAnUnreadableSuccessHasAnUnknownOutcome(t *testing.T) {
	c := connect(t, Config{Servers: []string{serve(t, truncatedOK).URL}})
	_, resubmit := c.Resubmit(t.Context(), "d-1", "")
	_, _, register := c.RegisterApp(t.Context(), api.Application{}, "", 0)
	if !errors.Is(resubmit, ErrOutcomeUnknown) || !errors.Is(register, ErrOutcomeUnknown) {
		t.Errorf("Resubmit = %v, RegisterApp = %v, want ErrOutcomeUnknown", resubmit, register)
	}
}

func TestEveryKindOfChangeIsRetriedUnderItsKey(t *testing.T) {
	ctx := t.Context()
	errorOf := func(_ any, err error) error { return err }
	for name, change := range map[string]func(*Client) error{
		"Replace":      func(c *Client) error { return errorOf(c.Replace(ctx, api.CreateRequest{}, "k")) },
		"Resubmit":     func(c *Client) error { return errorOf(c.Resubmit(ctx, "d-1", "k")) },
		"ResubmitOnce": func(c *Client) error { return errorOf(c.ResubmitOnce(ctx, "d-1", "k")) },
		"SetQuota":     func(c *Client) error { return errorOf(c.SetQuota(ctx, api.QuotaChange{})) },
		"RunSchedule":  func(c *Client) error { return errorOf(c.RunSchedule(ctx, "s")) },
	} {
		first, second := serve(t, unknown), serve(t, accepted)
		if err := change(connect(t, Config{Servers: []string{first.URL, second.URL}})); err != nil {
			t.Fatalf("%s: got %v, want the second server to accept it", name, err)
		}
		if a, b := first.requests()[0], second.requests()[0]; a.key == "" || a != b {
			t.Errorf("%s sent %+v and then %+v, want the same request with a key", name, a, b)
		}
	}
}

func TestADryRunIsRepeatedAfterALostResponse(t *testing.T) {
	c := connect(t, Config{Servers: []string{serve(t, hangUp).URL, serve(t, reply{200, "{}"}).URL}})
	if _, err := c.DryRun(t.Context(), api.CreateRequest{}); err != nil {
		t.Error(err)
	}
}

// Clients that share a configuration would otherwise race.
func TestTheCallersTLSConfigIsNotChanged(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}") }))
	defer server.Close()
	shared := &tls.Config{RootCAs: x509.NewCertPool()}
	shared.RootCAs.AddCert(server.Certificate())
	c, err := New(Config{Servers: []string{server.URL}, TLS: shared})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Cluster(t.Context()); err != nil || shared.NextProtos != nil {
		t.Errorf("got %v and the protocols %q, want neither", err, shared.NextProtos)
	}
}

func TestTheErrorForAServerWithAPasswordDoesNotShowIt(t *testing.T) {
	for _, server := range []string{
		"https://ann:hunter2@h", "ann:hunter2@h:7077", "htps://ann:hunter2@h", "https://ann:hunter2/x@h", "https://ann:hunter2,x@h",
	} {
		if _, err := New(Config{Servers: strings.Split(server, ",")}); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("New with %s = %v, want an error without the password", server, err)
		}
	}
}
