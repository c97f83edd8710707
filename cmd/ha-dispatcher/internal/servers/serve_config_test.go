package servers

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli/clitest"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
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

func TestMistakesInTheMasterDoNotShowAZooKeeperPassword(t *testing.T) {
	const url = "zk://ann:hunter2@h:2181/mesos"
	err := (&serveFlags{master: url, zk: url}).checkMaster()
	if err == nil || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("got %v, want an error without the password", err)
	}
}

func TestErrorsDoNotShowThePasswordInAURL(t *testing.T) {
	cleanEnv(t)
	const url = "http://ann:hunter2@127.0.0.1:1"
	file := clitest.File(t, "node.conf", "master = mesos://127.0.0.1:1\ndata-dir = "+t.TempDir()+"\n")
	for _, wrong := range []string{"--master " + url, "--master ann:hunter2@127.0.0.1:1", "--host " + url, "--port " + url, url} {
		t.Run(wrong, func(t *testing.T) {
			var out strings.Builder
			code := cli.Run(t.Context(), newRoot, append([]string{"config", "check", file}, strings.Fields(wrong)...), &out)
			assert.Equal(t, "exit code", code, cli.ExitUsage)
			assert.NotContains(t, out.String(), "hunter2")
		})
	}
}
