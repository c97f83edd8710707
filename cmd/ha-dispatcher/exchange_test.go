package main

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/admin"
	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli/clitest"
	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/jobs"
	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/schedules"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// replies has a server's responses by request, such as "GET /v1/drivers", with or without the query. A response may begin
// with a status, as in "403 {}". The constant then separates the responses to repeated requests, and the last one repeats.
// Any other request gets a 404.
type replies map[string]string

// then separates the responses to repeated requests.
const then = "\f"

// refusal is a response that makes a request fail without a retry.
const refusal = `403 {"message":"not allowed"}`

// unknownOutcome is a response that leaves it open whether a change was made.
const unknownOutcome = `500 {"action":"ErrorResponse","message":"disk on fire","outcome":"unknown"}`

// The JSON fields of drivers that have ended.
const (
	finishedFields = `"state":"FINISHED","finishedAt":"2026-01-01T00:00:00Z"`
	failedFields   = `"state":"FAILED","finishedAt":"2026-01-01T00:00:00Z"`
)

// exchange is a command line, the responses that it gets, and what it must then send and print.
type exchange struct {
	Line    string // split at spaces; '' is an empty argument
	Input   string // standard input
	Replies replies

	Code int
	// Changes has the beginning of each request other than a GET, in order: the method, the URI and the body.
	Changes     []string
	Reads       []string // texts in the URIs of the GET requests
	Says, Omits []string // texts in standard output or standard error; runs of spaces count as one
}

type (
	exchanges = map[string]exchange // by name
	texts     = []string
)

// checkExchanges runs each exchange as a subtest, with a server of its own. It must not run in parallel.
func checkExchanges(t *testing.T, all exchanges) {
	t.Helper()
	for name, e := range all {
		t.Run(name, func(t *testing.T) {
			node := &scriptedNode{replies: e.Replies, served: map[string]int{}}
			server := httptest.NewServer(node)
			defer server.Close()
			t.Setenv("HA_DISPATCHER_SERVERS", server.URL)
			code, out := e.run(t)
			server.Close() // waits for the handlers
			assert.Equal(t, "the exit code after\n"+out, code, e.Code)
			assert.Contains(t, out, e.Says...)
			assert.NotContains(t, out, e.Omits...)
			assert.Contains(t, strings.Join(node.reads, "\n"), e.Reads...)
			assert.Equal(t, fmt.Sprintf("the number of changes in %q", node.changes), len(node.changes), len(e.Changes))
			for i := range min(len(node.changes), len(e.Changes)) {
				if !strings.HasPrefix(node.changes[i], e.Changes[i]) {
					t.Errorf("sent %s, want %s", node.changes[i], e.Changes[i])
				}
			}
		})
	}
}

// run runs the command line, and returns its exit code and all that it has printed.
func (e exchange) run(t *testing.T) (code int, output string) {
	t.Helper()
	stdin, stderr := os.Stdin, os.Stderr
	defer func() { os.Stdin, os.Stderr = stdin, stderr }()
	os.Stdin = assert.Must(os.Open(clitest.File(t, "stdin", e.Input)))
	defer os.Stdin.Close()
	os.Stderr = assert.Must(os.Create(clitest.File(t, "stderr", "")))
	defer os.Stderr.Close()
	args := strings.Fields(e.Line)
	for i := range args {
		args[i] = strings.TrimSuffix(args[i], "''")
	}
	code, output = clitest.Capture(t, rootFor(args[0]), args...)
	output += string(assert.Must(os.ReadFile(os.Stderr.Name())))
	return code, strings.Join(strings.FieldsFunc(output, func(r rune) bool { return r == ' ' }), " ")
}

// rootFor returns a constructor of only the group that has the named command, because building all commands takes longer
// than an exchange.
func rootFor(name string) func() *cobra.Command {
	commands := jobs.Commands
	switch name {
	case "schedule":
		commands = schedules.Commands
	case "agents", "cluster", "token":
		commands = admin.Commands
	}
	return func() *cobra.Command { return clitest.NewRoot(commands()) }
}

// scriptedNode serves replies, and records the requests.
type scriptedNode struct {
	replies replies

	mu             sync.Mutex
	served         map[string]int
	reads, changes []string
}

func (n *scriptedNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	n.mu.Lock()
	defer n.mu.Unlock()
	key := r.Method + " " + r.URL.RequestURI()
	if r.Method == http.MethodGet {
		n.reads = append(n.reads, key)
	} else {
		n.changes = append(n.changes, key+" "+string(body))
	}
	if n.replies[key] == "" {
		key = r.Method + " " + r.URL.Path
	}
	all := strings.Split(n.replies[key], then)
	reply := all[min(n.served[key], len(all)-1)]
	n.served[key]++
	if reply == "" {
		reply = `404 {"message":"not found"}`
	}
	first, rest, _ := strings.Cut(reply, " ")
	if status, err := strconv.Atoi(first); err == nil {
		w.WriteHeader(status)
		reply = rest
	}
	_, _ = io.WriteString(w, reply)
}
