package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli/clitest"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// Somebody with two clusters names them, and says once which one to use.
func TestAContextSelectsTheCluster(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	t.Setenv("HOME", t.TempDir()) // macOS ignores XDG_CONFIG_HOME
	t.Setenv("HA_DISPATCHER_SERVERS", "")
	prod := clitest.StartFakeNode(t, api.Summary{ID: "driver-prod"})
	test := clitest.StartFakeNode(t, api.Summary{ID: "driver-test"})
	say := func(wantCode int, want string, args ...string) {
		t.Helper()
		if code, out := command(t, args...); code != wantCode || !strings.Contains(out, want) {
			t.Errorf("%v: exit code %d, no %q in\n%s", args, code, want, out)
		}
	}
	token := clitest.File(t, "token", "0123456789abcdef")
	say(cli.ExitOK, "", "context", "add", "prod", "--server", prod+",http://127.0.0.1:1", "--token-file", token)
	say(cli.ExitOK, "", "context", "add", "test", "--server", test)
	say(cli.ExitOK, "driver-test", "list", "--context", "test")
	say(cli.ExitOK, "", "context", "use", "prod")
	say(cli.ExitOK, "*  prod  "+prod+",http://127.0.0.1:1", "context")
	say(cli.ExitOK, "driver-prod", "list")
	say(cli.ExitOK, "driver-test", "list", "--server", test)
	say(cli.ExitOK, "driver-test", "list", "--context", "test")
	say(cli.ExitUsage, "'ha-dispatcher context' lists them", "list", "--context", "tset")
	say(cli.ExitUsage, "'ha-dispatcher context' lists them", "context", "use", "tset")
	say(cli.ExitUsage, "is not a valid context name", "context", "add", "../x", "--server", test)
	say(cli.ExitFailed, "no-such-file: no such file", "context", "add", "prod", "--server", test, "--ca", "no-such-file")
	say(cli.ExitUsage, "--server is required", "context", "add", "other")

	assert.NoError(t, os.Remove(token))
	say(cli.ExitFailed, filepath.Base(token), "list") // its file is part of the context
	say(cli.ExitOK, "driver-test", "list", "--context", "test")
	say(cli.ExitOK, "", "context", "remove", "prod")
	say(cli.ExitOK, "   test  "+test, "context") // and none is in use
}

func TestTheDefaultContextYieldsToTheEnvironmentAndToFlags(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	t.Setenv("HOME", t.TempDir()) // macOS ignores XDG_CONFIG_HOME
	t.Setenv("HA_DISPATCHER_SERVERS", "")
	prod := clitest.StartFakeNode(t, api.Summary{ID: "driver-prod"})
	say := func(wantCode int, want string, args ...string) {
		t.Helper()
		code, out := command(t, args...)
		assert.Equal(t, "the exit code after\n"+out, code, wantCode)
		assert.Contains(t, out, want)
	}
	say(cli.ExitOK, "", "context", "add", "prod", "--server", prod)
	say(cli.ExitOK, "", "context", "add", "other", "--server", prod)
	say(cli.ExitOK, "", "context", "use", "prod")
	say(cli.ExitOK, "", "context", "remove", "other")
	say(cli.ExitOK, "*  prod", "context")
	say(cli.ExitUsage, "is not a valid context name", "context", "add", ".hidden", "--server", prod)
	say(cli.ExitFailed, "my-token: no such file", "list", "--token-file", "my-token")
	t.Setenv("HA_DISPATCHER_SERVERS", clitest.StartFakeNode(t, api.Summary{ID: "driver-test"}))
	say(cli.ExitOK, "driver-test", "list")
}
