package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// Somebody with two clusters names them, and says once which one to use.
func TestAContextSelectsTheCluster(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	t.Setenv("HA_DISPATCHER_SERVERS", "")
	prod := fewDrivers(t, api.Summary{ID: "driver-prod"})
	test := fewDrivers(t, api.Summary{ID: "driver-test"})
	say := func(wantCode int, want string, args ...string) {
		t.Helper()
		if code, out := command(t, args...); code != wantCode || !strings.Contains(out, want) {
			t.Errorf("%v: exit code %d, no %q in\n%s", args, code, want, out)
		}
	}
	token := file(t, "token", "0123456789abcdef")
	say(exitOK, "", "context", "add", "prod", "--server", prod+",http://127.0.0.1:1", "--token-file", token)
	say(exitOK, "", "context", "add", "test", "--server", test)
	say(exitOK, "driver-test", "list", "--context", "test")
	say(exitOK, "", "context", "use", "prod")
	say(exitOK, "*  prod  "+prod+",http://127.0.0.1:1", "context")
	say(exitOK, "driver-prod", "list")
	say(exitOK, "driver-test", "list", "--server", test)
	say(exitOK, "driver-test", "list", "--context", "test")
	say(exitUsage, "'ha-dispatcher context' lists them", "list", "--context", "tset")
	say(exitUsage, "'ha-dispatcher context' lists them", "context", "use", "tset")
	say(exitUsage, "is not a valid context name", "context", "add", "../x", "--server", test)
	say(exitFailed, "no-such-file: no such file", "context", "add", "prod", "--server", test, "--ca", "no-such-file")
	say(exitUsage, "--server is required", "context", "add", "other")

	must(t, os.Remove(token))
	say(exitFailed, filepath.Base(token), "list") // its file is part of the context
	say(exitOK, "driver-test", "list", "--context", "test")
	say(exitOK, "", "context", "remove", "prod")
	say(exitOK, "   test  "+test, "context") // and none is in use
}
