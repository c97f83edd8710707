package localmesos_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/encoding/codecs"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"

	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

const subscribeJSON = `{"type":"SUBSCRIBE","subscribe":{"framework_info":{"user":"u","name":"n"}}}`

// These texts are from a real Mesos 1.11.
func TestInvalidCallsAreRefused(t *testing.T) {
	m := localmesos.ForTest(t, localmesos.Options{})
	f := subscribe(t, m.Addr(), codecs.MediaTypeJSON, aware())
	id := fmt.Sprintf(`"framework_id":{"value":%q}`, f.id)
	for _, c := range []struct {
		name, method, contentType, accept, stream, body string
		status                                          int
		text                                            string
	}{
		{"no content type", "POST", "", "", "", "x", 400, "Expecting 'Content-Type' to be present"},
		{"other content type", "POST", "text/plain", "", "", "x", 415, "Expecting 'Content-Type' of application/json or application/x-protobuf"},
		{"other method", "GET", "", "", "", "", 405, "405 Method Not Allowed. Expecting one of { 'POST' }, but received 'GET'."},
		{"not JSON", "POST", "application/json", "", "", "{", 400, "Failed to parse body into JSON"},
		{"JSON of another kind", "POST", "application/json", "", "", "[]", 400, "Failed to convert JSON into Call protobuf"},
		{"wrong type of a field", "POST", "application/json", "", "", `{"type":7.5}`, 400, "Failed to convert JSON into Call protobuf"},
		{"not protobuf", "POST", "application/x-protobuf", "", "", "\xff\xff", 400, "Failed to parse body into Call protobuf"},
		{"no type", "POST", "application/json", "", "", `{}`, 400, "Failed to validate scheduler::Call: Expecting 'type' to be present"},
		{"no framework id", "POST", "application/json", "", "", `{"type":"REVIVE"}`, 400, "Failed to validate scheduler::Call: Expecting 'framework_id' to be present"},
		{"no content", "POST", "application/json", "", "", `{"type":"KILL",` + id + `}`, 400, "Failed to validate scheduler::Call: Expecting 'kill' to be present"},
		{"no user", "POST", "application/json", "", "", `{"type":"SUBSCRIBE","subscribe":{"framework_info":{"name":"n"}}}`, 400, "Missing required fields: subscribe.framework_info.user"},
		{"two ids", "POST", "application/json", "", "", strings.Replace(subscribeJSON, "{", `{"framework_id":{"value":"a"},`, 1), 400, "'framework_id' differs from 'subscribe.framework_info.id'"},
		{"not acceptable", "POST", "application/json", "text/plain", "", subscribeJSON, 406, "Expecting 'Accept' to allow 'application/x-protobuf' or 'application/json'"},
		{"subscription on a stream", "POST", "application/json", "", "x", subscribeJSON, 400, "Subscribe calls should not include the 'Mesos-Stream-Id' header"},
		{"unknown framework", "POST", "application/json", "", "x", `{"type":"REVIVE","framework_id":{"value":"x"}}`, 400, "Framework cannot be found"},
		{"no stream id", "POST", "application/json", "", "", `{"type":"REVIVE",` + id + `}`, 400, "All non-subscribe calls should include the 'Mesos-Stream-Id' header"},
		{"wrong stream id", "POST", "application/json", "", "other", `{"type":"REVIVE",` + id + `}`, 400, "The stream ID 'other' included in this request didn't match the stream ID currently associated with framework ID " + f.id},
		{"too big", "POST", "application/json", "", "", strings.Repeat(" ", 64<<20+1), 413, "Body exceeds"},
	} {
		t.Run(c.name, func(t *testing.T) {
			r, _ := http.NewRequestWithContext(t.Context(), c.method, m.URL()+"/api/v1/scheduler", strings.NewReader(c.body))
			for name, v := range map[string]string{"Content-Type": c.contentType, "Accept": c.accept, "Mesos-Stream-Id": c.stream} {
				if v != "" {
					r.Header.Set(name, v)
				}
			}
			resp, err := do(r)
			assert.NoError(t, err)
			defer resp.Body.Close()
			body, _ := io.ReadAll(resp.Body)
			if resp.StatusCode != c.status || !strings.Contains(string(body), c.text) {
				t.Errorf("%d %q, want %d %q", resp.StatusCode, body, c.status, c.text)
			}
		})
	}
}

// A page can point its own host name at this machine, and then talk to Mesos like any client.
func TestRequestsFromWebPagesAreRefused(t *testing.T) {
	m := localmesos.ForTest(t, localmesos.Options{})
	for _, c := range []struct {
		host, origin string
		status       int
	}{
		{"page.example", "http://page.example", 403},
		{"page.example:5050", "", 403},
		{m.Addr(), "http://page.example", 403},
		{m.Addr(), "", 400},
		{"localhost:5050", "", 400},
		{"[::1]:5050", "", 400},
	} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, m.URL()+"/api/v1/scheduler", strings.NewReader("{}"))
		assert.NoError(t, err)
		r.Host = c.host
		r.Header.Set("Content-Type", "application/json")
		if c.origin != "" {
			r.Header.Set("Origin", c.origin)
		}
		resp, err := do(r)
		assert.NoError(t, err)
		resp.Body.Close()
		if resp.StatusCode != c.status {
			t.Errorf("host %s, origin %q: status %d, want %d", c.host, c.origin, resp.StatusCode, c.status)
		}
	}
}

func TestInvalidSubscriptionsAreRefused(t *testing.T) {
	m := localmesos.ForTest(t, localmesos.Options{})
	role := func(r string) *mesos.FrameworkInfo { i := plainInfo(); i.Role = &r; return i }
	roles := func(r ...string) *mesos.FrameworkInfo { i := aware(); i.Roles = r; return i }
	endless := 1e10
	for text, info := range map[string]*mesos.FrameworkInfo{
		"'FrameworkInfo.role' is not a valid role: Role '/bad' cannot start with a slash":                        role("/bad"),
		"'FrameworkInfo.role' is not a valid role: Role component '-a' is invalid because it starts with a dash": role("-a"),
		"'FrameworkInfo.role' is not a valid role: Role names cannot be the empty string":                        role(""),
		"'FrameworkInfo.roles' contains duplicate items: { a }":                                                  roles("a", "a"),
		"'FrameworkInfo.roles' contains invalid role: Role 'a/..' cannot include '..' as a component":            roles("a/.."),
		"'FrameworkInfo.roles' must not be set when the framework is not MULTI_ROLE capable":                     {User: "u", Name: "n", Roles: []string{"a"}},
		"The framework failover_timeout (1e+10) is invalid":                                                      {User: "u", Name: "n", FailoverTimeout: &endless},
		"'FrameworkInfo.role' must not be set when the framework is MULTI_ROLE capable":                          func() *mesos.FrameworkInfo { i := aware(); r := "a"; i.Role = &r; return i }(),
		"Role component 'a b' is invalid because it contains backspace or whitespace":                            role("a b"),
		"'FrameworkInfo.roles' contains invalid role: Role 'a//b' cannot contain two adjacent slashes":           roles("a//b"),
	} {
		f := connect(t, m.Addr(), codecs.MediaTypeJSON, info)
		if got := f.next(scheduler.Event_ERROR).Error.Message; !strings.Contains(got, text) {
			t.Errorf("error %q, want %q", got, text)
		}
		f.ended()
	}
}

func TestHeartbeatsFollowTheSubscribedEvent(t *testing.T) {
	m := localmesos.ForTest(t, localmesos.Options{HeartbeatInterval: 30 * time.Millisecond})
	for _, media := range bothMedia {
		t.Run(string(media), func(t *testing.T) {
			f := connect(t, m.Addr(), media, aware())
			s := (<-f.events).Subscribed
			assert.Equal(t, "the heartbeat interval in seconds", s.GetHeartbeatIntervalSeconds(), 0.03)
			if s.GetFrameworkID().GetValue() == "" {
				t.Errorf("the framework ID: got none in %v, want one", s)
			}
			i := s.GetMasterInfo()
			assert.Equal(t, "the master's version", i.GetVersion(), "1.11.0")
			assert.Equal(t, "the master's IP address", i.GetIP(), 16777343)
			assert.Equal(t, "the master's host name", i.Address.GetHostname(), "127.0.0.1")
			for range 3 {
				f.next(scheduler.Event_HEARTBEAT)
			}
		})
	}
}

func TestAcceptHeaderChoosesTheEncoding(t *testing.T) {
	m := localmesos.ForTest(t, localmesos.Options{})
	for accept, want := range map[string]string{
		"": "application/json", "*/*": "application/json", "application/x-protobuf": "application/x-protobuf",
		"text/html, application/x-protobuf;q=0.5":  "application/x-protobuf",
		"application/x-protobuf, application/json": "application/json",
	} {
		ctx, cancel := context.WithCancel(t.Context())
		r := newRequest(t, ctx, m.Addr(), codecs.MediaTypeJSON, []byte(subscribeJSON))
		r.Header.Del("Accept")
		if accept != "" {
			r.Header.Set("Accept", accept)
		}
		resp, err := do(r)
		assert.NoError(t, err)
		if got := resp.Header.Get("Content-Type"); got != want {
			t.Errorf("Accept %q: %q, want %q", accept, got, want)
		}
		cancel()
		resp.Body.Close()
	}
}

func TestSchedulersNeedValidCredentials(t *testing.T) {
	m := localmesos.ForTest(t, localmesos.Options{Credentials: map[string]string{"spark": "secret", "other": "word"}})
	info := `{"user":"u","name":"n","principal":"other"}`
	for _, c := range []struct {
		name, user, password, body string
		status                     int
	}{
		{"none", "", "", subscribeJSON, 401},
		{"wrong secret", "spark", "word", subscribeJSON, 401},
		{"unknown principal", "nobody", "", subscribeJSON, 401},
		{"right", "spark", "secret", subscribeJSON, 200},
		{"another's principal", "spark", "secret", `{"type":"SUBSCRIBE","subscribe":{"framework_info":` + info + `}}`, 400},
	} {
		t.Run(c.name, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			r := newRequest(t, ctx, m.Addr(), codecs.MediaTypeJSON, []byte(c.body))
			if c.user != "" {
				r.SetBasicAuth(c.user, c.password)
			}
			resp, err := do(r)
			assert.NoError(t, err)
			defer resp.Body.Close()
			if resp.StatusCode != c.status {
				t.Errorf("%s, want %d", resp.Status, c.status)
			}
			if c.status == 401 && resp.Header.Get("WWW-Authenticate") != `Basic realm="mesos-master-scheduler"` {
				t.Errorf("WWW-Authenticate: %q", resp.Header.Get("WWW-Authenticate"))
			}
		})
	}
}

// Whoever reaches a Mesos with credentials needs them for everything but its health.
func TestCredentialsGuardEveryEndpoint(t *testing.T) {
	m := localmesos.ForTest(t, localmesos.Options{Credentials: map[string]string{"spark": "secret"}})
	for request, want := range map[string]int{ // with the secret
		"GET /health": 200, "GET /version": 200, "GET /redirect": 307, "GET /master/health": 200,
		"GET /state": 200, "GET /master/slaves": 200, "GET /metrics/snapshot": 200, "GET /slave(1)/state": 200,
		"GET /files/browse?path=" + m.WorkDir(): 200, "GET /files/read?path=" + m.WorkDir(): 400, "GET /files/download?path=x": 404,
		"POST /api/v1": 400, "POST /maintenance/schedule": 400, "POST /slave(1)/api/v1": 400, "POST /api/v1/scheduler": 400,
		"GET /health/../state": 307, "GET /none": 404,
	} {
		method, path, _ := strings.Cut(request, " ")
		for _, secret := range []string{"", "wrong", "secret"} {
			r, err := http.NewRequestWithContext(t.Context(), method, m.URL()+path, nil)
			assert.NoError(t, err)
			r.Host = "m1:5050"
			if secret != "" {
				r.SetBasicAuth("spark", secret)
			}
			resp, err := http.DefaultTransport.RoundTrip(r)
			assert.NoError(t, err)
			resp.Body.Close()
			expected := want
			if open := strings.HasSuffix(path, "/health") || path == "/version" || path == "/redirect"; secret != "secret" && !open {
				expected = 401
			}
			if resp.StatusCode != expected {
				t.Errorf("%s with secret %q: %s, want %d", request, secret, resp.Status, expected)
			}
		}
	}
}

func TestUpdateFrameworkChangesRoles(t *testing.T) {
	_, f := start(t, localmesos.Options{Agents: 1, Resources: "cpus(eng):2;mem(eng):512"})
	info := *f.info
	info.Roles = []string{"eng"}
	update := func(info mesos.FrameworkInfo, status int, text string) {
		t.Helper()
		got, body, err := f.post(&scheduler.Call{Type: scheduler.Call_UPDATE_FRAMEWORK, UpdateFramework: &scheduler.Call_UpdateFramework{FrameworkInfo: info}})
		if err != nil || got != status || !strings.HasPrefix(body, text) {
			t.Errorf("%d %q %v, want %d %q", got, body, err, status, text)
		}
	}
	bad := info
	bad.Roles = []string{"/x"}
	update(bad, 400, "Supplied FrameworkInfo is not valid: ")
	bad = info
	bad.User = "somebody else"
	update(bad, 400, "FrameworkInfo update is not valid: Updating 'FrameworkInfo.user' is unsupported")
	update(info, 200, "")
	if o := f.offer(); o.AllocationInfo.GetRole() != "eng" {
		t.Errorf("offer: %v", o)
	}
}

func TestStartRefusesBadOptions(t *testing.T) {
	for text, opts := range map[string]localmesos.Options{
		"not host:port":           {Addr: "here"},
		"agents: want 1 to 1000":  {Agents: 5000},
		"want name:value":         {Resources: "cpus"},
		"is not a number":         {Resources: "cpus:many"},
		"want begin-end":          {Resources: "ports:[9-1]"},
		"attribute \"rack\"":      {Attributes: "rack"},
		"options for 2 agents":    {Agents: 1, AgentOptions: make([]localmesos.AgentOptions, 2)},
		"negative duration":       {HeartbeatInterval: -1},
		"choose another port":     {Addr: "192.0.2.1:1"},
		"cannot start with a sla": {Resources: "cpus(/x):1"},
	} {
		m, err := localmesos.Start(t.Context(), opts)
		if err == nil {
			m.Close()
			t.Errorf("no error, want %q", text)
		} else if !strings.Contains(err.Error(), text) {
			t.Errorf("%v, want %q", err, text)
		}
	}
}

func TestStandbysRedirectToTheLeader(t *testing.T) {
	m := localmesos.ForTest(t, localmesos.Options{Standbys: []string{"127.0.0.1:0"}})
	first, second := m.Addrs()[0], m.Addrs()[1]
	ask := func(addr, path string) (status int, location, body string) {
		t.Helper()
		method := http.MethodGet
		if path == "/api/v1/scheduler" {
			method = http.MethodPost
		}
		r, _ := http.NewRequestWithContext(t.Context(), method, "http://"+addr+path, nil)
		resp, err := do(r)
		assert.NoError(t, err)
		defer resp.Body.Close()
		b, _ := io.ReadAll(resp.Body)
		return resp.StatusCode, resp.Header.Get("Location"), string(b)
	}
	redirected := func(addr, path, want string) {
		t.Helper()
		if status, location, _ := ask(addr, path); status != http.StatusTemporaryRedirect || location != want {
			t.Errorf("%s: %d %q, want %q", path, status, location, want)
		}
	}
	redirected(second, "/api/v1/scheduler", "//"+first+"/api/v1/scheduler")
	redirected(second, "/master/state", "//"+first+"/master/state")
	redirected(first, "/master/redirect", "//"+first)

	f := subscribe(t, first, codecs.MediaTypeProtobuf, aware())
	assert.NoError(t, m.FailoverTo(t.Context(), second))
	f.ended()
	redirected(first, "/api/v1/scheduler", "//"+second+"/api/v1/scheduler")
	redirected(first, "/redirect", "//"+second)
	subscribe(t, second, codecs.MediaTypeProtobuf, f.info).offer()

	m.StopMaster()
	for _, addr := range m.Addrs() {
		status, _, body := ask(addr, "/api/v1/scheduler")
		assert.Equal(t, "the status without a leader", status, http.StatusServiceUnavailable)
		assert.Equal(t, "the body without a leader", body, "No leader elected")
	}
	if err := m.FailoverTo(t.Context(), "127.0.0.1:1"); err == nil {
		t.Error("failover to nowhere")
	}
	assert.NoError(t, m.FailoverTo(t.Context(), first))
	subscribe(t, first, codecs.MediaTypeProtobuf, f.info).offer()
}
