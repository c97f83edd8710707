package jobs

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli/clitest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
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
		if got := confirm(t.Context(), "Kill?"); got != want {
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
	if confirm(ctx, "Kill?") {
		t.Error("an interrupt is a yes")
	}
}
