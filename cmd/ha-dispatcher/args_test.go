package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
)

func TestWrongArgumentsExitWithTheUsageCode(t *testing.T) {
	for line, want := range map[string]string{
		"bogus":                               `unknown command "bogus"`,
		"lits":                                "did you mean 'list' or 'logs'?",
		"sumbit --command date":               `unknown command "sumbit" for "ha-dispatcher"; did you mean 'submit'?`,
		"get drivers":                         "did you mean 'list'?",
		"events --since 5m":                   `invalid argument "5m" for "--since" flag: must be a non-negative integer`,
		"context list all":                    `unknown command "list" for "ha-dispatcher context"`,
		"cluster bogus":                       `unknown command "bogus" for "ha-dispatcher cluster"`,
		"cluster snapshot bogus":              "'ha-dispatcher cluster snapshot --help'",
		"cluster events n1":                   `unexpected argument "n1"`,
		"cluster events --limit 3":            "--limit",
		"cluster remove":                      "Usage: ha-dispatcher cluster remove NODE-ID",
		"apps bogus":                          `unknown command "bogus" for "ha-dispatcher apps"`,
		"apps status":                         "Usage: ha-dispatcher apps status APP-ID",
		"status":                              "Usage: ha-dispatcher status DRIVER-ID",
		"apps status a b":                     `unexpected argument "b"`,
		"apps scale nightly":                  "N is missing",
		"list --falied":                       "Unrecognized option: '--falied'; did you mean --failed?",
		"list --since 1":                      "must be a time such as 90m",
		"list --since -5m":                    "must be a time such as 90m",
		"kill":                                "See 'ha-dispatcher kill --help'",
		"list x":                              "See 'ha-dispatcher list --help'",
		"list --limit -1":                     "--limit -1",
		"logs a --json":                       "Unrecognized option: '--json'", // a driver's output is not JSON
		"submit --command x --conf =v":        "--conf =…: must be KEY=VALUE",
		"submit --command x --env A":          "--env A: must be NAME=VALUE",
		"submit --command x --cores many":     "invalid argument",
		"submit --date 2024-01-31 app.py":     "Unrecognized option: '--date'",
		"resubmit":                            "name the drivers to resubmit, or select them by --state",
		"resubmit a b --follow":               "--follow prints the output of one driver",
		"resubmit a --json --follow":          "use --wait with --json",
		"queue lits":                          `unknown command "lits" for "ha-dispatcher queue"; did you mean 'list'?`,
		"queue list x":                        `unexpected argument "x"`,
		"logs a --since 5":                    "must be a time such as 90m",
		"submit --jars no.jar http://h/a.jar": "no.jar: no such file",
		"submit date":                         "date: no such file; use a URL or an absolute path on the agents, or --command",
	} {
		t.Run(line, func(t *testing.T) {
			code, out := command(t, strings.Fields(line)...)
			if code != cli.ExitUsage || !strings.Contains(out, want) {
				t.Errorf("exit code %d, no %q in\n%s", code, want, out)
			}
		})
	}
	if _, out := command(t, "cluster"); !strings.Contains(out, "Usage:\n  ha-dispatcher cluster [command]\n") {
		t.Errorf("got %q, want the usage of a group of commands", out)
	}
	t.Setenv("HOME", t.TempDir())
	if code, out := command(t, "context", "list"); code != cli.ExitOK || !strings.Contains(out, "SERVERS") { // like 'token list'
		t.Errorf("context list: got exit code %d, want 0 with %q:\n%s", code, "SERVERS", out)
	}
	for _, line := range []string{"", "cluster", "cluster snapshot", "help", "cluster --help"} {
		if code, out := command(t, strings.Fields(line)...); code != cli.ExitOK || !strings.Contains(out, "Usage:") {
			t.Errorf("%q: got exit code %d, want 0 with %q:\n%s", line, code, "Usage:", out)
		}
	}
}

// An operator who writes a command wrongly hears what to write, and nothing is sent.
func TestInvalidScheduleAndLimitCommandsChangeNothing(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			t.Errorf("got %s %s, want only GET requests", r.Method, r.URL)
		}
	}))
	defer s.Close()
	t.Setenv("HA_DISPATCHER_SERVERS", s.URL)
	for line, says := range map[string]string{
		"schedule set":                                      "NAME is missing",
		"schedule set n --cron @daily":                      "specify what to submit after --",
		"schedule set n --cron @daily -- --nope":            "unknown flag: --nope",
		"schedule set n --cron @daily -- --class Main":      "name the jar or .py file",
		"schedule set n --jitter -1s -- --command x":        "must not be negative",
		"schedule backfill n --from monday --to 2026-11-01": "--from \"monday\": must be a time such as 2026-11-01",
		"schedule backfill n --from 2026-11-01":             "give both --from and --to",
		"queue limit etl":                                   "set --running or --cores",
		"user limit ann --running -1":                       "invalid argument",
	} {
		code, out := command(t, strings.Fields(line)...)
		if code != cli.ExitUsage || !strings.Contains(out, says) {
			t.Errorf("%s: exit code %d, want it to say %q:\n%s", line, code, says, out)
		}
	}
}
