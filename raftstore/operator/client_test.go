package operator_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/operator"
)

func TestAChangeWhoseOutcomeIsInDoubtIsSentOnlyOnce(t *testing.T) {
	for _, c := range []struct {
		status, exit int
		body         string
	}{{504, 4, `{"error":"timeout","outcome":"unknown"}`}, {502, 4, "a proxy has failed"}, {307, 1, ""}} {
		var sent atomic.Int32
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodGet {
				fmt.Fprint(w, `{"node":"n1","role":"leader"}`)
				return
			}
			sent.Add(1)
			w.Header().Set("Location", "/elsewhere")
			http.Error(w, c.body, c.status)
		}))
		t.Cleanup(server.Close)
		cli := operator.NewCLI("sum cluster", raftstore.Config{}, add)
		run(t, cli, c.exit, "", "transfer", "-server", server.URL, "-token-file", writeFile(t, token), "-wait", "300ms")
		if sent.Load() != 1 {
			t.Errorf("with status %d, it was sent %d times", c.status, sent.Load())
		}
	}
}

// A second answer would be appended to the part that is already in the file.
func TestABackupThatIsCutOffIsNotRequestedAgain(t *testing.T) {
	var sent atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/cluster/status" {
			fmt.Fprint(w, `{"node":"n1","role":"leader"}`)
			return
		}
		sent.Add(1)
		w.Header().Set("Content-Length", "100")
		fmt.Fprint(w, "a part")
	}))
	defer server.Close()
	cli, file := operator.NewCLI("sum cluster", raftstore.Config{}, add), filepath.Join(t.TempDir(), "backup")
	run(t, cli, 3, "cut off", "backup", "-server", server.URL, "-token-file", writeFile(t, token), "-wait", "1s", file)
	if sent.Load() != 1 {
		t.Errorf("it was requested %d times", sent.Load())
	}
}
