//go:build linux && !portable

package shuffle_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shufflewire"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/registrar"
)

// metric reads one value of /metrics.
func metric(s *shuffle.Service, name string) string {
	w := httptest.NewRecorder()
	s.Handler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	for line := range strings.Lines(w.Body.String()) {
		if v, ok := strings.CutPrefix(line, name+" "); ok {
			return strings.TrimSpace(v)
		}
	}
	return ""
}

// child is a service in its own process.
type child struct {
	cmd  *exec.Cmd
	addr string
	web  string
}

func startChild(t testing.TB, dir, addr string, props map[string]string) *child {
	t.Helper()
	raw, err := json.Marshal(props)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), childEnv+"="+dir, childEnv+"_ADDR="+addr, childEnv+"_PROPS="+string(raw))
	if testing.Verbose() {
		cmd.Stderr = os.Stderr
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	c := &child{cmd: cmd}
	t.Cleanup(c.kill)
	line, err := bufio.NewReader(out).ReadString('\n')
	n, _ := fmt.Sscan(line, &c.addr, &c.web)
	if n != 2 {
		t.Fatalf("the first line of the service: got %q (error: %v), want two addresses", line, err)
	}
	if err != nil {
		t.Fatalf("reading the first line of the service, %q: got the error %v, want none", line, err)
	}
	if strings.HasPrefix(line, "failed") {
		t.Fatalf("the first line of the service: got %q, want no failure", line)
	}
	return c
}

// kill is kill -9.
func (c *child) kill() {
	if c.cmd.ProcessState == nil {
		c.cmd.Process.Kill()
		c.cmd.Wait()
	}
}

func TestBlocksAreServedAgainAfterAKillInMidStream(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	service := startChild(t, dir, netutil.ReserveAddr(t), nil)
	c := dialAddr(t, service.addr, nil)
	e := newExecutor(t, "app", "1")
	e.register(c)
	c.RPC(shufflewire.RegisterDriver{AppID: "app", HeartbeatTimeoutMs: 600_000})
	parts := e.output(0, 0, 1000, 2000, 3<<20)
	fetch := shufflewire.NewFetchShuffleBlocks("app", "1", 0, []int64{0}, [][]int32{{0, 1, 2}}, false)
	h, err := c.Open(fetch)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Chunk(h.StreamID, 0); err != nil {
		t.Fatal(err)
	}
	service.kill()
	if _, err := c.Chunk(h.StreamID, 1); err == nil {
		t.Fatal("a dead process responded")
	}
	service = startChild(t, dir, service.addr, nil)
	c = dialAddr(t, service.addr, nil)
	_, err = c.Chunk(h.StreamID, 1)
	wantFailure(t, err, "is closed")
	if h, err = c.Open(fetch); err != nil {
		t.Fatal(err)
	}
	for i, want := range parts {
		got, err := c.Chunk(h.StreamID, int32(i))
		assert.ErrorIs(t, fmt.Sprintf("chunk %v after the restart", i), err, nil)
		if !bytes.Equal(got, want) {
			t.Fatalf("chunk %v after the restart: got %v bytes that differ, want the %v bytes that were written", i, len(got), len(want))
		}
	}
	// The driver is still known: its heartbeat is accepted on the new
	// connection.
	if _, err := c.RPC(shufflewire.Heartbeat{AppID: "app"}); err != nil {
		t.Fatal(err)
	}
}

func TestTheRegistrarLearnsThatItsApplicationIsUnknown(t *testing.T) {
	s := start(t, nil)
	r, err := registrar.New(registrar.Config{Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- r.Register(ctx, s.Addr().String(), "app", time.Hour, time.Millisecond) }()
	testutil.WaitUntil(t, "Register returns", func() bool { return s.RemoveApplication("app", false) == nil && len(ended) > 0 })
	if err := <-ended; !errors.Is(err, registrar.ErrLost) {
		t.Errorf("Register = %v, want ErrLost", err)
	}
}

func TestInterruptedCleanupIsFinishedAfterRestart(t *testing.T) {
	dir := t.TempDir()
	e := newExecutor(t, "app", "1")
	cfg := shuffle.DefaultConfig()
	cfg.Addr, cfg.DataDir, cfg.Log = "127.0.0.1:0", dir, slog.New(slog.DiscardHandler)
	s, err := shuffle.New(cfg) // never serves, so nothing is deleted
	if err != nil {
		t.Fatal(err)
	}
	if _, err := shuffle.Register(s, e.app, e.id, e.loc.Dirs); err != nil {
		t.Fatal(err)
	}
	if err := s.RemoveApplication("app", true); err != nil {
		t.Fatal(err)
	}
	s.Close()
	if !exists(e.loc.Dirs[0]) {
		t.Fatal("deleted by whom?")
	}
	start(t, func(c *shuffle.Config) { c.DataDir = dir })
	testutil.WaitUntil(t, "the directories are deleted", func() bool { return !exists(e.loc.Dirs[0]) && !exists(e.loc.Dirs[1]) })
}

// A driver was silent for too long, and is back before its files are deleted.
func TestACleanupSparesANewExecutorOfTheSameApplication(t *testing.T) {
	dir, local := t.TempDir(), t.TempDir()
	cfg := shuffle.DefaultConfig()
	cfg.Addr, cfg.DataDir, cfg.Log = "127.0.0.1:0", dir, slog.New(slog.DiscardHandler)
	s, err := shuffle.New(cfg) // never serves, so nothing is deleted
	if err != nil {
		t.Fatal(err)
	}
	register := func(id, name string) string {
		blocks := filepath.Join(local, name, "blockmgr-"+id)
		if err := os.MkdirAll(blocks, 0o755); err != nil {
			t.Fatal(err)
		}
		if _, err := shuffle.Register(s, "app", id, []string{blocks}); err != nil {
			t.Fatal(err)
		}
		return blocks
	}
	old := register("1", "spark-app-AAAA")
	if err := s.RemoveApplication("app", true); err != nil {
		t.Fatal(err)
	}
	current := register("2", "spark-app-BBBB")
	s.Close()
	start(t, func(c *shuffle.Config) { c.DataDir = dir })
	testutil.WaitUntil(t, "the old files are deleted", func() bool { return !exists(old) })
	if !exists(current) {
		t.Error("the new executor has lost its files")
	}
}
