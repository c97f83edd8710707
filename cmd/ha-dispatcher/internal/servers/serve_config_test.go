package servers

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

func TestServeParsesAllowedHostsAndClientRoles(t *testing.T) {
	cleanEnv(t)
	cfg, _ := mustServe(t, "--allow-host", "balancer.example,other", "--rest-client-role", "ann=operate,CN=x=read", "--rest-client-role", "*=submit")
	if diff := cmp.Diff([]string{"balancer.example", "other"}, cfg.REST.Auth.HostNames); diff != "" {
		t.Errorf("mismatch (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff(map[string]fsm.Role{"ann": "operate", "CN=x": "read", "*": "submit"}, cfg.REST.Auth.CertificateRoles); diff != "" {
		t.Errorf("mismatch (-want +got):\n%s", diff)
	}
	for _, wrong := range [][]string{
		{"--allow-host", "h:80"}, {"--allow-host", "http://h"}, {"--allow-host", "*"},
		{"--rest-client-role", "ann"}, {"--rest-client-role", "=read"}, {"--rest-client-role", "ann=admin"}, {"--rest-client-role", "read"},
	} {
		if _, _, err := serveConfig(t, append(wrong, "--master", "mesos://m:1")...); err == nil || !strings.Contains(err.Error(), strings.Join(wrong, " ")+": must be") {
			t.Errorf("%v: got %v, want an error that says what the value must be", wrong, err)
		}
	}
}
