package rest

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// withCertificate adds a verified client certificate.
func withCertificate(r *http.Request, name string) {
	c := &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotAfter: time.Now().Add(time.Hour)}
	r.TLS = &tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{c}}}
}

// guarded returns a server that asks everybody for credentials, except in 10.1.0.0/16.
// The certificates "read", "submit" and "operate" have these roles.
func guarded(t *testing.T) *Server {
	cfg := testConfig()
	cfg.Auth.TokenFile, cfg.Auth.AnonymousReads = tokenFile(t, "ann:"+annsToken), false
	cfg.Auth.TrustedNetworks = []netip.Prefix{netip.MustParsePrefix("10.1.0.0/16")}
	cfg.Auth.CertificateRoles = map[string]fsm.Role{"read": fsm.RoleRead, "submit": fsm.RoleSubmit, "sue": fsm.RoleSubmit, "operate": fsm.RoleOperate}
	return newServer(t, cfg, newNode())
}

func TestEveryRouteAsksForItsRole(t *testing.T) {
	s := guarded(t)
	ask := func(method, path string, prepare func(*http.Request)) int {
		ctx, cancel := context.WithCancel(t.Context())
		cancel() // ends event streams
		r := httptest.NewRequestWithContext(ctx, method, strings.Replace(path, "{id}", "x", 1), strings.NewReader("{}"))
		prepare(r)
		w := httptest.NewRecorder()
		s.ServeHTTP(w, r)
		return w.Code
	}
	for path, item := range document(t).Paths.Map() {
		for method, operation := range item.Operations() {
			if method == http.MethodHead {
				continue // as GET
			}
			text, _ := operation.Extensions["x-role"].(string)
			needed := fsm.Role(text)
			if _, err := fsm.ParseRole(text); err != nil && needed != rolePublic {
				t.Errorf("%s %s: x-role: %v", method, path, err)
			}
			public := needed == rolePublic
			for _, role := range []fsm.Role{fsm.RoleRead, fsm.RoleSubmit, fsm.RoleOperate} {
				refused := ask(method, path, func(r *http.Request) { withCertificate(r, string(role)) }) == http.StatusForbidden
				if refused == (public || role.Includes(needed)) {
					t.Errorf("%s %s needs %s; with the role %s: refused = %t, want %t", method, path, needed, role, refused, !refused)
				}
			}
			if refused := ask(method, path, func(*http.Request) {}) == http.StatusUnauthorized; refused == public {
				t.Errorf("%s %s without credentials is refused: %t", method, path, refused)
			}
			refused := ask(method, path, func(r *http.Request) { r.RemoteAddr = "10.1.0.1:5" }) == http.StatusUnauthorized
			if refused == (public || strings.HasPrefix(path, "/v1/submissions/")) {
				t.Errorf("%s %s from a trusted network: refused = %t, want %t", method, path, refused, !refused)
			}
		}
	}
}

func TestSubmittersMayKillOnlyTheirOwnDrivers(t *testing.T) {
	s := guarded(t)
	ask := func(who, path, body string) *httptest.ResponseRecorder {
		r := httptest.NewRequest(http.MethodPost, path, strings.NewReader(body))
		if r.RemoteAddr = "10.1.0.1:5"; who != "" {
			withCertificate(r, who)
		}
		w := httptest.NewRecorder()
		s.ServeHTTP(w, r)
		return w
	}
	submit := func(who string) string {
		var created api.SubmissionResponse
		w := ask(who, "/v1/submissions/create", minimal)
		if err := json.Unmarshal(w.Body.Bytes(), &created); err != nil || !created.Success {
			t.Fatalf("submission by %q: got %d %s, want success", who, w.Code, w.Body)
		}
		return created.SubmissionID
	}
	for _, c := range []struct {
		killer, owner string
		status        int
	}{
		{"sue", "sue", 200}, {"sue", "submit", 403}, {"sue", "", 403}, {"", "sue", 403}, {"", "", 200}, {"operate", "sue", 200}, {"operate", "", 200}, {"read", "sue", 403},
	} {
		id := submit(c.owner)
		again := c.status
		if again == 200 {
			again = 201
		}
		if c.killer == "" {
			again = 401 // not a route for spark-submit
		}
		if w := ask(c.killer, "/v1/drivers/"+id+"/resubmit", ""); w.Code != again {
			t.Errorf("%q submits the driver of %q again: status %d, want %d: %s", c.killer, c.owner, w.Code, again, w.Body)
		}
		if w := ask(c.killer, "/v1/submissions/kill/"+id, ""); w.Code != c.status {
			t.Errorf("%q kills the driver of %q: status %d, want %d: %s", c.killer, c.owner, w.Code, c.status, w.Body)
		}
	}
}

// early does not know drivers yet that are being submitted.
type early struct{ *node }

func (early) Driver(context.Context, string, dispatcher.Consistency) (*fsm.Driver, error) {
	return nil, dispatcher.ErrNotFound
}

// Ids can be guessed, so somebody may ask for the next driver before it is there.
func TestTheDriverOfAnotherCannotBeKilledTheMomentItIsSubmitted(t *testing.T) {
	n := newNode()
	cfg := testConfig()
	cfg.Auth.TokenFile = tokenFile(t, "ann:"+annsToken)
	cfg.Auth.CertificateRoles = map[string]fsm.Role{"sue": fsm.RoleSubmit}
	s := newServer(t, cfg, early{n})
	var created api.SubmissionResponse
	assert.NoError(t, json.Unmarshal(do(s, "POST", "/v1/submissions/create", minimal, "Authorization", "Bearer "+annsToken).Body.Bytes(),
		&created))
	for path, want := range map[string]int{"/v1/submissions/kill/" + created.SubmissionID: 200, "/v1/drivers/" + created.SubmissionID + "/resubmit": 404} {
		r := httptest.NewRequest(http.MethodPost, path, nil)
		withCertificate(r, "sue")
		w := httptest.NewRecorder()
		if s.ServeHTTP(w, r); w.Code != want || strings.Contains(w.Body.String(), `"success" : true`) {
			t.Errorf("%s: got %d %s, want %d without %q", path, w.Code, w.Body, want, `"success" : true`)
		}
	}
	if d, _ := n.state.Driver(created.SubmissionID); d.State != fsm.DriverQueued {
		t.Errorf("the driver is %s, want QUEUED", d.State)
	}
}

// A connection can outlive the certificate that it began with.
func TestACertificateExpiresOnOpenConnections(t *testing.T) {
	s := guarded(t)
	r := httptest.NewRequest(http.MethodGet, "/v1/tokens", nil)
	withCertificate(r, "operate")
	for _, want := range []int{200, 401} {
		w := httptest.NewRecorder()
		if s.ServeHTTP(w, r); w.Code != want {
			t.Errorf("status %d, want %d", w.Code, want)
		}
		r.TLS.VerifiedChains[0][0].NotAfter = time.Now()
	}
}

func TestACertificateWithoutACommonNameUsesItsAlternativeName(t *testing.T) {
	id, _ := url.Parse("spiffe://example/etl")
	for want, c := range map[string]*x509.Certificate{
		"ann": {Subject: pkix.Name{CommonName: "ann"}, DNSNames: []string{"h1"}}, "h1": {DNSNames: []string{"h1", "h2"}}, "spiffe://example/etl": {URIs: []*url.URL{id}}, "": {},
	} {
		if got := certificateName(c); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestCertificatesHaveTheRolesOfTheConfiguration(t *testing.T) {
	listed := map[string]fsm.Role{"ann": fsm.RoleOperate, "*": fsm.RoleRead}
	for _, c := range []struct {
		roles map[string]fsm.Role
		name  string
		want  fsm.Role
	}{
		{nil, "ann", ""}, {listed, "", ""},
		{listed, "ann", fsm.RoleOperate}, {listed, "bob", fsm.RoleRead},
		{map[string]fsm.Role{"ann": fsm.RoleSubmit}, "bob", ""},
	} {
		if got := (AuthConfig{CertificateRoles: c.roles}).callerByCertificate(c.name); got.role != c.want {
			t.Errorf("%v, %q: role %q, want %q", c.roles, c.name, got.role, c.want)
		}
	}
}

func TestOutputAndFilesNeedCredentialsEvenIfOtherReadsDoNot(t *testing.T) {
	h := newHost()
	h.app(t, "a", 3)
	for _, state := range []fsm.TaskState{fsmpb.TaskRunning, fsmpb.TaskFailed, fsmpb.TaskFinished} {
		executor := h.launch("a")
		h.says("a", executor, "output")
		h.status("a", executor, fsmpb.TaskRunning, "")
		h.status("a", executor, state, "")
	}
	cfg := hostConfig(h)
	cfg.Auth.TokenFile = tokenFile(t, "root:"+annsToken)
	s := newServer(t, cfg, h.node)
	for path, want := range map[string]int{
		"drivers": 200, "apps/a": 200, "apps/a/executors/1/failure": 200,
		"drivers/d/logs": 401, "files": 401, "files/" + listedFile: 401,
		"apps/a/executors/0/logs": 401, "apps/a/executors/0/failure": 401, "apps/a/executors/2/failure": 401,
	} {
		assert.Equal(t, path, statusOf(s, "GET /v1/"+path, ""), want)
	}
	assert.Equal(t, "a token with another scheme", statusOf(s, "GET /v1/files", "", "Authorization", "Digest "+annsToken), 401)

	h.apply("", fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: "b", FrameworkId: "f", Totals: []*fsm.ProfileTotal{{Total: 1}}})
	h.subscribe("b")
	h.says("b", h.launch("b"), "output")
	h.status("b", "0", fsmpb.TaskRunning, "")
	assert.Equal(t, "an application that is not hosted", statusOf(s, "GET /v1/apps/b/executors/0/logs", "", h.login(t, "ci", "read")...), 404)
}

// scheduleOf creates the schedule "s".
func (n *node) scheduleOf(t *testing.T, user string) {
	t.Helper()
	when := dispatcher.ScheduleTimes{Cron: "@daily", Timezone: "UTC"}
	job := launch.Submission{AppResource: "app.jar", Properties: map[string]string{"spark.app.name": "job"}}
	_, err := n.SetSchedule(t.Context(), "s", when, job, 0, dispatcher.Request{User: user})
	assert.NoError(t, err)
}

// afterView is a node on which something happens just after each read.
type afterView struct {
	*node
	happen func()
}

func (n afterView) View(ctx context.Context, c dispatcher.Consistency) (*fsm.View, error) {
	defer n.happen()
	return n.node.View(ctx, c)
}

func TestTheFormerOwnerOfAScheduleCannotChangeIt(t *testing.T) {
	n := newNode()
	n.scheduleOf(t, "ann")
	ann := n.login(t, "ann", fsm.RoleSubmit)
	n.behind = n.state.View()
	cfg := testConfig()
	cfg.Auth.TokenFile = tokenFile(t, "root:"+annsToken)
	s := newServer(t, cfg, afterView{n, func() { n.apply("", fsmpb.NumberGiveSchedule, &fsmpb.GiveSchedule{Name: "s", Owner: "bob"}) }})
	assert.Equal(t, "while it is given away", statusOf(s, "POST /v1/schedules/s/update", `{"keep":1}`, ann...), 403)
	assert.Equal(t, "at a node that lags", statusOf(s, "DELETE /v1/schedules/s", "", ann...), 403)
}

func TestOwnershipIsNotDecidedWithoutALeader(t *testing.T) {
	h := newHost()
	h.app(t, "a", 1)
	h.scheduleOf(t, "ann")
	id := h.submitNamed("a", "")
	s, bob := guardedHost(t, h), h.login(t, "bob", fsm.RoleSubmit)
	h.fail(raftstore.ErrNoLeader)
	for _, request := range []string{"DELETE /v1/apps/a", "DELETE /v1/schedules/s", "POST /v1/submissions/kill/" + id} {
		assert.Equal(t, request, statusOf(s, request, "", bob...), 503)
	}
}
