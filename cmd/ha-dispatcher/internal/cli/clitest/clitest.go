// Package clitest runs commands in a test, and provides the files and servers that several groups of commands are tested with.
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
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// NewRoot returns a program that has only these commands.
func NewRoot(commands []*cobra.Command) *cobra.Command {
	root := &cobra.Command{Use: "ha-dispatcher"}
	root.AddCommand(commands...)
	cli.ApplyConventions(root)
	return root
}

// Capture runs a command line in this process. output is its stdout, followed by its stderr.
func Capture(t *testing.T, newRoot func() *cobra.Command, args ...string) (code int, output string) {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	was := os.Stdout
	os.Stdout = w
	defer func() { os.Stdout = was }()
	read := make(chan string, 1)
	go func() {
		raw, _ := io.ReadAll(r)
		read <- string(raw)
	}()
	var stderr strings.Builder
	code = cli.Run(context.Background(), newRoot, args, &stderr)
	w.Close()
	output = <-read
	r.Close()
	return code, output + stderr.String()
}

// File writes a temporary file, and returns its path.
func File(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// Editors save a text in different ways.
var Editors = map[string]func(text string) string{
	"LF":           func(text string) string { return text },
	"CR":           func(text string) string { return strings.ReplaceAll(text, "\n", "\r") },
	"BOM and CRLF": func(text string) string { return "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n") },
	"no line end":  func(text string) string { return strings.TrimSuffix(text, "\n") },
	"PowerShell": func(text string) string {
		var out []byte
		for _, unit := range utf16.Encode([]rune("\ufeff" + strings.ReplaceAll(text, "\n", "\r\n"))) {
			out = binary.LittleEndian.AppendUint16(out, unit)
		}
		return string(out)
	},
}

// propertiesByName has the properties that FewDrivers gives to drivers with these names.
var propertiesByName = map[string]map[string]string{"job that expires": {sparkconf.KeepFor.Name: "1h"}}

// FewDrivers starts a server that serves these drivers as a node does, and returns its URL.
func FewDrivers(t *testing.T, drivers ...api.Summary) string {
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
		_ = json.NewEncoder(w).Encode(api.Resubmission{ID: "again-" + r.PathValue("id") + r.Header.Get("Idempotency-Key")[:1]})
	})
	mux.HandleFunc("GET /v1/drivers/{id}/logs", func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.PathValue("id"), "driver-") {
			http.NotFound(w, r)
			return
		}
		w.Header().Set(api.HeaderOffset, "0")
		_, _ = io.WriteString(w, "output of "+r.PathValue("id"))
	})
	s := httptest.NewServer(mux)
	t.Cleanup(s.Close)
	return s.URL
}
