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
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/logging"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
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
		log := logging.NewHandler(&got, slog.LevelInfo, i%2 == 0)
		ours, theirs := slog.Handler(log), slog.Handler(slog.NewTextHandler(&want, opts))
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
		log.Flush()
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
		w.results <- nil
		for range 11 {
			assert.NoError(t, <-returned)
		}
	})
}

func TestLinesWhoseWriteFailsAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := gatedWriter{make(chan string), make(chan error)}
		h := logging.NewHandler(w, slog.LevelInfo, false)
		for _, result := range []error{syscall.ENOSPC, syscall.ENOSPC, nil} {
			slog.New(h).Info("line")
			assert.Contains(t, <-w.writes, "msg=line")
			w.results <- result
			synctest.Wait()
		}
		assert.Contains(t, <-w.writes, "lines were dropped", " lines=2\n")
		w.results <- nil
		assert.Equal(t, "dropped lines", h.Dropped(), 2)
	})
}

// unreliableLog is a log that can be slow or blocked.
type unreliableLog struct {
	testutil.LogBuffer
	delay   time.Duration // of each write
	blocked atomic.Bool
	resumed chan struct{}
}

// block makes all writes wait until resume is called.
func (l *unreliableLog) block() (resume func()) {
	l.resumed = make(chan struct{})
	l.blocked.Store(true)
	return sync.OnceFunc(func() { close(l.resumed) })
}

func (l *unreliableLog) Write(p []byte) (int, error) {
	if l.blocked.Load() {
		<-l.resumed
	}
	time.Sleep(l.delay)
	return l.LogBuffer.Write(p)
}

// logNumbered logs lines of about a kilobyte, with the numbers from 0 to count-1.
func logNumbered(log *slog.Logger, count int) {
	padding := strings.Repeat("x", 950)
	for i := range count {
		log.Info("line", "padding", padding, "n", i)
	}
}

// countNumbered returns how many lines of logNumbered are in text. It fails unless their numbers have no gap.
func countNumbered(t *testing.T, text string) (count int) {
	t.Helper()
	for line := range strings.Lines(text) {
		if strings.Contains(line, "msg=line") {
			if !strings.HasSuffix(line, fmt.Sprintf("n=%d\n", count)) {
				t.Fatalf("line %d ends with %q", count, line[len(line)-20:])
			}
			count++
		}
	}
	return count
}

func TestABlockedLogHoldsUpOnlyAuditLines(t *testing.T) {
	for name, derive := range map[string]func(*slog.Logger) *slog.Logger{
		"simple attribute":  func(l *slog.Logger) *slog.Logger { return l.With("node", "n1") },
		"escaped attribute": func(l *slog.Logger) *slog.Logger { return l.With("node", "né") },
		"group":             func(l *slog.Logger) *slog.Logger { return l.WithGroup("g") },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var out unreliableLog
				resume := out.block()
				defer resume()
				h := logging.NewHandler(&out, slog.LevelInfo, false)
				log := derive(slog.New(h))
				var audited atomic.Int32
				audit := func() {
					log.Info("audit")
					audited.Add(1)
				}
				const lines = 5000
				begin := time.Now()
				log.Info("first")
				go audit()
				synctest.Wait()
				logNumbered(log, lines)
				assert.Equal(t, "the delay of all ordinary lines", time.Since(begin), 100*time.Millisecond)
				go audit() // the queue is full by now
				time.Sleep(time.Hour)
				assert.Equal(t, "audit lines that have returned", audited.Load(), 0)
				assert.Contains(t, h.Warning(), "its log is blocked", "check what receives its standard error")

				log.Info("access")
				resume()
				synctest.Wait()
				log.Info("last")
				assert.Equal(t, "audit lines that have returned", audited.Load(), 2)
				assert.Equal(t, "audit lines in the log", strings.Count(out.String(), "msg=audit"), 2)
				kept := countNumbered(t, out.String())
				if size := len(out.String()); size < 4<<20 || size > 4<<20+2000 {
					t.Errorf("the log has %d bytes, want a little over 4 MiB", size)
				}
				assert.Equal(t, "dropped lines", h.Dropped(), lines-kept+1)
				_, afterGap, _ := strings.Cut(out.String(), "lines were dropped")
				assert.Contains(t, afterGap, fmt.Sprintf(" lines=%d\n", h.Dropped()), "msg=last")
				assert.NotContains(t, afterGap, "msg=line", "dropped")

				time.Sleep(9 * time.Minute)
				assert.Contains(t, h.Warning(), "recently dropped lines")
				time.Sleep(time.Minute)
				assert.Equal(t, "the warning after ten minutes", h.Warning(), "")
			})
		})
	}
}

// The process may panic right after it has logged why.
func TestALineIsInAWorkingLogWhenItsCallReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out := unreliableLog{delay: 50 * time.Millisecond}
		slog.New(logging.NewHandler(&out, slog.LevelInfo, false)).Error("last words")
		assert.Contains(t, out.String(), "last words")
	})
}

func TestASlowLogLosesNoLineOfABurst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out := unreliableLog{delay: 5 * time.Millisecond}
		h := logging.NewHandler(&out, slog.LevelInfo, false)
		resume := out.block()
		for range 5000 {
			slog.New(h).Info("the log falls behind")
		}
		resume()
		time.Sleep(200 * time.Millisecond) // the log works again, but has not caught up
		const lines = 6000                 // more than fit in the queue
		logNumbered(slog.New(h), lines)
		assert.Equal(t, "warning", h.Warning(), "")
		h.Flush()
		assert.Equal(t, "lines in the log", countNumbered(t, out.String()), lines)
	})
}

func TestFlushGivesUpOnALogThatIsBlockedOrVerySlow(t *testing.T) {
	for delay, want := range map[time.Duration]time.Duration{time.Hour: 3 * time.Second, time.Second: 10100 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			h := logging.NewHandler(&unreliableLog{delay: delay}, slog.LevelInfo, false)
			begin := time.Now()
			logNumbered(slog.New(h), 100)
			h.Flush()
			assert.Equal(t, fmt.Sprint("the wait if a write takes ", delay), time.Since(begin), want)
			time.Sleep(100 * delay) // until the queue is empty
		})
	}
}

func TestANodeWithABlockedLogLaunchesDriversAndWarns(t *testing.T) {
	t.Parallel()
	var out unreliableLog
	resume := out.block()
	cfg := single(t)
	cfg.Logger = slog.New(logging.NewHandler(&out, slog.LevelInfo, false))
	localmesos.ForTest(t, localmesos.Options{Addr: cfg.Master})
	n := start(t, cfg)
	defer resume()
	awaitText := func(url, text string) {
		t.Helper()
		testutil.WaitUntil(t, text+" at "+url, func() bool {
			_, body := get(t, url)
			return strings.Contains(body, text)
		})
	}
	testutil.WaitUntil(t, "the node to be ready", func() bool {
		ready, _ := n.Ready(t.Context())
		return ready
	})
	logNumbered(cfg.Logger, 5000)
	answered := make(chan int, 1)
	go func() {
		status, _ := do(t, http.MethodPost, n.RESTURL()+"/v1/submissions/create", create)
		answered <- status
	}()
	awaitText(n.RESTURL()+"/v1/drivers", "FINISHED")
	awaitText(n.RESTURL()+"/v1/cluster", `"warning":"its log is blocked`)
	status, _ := get(t, n.RESTURL()+"/v1/files/"+strings.Repeat("0", 64)) // gets a line with msg=access
	assert.Equal(t, "the status of a download", status, http.StatusNotFound)
	_, metrics := get(t, n.WebURL()+"/metrics")
	assert.Contains(t, metrics, "\nha_dispatcher_log_dropped_lines_total ", `ha_dispatcher_cluster_member_warning{member="n1"} 1`)
	assert.NotContains(t, metrics, "\nha_dispatcher_log_dropped_lines_total 0")
	assert.Equal(t, "responses to the submission", len(answered), 0)

	resume()
	assert.Equal(t, "the status of the submission", <-answered, http.StatusOK)
	assert.Equal(t, "the submission is logged", out.Contains("msg=audit"), true)
	awaitText(n.RESTURL()+"/v1/cluster", `"warning":"its log has recently dropped lines`)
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
	addr := netutil.ReserveAddr(t)
	master := netutil.ReserveAddr(t)
	dir := t.TempDir()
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
	testutil.WaitUntil(t, "the node", func() bool { return submit() != "" })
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
