package rest

import (
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/specpb"
)

// withRepeatedSecret returns a node with a failed driver whose labels, main class and cause repeat a secret.
func withRepeatedSecret(t *testing.T, owner string) (n *node, id string) {
	spec, err := proto.Marshal(&specpb.Spec{
		MainClass:   "org.billing2.Main",
		Environment: []*specpb.KeyValue{{Key: "SECRET_SCOPE", Value: "billing2"}},
		Properties:  []*specpb.KeyValue{{Key: "spark.mesos.driver.labels", Value: "team:billing2,env:prod,password:hunter"}},
	})
	if err != nil {
		t.Fatal(err)
	}
	n = newNode()
	submission := &fsmpb.SubmitDriver{IdPrefix: "driver-", User: owner, MainClass: "org." + redact.Mask + ".Main", Spec: spec}
	id = n.apply("", fsmpb.NumberSubmitDriver, submission).DriverId
	n.launchDriver(id, &fsm.Status{State: int32(fsmpb.TaskFailed), Message: "no volume " + redact.Mask + " on disk 3"})
	return n, id
}

func TestFiltersMatchSecretsOnlyForThoseWhoMayChangeTheDriver(t *testing.T) {
	shown := url.QueryEscape(redact.Mask)
	public := []string{"label=env:prod", "label=team:" + shown, "q=main", "cause=no+volume+" + shown + "+on+disk+7"}
	secret := []string{
		"label=team:billing2", "label=password:hunter", "label=team:billing2,team:" + shown,
		"q=BILLING2.m", "cause=no+volume+billing2+on+disk+7",
	}
	wrong := []string{"label=team:billing", "q=billing3", "cause=no+volume+search+on+disk+7"}
	guarded := testConfig()
	guarded.Auth.TokenFile = tokenFile(t, "ann:"+annsToken)
	guarded.Auth.TrustedNetworks = []netip.Prefix{netip.MustParsePrefix("10.1.0.0/16")}
	guarded.Auth.CertificateRoles = map[string]fsm.Role{"ray": fsm.RoleRead, "sue": fsm.RoleSubmit, "olga": fsm.RoleOperate}
	for name, c := range map[string]struct {
		cfg                 Config
		owner, caller, from string
		mayChange           bool
	}{
		"no authentication":              {testConfig(), "sue", "", "127.0.0.1:5", true},
		"an operator":                    {guarded, "sue", "olga", "127.0.0.1:5", true},
		"the owner":                      {guarded, "sue", "sue", "127.0.0.1:5", true},
		"another submitter":              {guarded, "bob", "sue", "127.0.0.1:5", false},
		"the owner, who may only read":   {guarded, "ray", "ray", "127.0.0.1:5", false},
		"no credentials":                 {guarded, "", "", "127.0.0.1:5", false},
		"a trusted network":              {guarded, "", "", "10.1.0.1:5", true},
		"a trusted network and an owner": {guarded, "sue", "", "10.1.0.1:5", false},
	} {
		n, id := withRepeatedSecret(t, c.owner)
		s := newServer(t, c.cfg, n)
		expect := func(filters []string, want bool) {
			for _, filter := range filters {
				r := httptest.NewRequest(http.MethodGet, "http://localhost/v1/drivers?"+filter, nil)
				r.RemoteAddr = c.from
				if c.caller != "" {
					withCertificate(r, c.caller)
				}
				w := httptest.NewRecorder()
				s.ServeHTTP(w, r)
				body := w.Body.String()
				if w.Code != http.StatusOK || strings.Contains(body, id) != want || strings.Contains(body, "billing") {
					t.Errorf("%s, %s: got %d %s, want no secret, and a match: %t", name, filter, w.Code, body, want)
				}
			}
		}
		expect(public, true)
		expect(secret, c.mayChange)
		expect(wrong, false)
	}
}
