package node_test

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/port"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/dev/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/node/logging"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/wait"
)

func TestLogLinesAreThoseOfSlog(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	text := func() string {
		switch random.IntN(8) {
		case 0:
			return "a" + string([]byte{byte(random.IntN(256))})
		case 1:
			return strings.Repeat("x", random.IntN(700))
		}
		texts := []string{"", "n1", "POST /v1/a/{id}", "a=b", "<a&b>", "password=hunter2", "http://a:b@c/d", "[::1]:5", "né",
			"time", "msg", "level"}
		return texts[random.IntN(len(texts))]
	}
	attrs := func() (all []slog.Attr) {
		for range random.IntN(4) {
			key := "key"
			if random.IntN(4) == 0 {
				key = text()
			}
			values := []any{text(), text(), text(), text(), -7, 200, true, errors.New(text()), slog.GroupValue(slog.Int("n", 1))}
			all = append(all, slog.Any(key, values[random.IntN(len(values))]))
		}
		return all
	}
	for i := range 4000 {
		var got, want bytes.Buffer
		opts := &slog.HandlerOptions{ReplaceAttr: logging.WithoutSecrets}
		ours, theirs := logging.NewHandler(&got, slog.LevelInfo, i%2 == 0), slog.Handler(slog.NewTextHandler(&want, opts))
		if i%2 == 0 {
			theirs = slog.NewJSONHandler(&want, opts)
		}
		with := attrs()
		ours, theirs = ours.WithAttrs(with), theirs.WithAttrs(with)
		if i%11 == 0 {
			ours, theirs = ours.WithGroup("g"), theirs.WithGroup("g")
		}
		at := time.Unix(random.Int64N(1<<32), []int64{0, 120e6, random.Int64N(1e9)}[i%3]).In(time.FixedZone("", 1800*(i%5-2)))
		r := slog.NewRecord(at, slog.Level(random.IntN(9)), text(), 0)
		r.AddAttrs(attrs()...)
		assert.NoError(t, errors.Join(ours.Handle(t.Context(), r), theirs.Handle(t.Context(), r)))
		if got.String() != want.String() {
			t.Fatalf("got  %swant %s", &got, &want)
		}
	}
}

// gatedWriter passes each write to a test, and returns the error that the test sends back.
type gatedWriter struct {
	writes  chan string
	results chan error
}

func (w gatedWriter) Write(p []byte) (int, error) {
	w.writes <- string(p)
	return len(p), <-w.results
}

func TestConcurrentLogLinesShareAWriteAndWaitForIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := gatedWriter{make(chan string), make(chan error)}
		h, returned := logging.NewHandler(w, slog.LevelInfo, false), make(chan error, 11)
		log := func() { returned <- h.Handle(t.Context(), slog.NewRecord(time.Now(), slog.LevelInfo, "line", 0)) }
		go log()
		<-w.writes
		for range 10 {
			go log()
		}
		synctest.Wait()
		w.results <- nil
		lines := strings.Count(<-w.writes, "msg=line\n")
		synctest.Wait()
		if lines != 10 {
			t.Errorf("lines in the second write: got %d, want 10", lines)
		} else if len(returned) != 1 {
			t.Errorf("calls that have returned before the second write ends: got %d, want 1", len(returned))
		}
		assert.NoError(t, <-returned)
		w.results <- os.ErrClosed
		for range 10 {
			if err := <-returned; !errors.Is(err, os.ErrClosed) {
				t.Errorf("got %v", err)
			}
		}
	})
}

func TestAuditLinesSurviveAKill(t *testing.T) {
	const variable = "TEST_AUDITED_NODE"
	if args := strings.Split(os.Getenv(variable), "\n"); len(args) == 3 {
		cfg := single(t)
		cfg.RESTAddr, cfg.Master, cfg.DataDir = args[0], args[1], args[2]
		cfg.Logger = slog.New(logging.NewHandler(os.Stderr, slog.LevelInfo, false))
		<-start(t, cfg).Done()
		return
	}
	addr, master, dir := port.Addr(t), port.Addr(t), t.TempDir()
	localmesos.ForTest(t, localmesos.Options{Addr: master})
	log, err := os.Create(filepath.Join(dir, "log"))
	assert.NoError(t, err)
	defer log.Close()
	child := fixture.Command(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=5m")
	child.Env = append(os.Environ(), "TMPDIR="+dir, variable+"="+strings.Join([]string{addr, master, filepath.Join(dir, "data")}, "\n"))
	child.Stderr = log
	assert.NoError(t, child.Start())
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
	assert.NoError(t, err)
	if len(answered) < 150 {
		t.Fatalf("only %d requests were answered:\n%s", len(answered), text)
	}
	for _, id := range answered {
		if !bytes.Contains(text, fmt.Appendf(nil, " request=%s\n", id)) {
			t.Errorf("request %s was answered, but is not in the log", id)
		}
	}
}
