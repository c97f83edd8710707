// Package clitest runs commands inside a test. It also provides the files and the fake server that the tests of
// several groups of commands share.
package clitest

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// NewRoot returns a root command with the program's conventions, but with only the given commands.
func NewRoot(commands []*cobra.Command) *cobra.Command {
	root := &cobra.Command{Use: "ha-dispatcher"}
	root.AddCommand(commands...)
	cli.ApplyConventions(root)
	return root
}

// Capture runs a command line in this process, and returns its exit code. output is its standard output, followed by
// what it wrote to the command's error writer; direct writes to os.Stderr are not captured. Capture replaces os.Stdout,
// so tests that use it must not run in parallel.
func Capture(t *testing.T, newRoot func() *cobra.Command, args ...string) (code int, output string) {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	stdout := os.Stdout
	os.Stdout = w
	defer func() { os.Stdout = stdout }()
	// Drain the pipe while the command runs, so that the command cannot block on a full pipe.
	captured := make(chan string, 1)
	go func() {
		raw, _ := io.ReadAll(r)
		captured <- string(raw)
	}()
	var stderr strings.Builder
	code = cli.Run(context.Background(), newRoot, args, &stderr)
	w.Close()
	output = <-captured
	r.Close()
	return code, output + stderr.String()
}

// File writes text to a file with the given name in a new temporary directory, and returns its path.
func File(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// Editors has functions that convert a text with Unix line endings to the forms in which various editors and shells
// save it. Tests use them to check that configuration files are accepted in each form.
var Editors = map[string]func(text string) string{
	"LF":           func(text string) string { return text },
	"CR":           func(text string) string { return strings.ReplaceAll(text, "\n", "\r") },
	"BOM and CRLF": func(text string) string { return "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n") },
	"no line end":  func(text string) string { return strings.TrimSuffix(text, "\n") },
	"PowerShell": func(text string) string { // UTF-16LE, with a byte order mark and CRLF
		var out []byte
		for _, unit := range utf16.Encode([]rune("\ufeff" + strings.ReplaceAll(text, "\n", "\r\n"))) {
			out = binary.LittleEndian.AppendUint16(out, unit)
		}
		return string(out)
	},
}

// propertiesByName has the properties that StartFakeNode gives to drivers with these names.
var propertiesByName = map[string]map[string]string{"job that expires": {sparkconf.KeepFor.Name: "1h"}}

// StartFakeNode starts a fake node that has the given drivers, and returns its URL. It can list, get, kill and resubmit
// them, and print their logs. The drivers never change, and lists honor only the filters for cause and text. The server
// stops when the test ends.
func StartFakeNode(t *testing.T, drivers ...api.Summary) string {
	t.Helper()
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/drivers", func(w http.ResponseWriter, r *http.Request) {
		list := api.DriverList{Drivers: []api.Summary{}}
		for _, d := range drivers {
			if cause := r.URL.Query().Get("cause"); cause != "" && query.NormalizeCause(cause) != d.Cause {
				continue
			}
			if q := r.URL.Query().Get("q"); strings.Contains(d.ID, q) || strings.Contains(d.Name, q) {
				list.Drivers = append(list.Drivers, d)
			}
		}
		_ = json.NewEncoder(w).Encode(list)
	})
	mux.HandleFunc("GET /v1/drivers/{id}", func(w http.ResponseWriter, r *http.Request) {
		for _, d := range drivers {
			if d.ID == r.PathValue("id") {
				_ = json.NewEncoder(w).Encode(api.Driver{Summary: d, Properties: propertiesByName[d.Name]})
				return
			}
		}
		w.WriteHeader(http.StatusNotFound)
		_ = json.NewEncoder(w).Encode(map[string]string{"message": "no such driver"})
	})
	mux.HandleFunc("POST /v1/submissions/kill/{id}", func(w http.ResponseWriter, r *http.Request) {
		_ = json.NewEncoder(w).Encode(api.SubmissionResponse{SubmissionID: r.PathValue("id"), Success: true, Message: "Killing driver"})
	})
	mux.HandleFunc("POST /v1/drivers/{id}/resubmit", func(w http.ResponseWriter, r *http.Request) {
		// The new ID reveals the original, and the first character of the idempotency key.
		_ = json.NewEncoder(w).Encode(api.Resubmission{ID: "again-" + r.PathValue("id") + r.Header.Get("Idempotency-Key")[:1]})
	})
	mux.HandleFunc("GET /v1/drivers/{id}/logs", func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.PathValue("id"), "driver-") {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Type", api.LogChunksType)
		_ = json.NewEncoder(w).Encode(api.LogChunk{Data: []byte("output of " + r.PathValue("id")), End: true})
	})
	s := httptest.NewServer(mux)
	t.Cleanup(s.Close)
	return s.URL
}
