package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
)

// The shell gets its suggestions from the cluster that the flags name.
func TestShellsCompleteArgumentsAndFlags(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/drivers" && r.URL.Query().Get("q") == "driver-1" {
			fmt.Fprint(w, `{"drivers":[{"id":"driver-12","state":"RUNNING","name":"etl"},{"id":"x","name":"driver-1"}]}`)
		}
		if r.URL.Path == "/v1/agents" {
			fmt.Fprint(w, `{"agents":[{"host":"agent-17","state":"DRAINED"},{"host":"other"}]}`)
		}
	}))
	defer s.Close()
	for line, want := range map[string]string{
		"stat":                                   "status\t",
		"list --":                                "--state\t",
		"list --state ":                          "RETRYING\n",
		"list --state RUNNING,QU":                "RUNNING,QUEUED\n",
		"agents --state ACTIVE,UNR":              "ACTIVE,UNREACHABLE\n",
		"agents --server SERVER --search agent-": "agent-17\tDRAINED\n:",
		"serve --log-store ":                     "bolt\n",
		"status --server SERVER driver-1":        "driver-12\tRUNNING etl\n:",
		"kill --server SERVER a driver-1":        "driver-12\tRUNNING etl\n:",
		"logs --server SERVER driver-1":          "driver-12\tRUNNING etl\n:",
		"logs --server SERVER a driver-":         "\n:4\n",
	} {
		args := strings.Split(strings.Replace(line, "SERVER", s.URL, 1), " ")
		code, out := command(t, append([]string{"__complete"}, args...)...)
		if code != cli.ExitOK || !strings.Contains("\n"+out, "\n"+strings.TrimPrefix(want, "\n")) {
			t.Errorf("%s: exit code %d, no %q in\n%s", line, code, want, out)
		}
	}
	for _, shell := range []string{"bash", "zsh", "fish"} {
		code, out := command(t, "completion", shell)
		if code != cli.ExitOK {
			t.Errorf("%s: got the exit code %d, want %d\n%s", shell, code, cli.ExitOK, out)
		}
		if !strings.Contains(out, "__complete") {
			t.Errorf("%s: got this script, want __complete in it:\n%s", shell, out)
		}
	}
}

// Each command has a page that explains all of its flags.
func TestManualPages(t *testing.T) {
	dir := t.TempDir()
	if code, out := command(t, "man", dir); code != cli.ExitOK {
		t.Fatalf("exit code %d\n%s", code, out)
	}
	for name, want := range map[string][]string{
		"ha-dispatcher":                       {"\\fBha\\-dispatcher\\-serve\\fP(1)", ".SS Run jobs", ".SH EXIT STATUS"},
		"ha-dispatcher-serve":                 {"\\fB\\-h, \\-\\-host\\fP \\fIstring\\fP", "(default 127.0.0.1)", "\\-\\-raft\\-key"},
		"ha-dispatcher-cluster-snapshot-save": {".SH NAME\nha\\-dispatcher\\-cluster\\-snapshot\\-save \\- ", ".SH SYNOPSIS"},
		"ha-dispatcher-tls-create":            {".SH EXAMPLES\n.EX\n# Create", "\nha\\-dispatcher tls create n1=h1"},
	} {
		page, err := os.ReadFile(filepath.Join(dir, name+".1"))
		if err != nil {
			t.Error(err)
		}
		for _, text := range want {
			if !strings.Contains(string(page), text) {
				t.Errorf("%s: no %q in\n%s", name, text, page)
			}
		}
		if strings.Contains(string(page), "\n\n.") {
			t.Errorf("%s: an empty line before a request doubles the space between paragraphs:\n%s", name, page)
		}
	}
}
