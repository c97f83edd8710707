package node_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/mesos/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/wait"
	"github.com/ha-dispatcher/ha-dispatcher/internal/util/port"
)

func TestBothLogFormatsRedactSecrets(t *testing.T) {
	for json, want := range map[bool]string{false: "msg=fetch", true: `"msg":"fetch"`} {
		var log bytes.Buffer
		slog.New(node.NewLogHandler(&log, slog.LevelInfo, json)).Info("fetch", "url", "http://ann:hunter2@host/app.jar")
		if got := log.String(); !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("got %q, want a line with %s and without the password", got, want)
		}
	}
}

func TestAuditLinesSurviveAKill(t *testing.T) {
	const variable = "TEST_AUDITED_NODE"
	if args := strings.Split(os.Getenv(variable), "\n"); len(args) == 3 {
		cfg := single(t)
		cfg.RESTAddr, cfg.Master, cfg.DataDir = args[0], args[1], args[2]
		cfg.Logger = slog.New(node.NewLogHandler(os.Stderr, slog.LevelInfo, false))
		<-start(t, cfg).Done()
		return
	}
	addr, master, dir := port.Addr(t), port.Addr(t), t.TempDir()
	localmesos.ForTest(t, localmesos.Options{Addr: master})
	log, err := os.Create(filepath.Join(dir, "log"))
	must(t, err)
	defer log.Close()
	child := fixture.Command(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=5m")
	child.Env = append(os.Environ(), "TMPDIR="+dir, variable+"="+strings.Join([]string{addr, master, filepath.Join(dir, "data")}, "\n"))
	child.Stderr = log
	must(t, child.Start())
	client := &http.Client{Transport: &http.Transport{}}
	defer client.CloseIdleConnections()
	submit := func() (requestID string) {
		resp, err := client.Post("http://"+addr+"/v1/submissions/create", "application/json", strings.NewReader(strings.Replace(create, `"d",`, `"d","spark.driver.cores":"1000",`, 1)))
		if err != nil {
			return ""
		}
		defer resp.Body.Close()
		_, _ = new(bytes.Buffer).ReadFrom(resp.Body)
		return resp.Header.Get("X-Request-Id")
	}
	wait.Until(t, "the node", func() bool { return submit() != "" })
	var (
		mu       sync.Mutex
		answered []string
		clients  sync.WaitGroup
	)
	for range 16 {
		clients.Go(func() {
			for id := submit(); id != ""; id = submit() {
				mu.Lock()
				if answered = append(answered, id); len(answered) == 150 {
					_ = child.Process.Kill()
				}
				mu.Unlock()
			}
		})
	}
	clients.Wait()
	_, _ = child.Process.Kill(), child.Wait()
	text, err := os.ReadFile(log.Name())
	must(t, err)
	if len(answered) < 150 {
		t.Fatalf("only %d requests were answered:\n%s", len(answered), text)
	}
	for _, id := range answered {
		if !bytes.Contains(text, fmt.Appendf(nil, " request=%s\n", id)) {
			t.Errorf("request %s was answered, but is not in the log", id)
		}
	}
}
