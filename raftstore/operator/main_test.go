package operator_test

import (
	"bytes"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/operator"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

const token = "0123456789abcdef"

func add(sum *int, n int) (int, error) {
	if n < 0 {
		return 0, errors.New("negative")
	}
	*sum += n
	return *sum, nil
}

type node = raftstore.Replicated[int, int, int]

// service is a cluster whose nodes serve the operator's routes.
type service struct {
	*storetest.Cluster[*node]
	t         *testing.T
	tokenFile string
	urls      map[string]string
}

func writeFile(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func newService(t *testing.T, opts storetest.Options) *service {
	t.Helper()
	t.Parallel()
	s := &service{Cluster: storetest.Replicate(t, add, opts), t: t, tokenFile: writeFile(t, "ann:"+token), urls: map[string]string{}}
	for _, n := range s.Nodes {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { s.handler(n).ServeHTTP(w, r) }))
		t.Cleanup(server.Close)
		s.urls[n.ID] = server.URL
	}
	s.add(1)
	return s
}

func (s *service) handler(n *storetest.Node[*node]) http.Handler {
	h, err := operator.NewHandler(n.Store(), operator.HandlerConfig{TokenFile: s.tokenFile, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		panic(err)
	}
	return h
}

func (s *service) add(n int) (sum int) {
	s.t.Helper()
	sum, err := s.Leader().Inside().Do(s.Ctx(), n)
	if err != nil {
		s.t.Fatal(err)
	}
	return sum
}

// online runs a command with the flags for all nodes. Later flags override those.
func (s *service) online(code int, want string, args ...string) string {
	s.t.Helper()
	var urls []string
	for _, n := range s.Nodes[:len(s.urls)] {
		urls = append(urls, s.urls[n.ID])
	}
	flags := []string{args[0], "-server", strings.Join(urls, ","), "-token-file", s.tokenFile}
	return run(s.t, operator.NewCLI("sum cluster", raftstore.Config{}, add), code, want, append(flags, args[1:]...)...)
}

// run runs a command, and checks its exit code and that it prints a text. It returns the standard output.
func run(t *testing.T, cli *operator.CLI, code int, want string, args ...string) string {
	t.Helper()
	var out, messages bytes.Buffer
	cli.Stdout, cli.Stderr = &out, &messages
	if got := cli.Run(t.Context(), args); got != code || !strings.Contains(out.String()+messages.String(), want) {
		t.Fatalf("%q exits with %d, want %d and %q:\n%s%s", args, got, code, want, &out, &messages)
	}
	return out.String()
}
