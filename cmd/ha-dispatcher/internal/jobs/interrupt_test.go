package jobs

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli/clitest"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simnet"
)

func TestAnInterruptedCommandSaysWhatKeepsRunning(t *testing.T) {
	for command, want := range map[string]string{
		"logs -f d-1":                  "",
		"logs -f nightly":              "",
		"submit --wait --command true": "Error: stopped waiting, but d-1 continues; to stop it, run: ha-dispatcher kill d-1\n",
	} {
		ctx, interrupt := context.WithCancel(t.Context())
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.HasSuffix(r.URL.Path, "/create") {
				fmt.Fprint(w, `{"success": true, "submissionId": "d-1"}`)
				return
			}
			if strings.Contains(r.URL.Path, "nightly") {
				http.NotFound(w, r)
				return
			}
			if r.URL.Path == "/v1/drivers" {
				fmt.Fprint(w, `{"drivers": [{"id": "d-1", "name": "nightly"}]}`)
				return
			}
			interrupt()
			<-r.Context().Done()
		}))
		var stderr strings.Builder
		code := cli.Run(ctx, newRoot, append(strings.Fields(command), "--server", server.URL), &stderr)
		if stderr.String() != want || (code == cli.ExitOK) != (want == "") {
			t.Errorf("%s: got exit code %d, %q, want %q and success only if that is empty", command, code, stderr.String(), want)
		}
		server.Close()
	}
}

// Exit code 3 would mean that nothing was done, and a script would submit or kill again.
func TestLosingTheServersHalfwayReportsAPartialResult(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch path := r.URL.Path; {
		case strings.HasSuffix(path, "/create"):
			fmt.Fprint(w, `{"success": true, "submissionId": "d-1"}`)
		case strings.HasSuffix(path, "/kill/a"):
			fmt.Fprint(w, `{"success": true, "submissionId": "a"}`)
		case strings.HasSuffix(path, "/a"):
			fmt.Fprint(w, `{"id": "a"}`)
		default:
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	defer server.Close()
	for line, want := range map[string]struct {
		code int
		text string
	}{
		"submit --wait --json --command true": {cli.ExitUnknown, "d-1 was submitted"},
		"kill --json a b":                     {cli.ExitUnknown, "b: no server is available"},
		"kill b c":                            {cli.ExitUnavailable, "c: no server is available"},
	} {
		code, out := command(t, append(strings.Fields(line), "--timeout=-1s", "--server", server.URL)...)
		if code != want.code || !strings.Contains(out, want.text) {
			t.Errorf("%s: got exit code %d, want %d with %q:\n%s", line, code, want.code, want.text, out)
		}
	}
}

func TestAConfirmationNeedsNoNewline(t *testing.T) {
	defer func(old *os.File) { os.Stdin = old }(os.Stdin)
	for answer, want := range map[string]bool{"y": true, "Yes\n": true, "": false, "\n": false, "n": false} {
		in, err := os.Open(clitest.File(t, "answer", answer))
		assert.NoError(t, err)
		os.Stdin = in
		if got := cli.Confirm(t.Context(), "Kill?"); got != want {
			t.Errorf("%q: got %t, want %v", answer, got, want)
		}
		in.Close()
	}
}

func TestAConfirmationPromptCanBeInterrupted(t *testing.T) {
	in, out, err := os.Pipe() // nobody answers
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	defer func(old *os.File) { os.Stdin = old }(os.Stdin)
	os.Stdin = in
	ctx, interrupt := context.WithCancel(t.Context())
	interrupt()
	if cli.Confirm(ctx, "Kill?") {
		t.Error("an interrupt is a yes")
	}
}

func TestASignalDuringASubmissionStillKillsItsDriver(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	keys, killed := make(chan string, 10), make(chan struct{})
	markKilled := sync.OnceFunc(func() { close(killed) })
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		switch path := r.URL.Path; {
		case strings.HasSuffix(path, "/create"):
			keys <- r.Header.Get("Idempotency-Key")
			if ctx.Err() == nil {
				interrupt()
				<-r.Context().Done()
				return
			}
			fmt.Fprint(w, `{"success": true, "submissionId": "d-1"}`)
		case strings.HasSuffix(path, "/kill/d-1"):
			markKilled()
			fmt.Fprint(w, `{"success": true, "submissionId": "d-1"}`)
		default:
			select {
			case <-killed:
				fmt.Fprint(w, `{"id": "d-1", "state": "KILLED", "finishedAt": "2026-01-01T00:00:00Z"}`)
			case <-r.Context().Done():
			}
		}
	}))
	defer server.Close()
	var stderr strings.Builder
	code := cli.Run(ctx, newRoot, strings.Fields("submit --wait --kill-on-signal --command true --server "+server.URL), &stderr)
	if len(keys) != 2 {
		t.Fatalf("got %d submissions, want 2: %s", len(keys), &stderr)
	}
	first := <-keys
	assert.Equal(t, "the submission has a key", first != "", true)
	assert.Equal(t, "the key of the retry", <-keys, first)
	assert.Equal(t, "the exit code after "+stderr.String(), code, cli.ExitFailed)
}

func TestAWatchGoesOnUntilTheDriverHasEndedWithAReason(t *testing.T) {
	const failed = `"state":"FAILED","finishedAt":"2026-01-01T00:00:00Z","attempts":`
	synctest.Test(t, func(t *testing.T) {
		versions := []string{
			`"state":"QUEUED"`, `"state":"QUEUED"`, `"state":"RUNNING"`, `"state":"RUNNING","cost":{}`,
			failed + `[{}]`, failed + `[{"failure":{}}]`,
		}
		network := simnet.Loopback(t)
		listener := assert.Must(network.Listen("127.0.0.1:0"))
		server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if len(versions) == 0 {
				w.WriteHeader(http.StatusForbidden)
				return
			}
			fmt.Fprintf(w, `{"id":"a",%s}`, versions[0])
			versions = versions[1:]
		})}
		go func() { _ = server.Serve(listener) }()
		defer server.Close()
		cl := assert.Must(client.New(client.Config{Servers: []string{listener.Addr().String()}, Dialer: network}))
		defer cl.Close()
		defer func(old *os.File) { os.Stdout = old }(os.Stdout)
		os.Stdout = assert.Must(os.Create(clitest.File(t, "stdout", "")))
		defer os.Stdout.Close()
		began := time.Now()
		assert.NoError(t, showStatus(t.Context(), cl, "a", statusOptions{watch: true, asJSON: true}))
		assert.Equal(t, "the duration of the watch", time.Since(began).Round(time.Second), 5*time.Second)
		assert.Equal(t, "changes shown", strings.Count(string(assert.Must(os.ReadFile(os.Stdout.Name()))), "\n"), 4)
	})
}
