package rest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// latin is a line that is not UTF-8.
const latin = "na\xefve caf\xe9\n"

// supervised submits a driver that is retried when it fails.
func (n *node) supervised() string {
	return n.apply("", fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{IdPrefix: "s-", Supervise: true}).DriverId
}

func (n *node) end(id string, state fsm.TaskState) {
	d, _ := n.state.Driver(id)
	n.apply("", fsmpb.NumberRecordStatuses, &fsmpb.RecordStatuses{Statuses: []*fsm.Status{{TaskId: d.Current().TaskID, State: int32(state)}}})
}

func running() *fsm.Status { return &fsm.Status{State: int32(fsmpb.TaskRunning)} }

// begin starts an attempt that has already written something when its status arrives.
func (n *node) begin(id, text string) {
	n.launchDriver(id, nil)
	n.write(id, "stdout", text)
	d, _ := n.state.Driver(id)
	st := running()
	st.TaskId = d.Current().TaskID
	n.apply("", fsmpb.NumberRecordStatuses, &fsmpb.RecordStatuses{Statuses: []*fsm.Status{st}})
}

func TestLogParametersSelectPartsOfTheOutput(t *testing.T) {
	n := newNode()
	id := n.supervised()
	n.begin(id, "first\n")
	n.end(id, fsmpb.TaskFailed)
	n.launchDriver(id, running())
	long := strings.Repeat(latin, 30_000) // several pages
	n.write(id, "stdout", long)
	n.write(id, "stderr", "a\nb\nc")
	s := newServer(t, testConfig(), n)
	for query, want := range map[string]string{
		"":                          long,
		"offset=329999":             "\n",
		"offset=330001":             long, // the file was replaced
		"attempt=1":                 "first\n",
		"attempt=1&follow=true":     "first\n", // it is over
		"tail=0":                    "",
		"tail=1":                    latin,
		"tail=20000":                long[:20_000*len(latin)],
		"tail=90000":                long,
		"stream=stderr":             "a\nb\nc",
		"stream=stderr&tail=2":      "b\nc",
		"stream=stderr&tail=3":      "a\nb\nc",
		"stream=stderr&consistency": "a\nb\nc",
	} {
		w := do(s, "GET", "/v1/drivers/"+id+"/logs?"+query, "")
		if w.Code != 200 || w.Body.String() != want {
			t.Errorf("%s: got status %d and %d bytes, want 200 and %d: %.100q", query, w.Code, w.Body.Len(), len(want), w.Body)
		}
	}
}

func TestMissingOutputIsExplained(t *testing.T) {
	doc := document(t)
	h := newHost()
	n := h.node
	h.app(t, "a", 2)
	h.status("a", h.launch("a"), fsmpb.TaskFailed, "exit 1")
	h.status("a", h.launch("a"), fsmpb.TaskRunning, "")
	waits, runs, ended := n.supervised(), n.supervised(), n.supervised()
	n.launchDriver(runs, running())
	n.launchDriver(ended, running())
	n.end(ended, fsmpb.TaskFinished)
	s := newServer(t, hostConfig(h), n)
	for _, c := range []struct {
		path   string
		status int
		why    string
	}{
		{"drivers/none/logs", 404, "No driver"},
		{"drivers/" + waits + "/logs", 404, "is QUEUED: no attempt has been started"},
		{"drivers/" + ended + "/logs?attempt=2&follow=true", 404, "no attempt 2"},
		{"drivers/" + ended + "/logs", 410, "There is no stdout of attempt 1 any more"},
		{"drivers/" + runs + "/logs?follow=true", 504, "cannot be read now"}, // Mesos has lost its agent
		{"drivers/" + runs + "/logs?attempt=0", 400, "attempt must be a number of at least 1"},
		{"drivers/" + runs + "/logs?attempt=4294967297", 400, "attempt"},
		{"drivers/" + runs + "/logs?tail=-1", 400, "tail"},
		{"drivers/" + runs + "/logs?tail=all", 400, "tail"},
		{"drivers/" + runs + "/logs?tail=1&offset=1", 400, "mutually exclusive"},
		{"drivers/" + runs + "/logs?stream=stdin", 400, "'stdout' or 'stderr'"},
		{"drivers/" + runs + "/logs?follow=maybe", 400, "follow"},
		{"drivers/" + runs + "/logs?lines=1", 400, "unknown parameter 'lines'"},
		{"apps/none/executors/0/logs", 404, "No application"},
		{"apps/a/executors/2/logs?follow=true", 404, "a has no executor 2"},
		{"apps/a/executors/0/logs", 410, "There is no stdout of executor 0 any more"},
		{"apps/a/executors/1/logs?stream=stderr", 504, "stderr of executor 1 cannot be read now"},
		{"apps/a/executors/1/logs?attempt=1", 400, "unknown parameter 'attempt'"},
		{"apps/none/executors/0/failure", 404, "No application"},
		{"apps/a/executors/2/failure", 404, "a has no executor 2"},
		{"apps/a/executors/0/failure", 410, "There is no stderr of executor 0 any more"},
		{"apps/a/executors/1/failure", 504, "stderr of executor 1 cannot be read now"},
	} {
		path := "/v1/" + c.path
		if got := check(t, doc, s, "GET", path, ""); got != c.status {
			t.Errorf("%s: status %d, want %d", path, got, c.status)
		}
		if w := do(s, "GET", path, ""); !strings.Contains(w.Body.String(), c.why) {
			t.Errorf("%s: got %s, want it to contain %q", path, w.Body, c.why)
		}
	}
	n.broken = errors.New("no route to host")
	if w := do(s, "GET", "/v1/drivers/"+ended+"/logs", ""); w.Code != 504 || !strings.Contains(w.Body.String(), "no route to host") {
		t.Errorf("got %d %s, want 504 with %q", w.Code, w.Body, "no route to host")
	}
}

// The output may contain what the pages redact.
func TestWhereTokensExistLogsNeedOne(t *testing.T) {
	h := newHost()
	cfg := hostConfig(h)
	cfg.Auth.TokenFile = tokenFile(t, "ann:"+annsToken)
	id := h.submitNamed("a", "")
	h.launchDriver(id, running())
	h.write(id, "stdout", "password=tiger")
	h.app(t, "a", 1)
	h.says("a", h.launch("a"), "password=tiger")
	s := newServer(t, cfg, h.node)
	for _, path := range []string{"/v1/drivers/" + id + "/logs", "/v1/apps/a/executors/0/logs"} {
		if w := do(s, "GET", path, ""); w.Code != 401 || strings.Contains(w.Body.String(), "tiger") {
			t.Errorf("%s for a stranger: got %d %s, want 401 without %q", path, w.Code, w.Body, "tiger")
		}
		if w := do(s, "GET", path, "", "Authorization", "Bearer "+annsToken); w.Code != 200 || w.Body.String() != "password=tiger" {
			t.Errorf("%s for ann: got %d %s, want 200 and password=tiger", path, w.Code, w.Body)
		}
	}
}

func followLog(t *testing.T, addr, id string) *http.Response {
	t.Helper()
	r, err := http.Get("http://" + addr + "/v1/drivers/" + id + "/logs?follow=true")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Body.Close() })
	return r
}

func TestAReaderFollowsAnAttemptToItsEnd(t *testing.T) {
	bubble(func(t *testing.T) {
		n := newNode()
		id := n.submitNamed("a", "")
		r := followLog(t, listenPipe(t, newServer(t, testConfig(), n)), id) // before it is launched
		time.Sleep(time.Hour)
		n.begin(id, latin)
		first := make([]byte, len(latin))
		if _, err := io.ReadFull(r.Body, first); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Hour)
		n.write(id, "stdout", latin+latin)
		n.end(id, fsmpb.TaskFinished)
		rest, err := io.ReadAll(r.Body)
		if got := string(first) + string(rest); err != nil || got != latin+latin+latin || r.Header.Get(api.HeaderAttempt) != "1" {
			t.Errorf("got %q, %v, %v, want %q three times, from attempt 1", got, err, r.Header, latin)
		}
	})(t)
}

// No client may take a part for the whole.
func TestALogThatBreaksOffIsIncomplete(t *testing.T) {
	bubble(func(t *testing.T) {
		n := newNode()
		id := n.submitNamed("a", "")
		n.launchDriver(id, running())
		n.write(id, "stdout", "half")
		r := followLog(t, listenPipe(t, newServer(t, testConfig(), n)), id)
		if _, err := io.ReadFull(r.Body, make([]byte, 4)); err != nil {
			t.Fatal(err)
		}
		n.mu.Lock()
		n.broken = errors.New("the agent does not respond")
		n.mu.Unlock()
		if _, err := io.ReadAll(r.Body); !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("got %v, want io.ErrUnexpectedEOF", err)
		}
	})(t)
}

// A reader that does not read costs a page, and only for a while. Neither does it keep others out.
func TestAReaderThatStopsCostsLittle(t *testing.T) {
	bubble(func(t *testing.T) {
		cfg := testConfig()
		cfg.Limits.MaxLogStreams = 1
		n := newNode()
		id := n.submitNamed("a", "")
		n.launchDriver(id, running())
		n.write(id, "stdout", strings.Repeat("x", 100*tailPageBytes))
		s := newServer(t, cfg, n)
		addr := listenPipe(t, s)
		followLog(t, addr, id)
		time.Sleep(time.Second)
		n.mu.Lock()
		if n.reads > 3 {
			t.Errorf("%d pages were read for nobody", n.reads)
		}
		n.mu.Unlock()
		if w := do(s, "GET", "/v1/drivers/"+id+"/logs", ""); w.Code != 429 {
			t.Errorf("one reader too many: status %d", w.Code)
		}
		time.Sleep(time.Minute)
		if w := do(s, "GET", "/v1/drivers/"+id+"/logs?tail=0", ""); w.Code != 200 {
			t.Errorf("after the other was cut off: status %d", w.Code)
		}
	})(t)
}

// watched is a buffer that is written in the background.
type watched struct {
	mu sync.Mutex
	bytes.Buffer
}

func (w *watched) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.Buffer.Write(p)
}

func (w *watched) text() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.String()
}

// The client goes on where it was, whatever happens to the server, the agent and the driver.
func TestTheClientFollowsADriversOutputAcrossFailures(t *testing.T) {
	n := newNode()
	id := n.supervised()
	first, second := newServer(t, testConfig(), n), newServer(t, testConfig(), n)
	c, err := client.New(client.Config{Servers: []string{listen(t, first), listen(t, second)}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	var out watched
	notices := make(chan string, 100)
	done := make(chan error)
	tail := 1
	go func() {
		done <- c.Logs(t.Context(), &out, id, client.LogOptions{Follow: true, Tail: &tail, Notice: func(err error) { notices <- err.Error() }})
	}()
	want := ""
	step := func(what string, write func(text string), text string) {
		write(text)
		want += text
		eventually(t, what, func() bool { return out.text() == want })
	}
	begin := func(text string) { n.begin(id, text) }
	write := func(text string) { n.write(id, "stdout", text) }
	step("the first line", begin, latin)
	first.Close()
	step("a line after the server's end", write, "second\n")
	n.mu.Lock()
	n.broken = errors.New("the agent restarts")
	n.mu.Unlock()
	if said := <-notices; !strings.Contains(said, "the agent restarts") {
		t.Errorf("got %q, want it to contain %q", said, "the agent restarts")
	}
	n.mu.Lock()
	n.broken = nil
	n.mu.Unlock()
	step("a line after the agent's return", write, "third\n")
	n.end(id, fsmpb.TaskFailed)
	step("the next attempt", begin, latin+latin)
	n.end(id, fsmpb.TaskFinished)
	if err := <-done; err != nil || out.text() != want {
		t.Errorf("got %q, %v, want %q", out.text(), err, want)
	}
	if err := c.Logs(t.Context(), &out, id, client.LogOptions{Attempt: 3}); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("got %v, want ErrNotFound", err)
	}
	full := errors.New("disk full")
	if err := c.Logs(t.Context(), writerFunc(func([]byte) (int, error) { return 0, full }), id, client.LogOptions{}); !errors.Is(err, full) {
		t.Errorf("got %v, want the writer's error", err)
	}
}

func TestTheClientFollowsAnExecutorToAnotherServer(t *testing.T) {
	h := newHost()
	h.app(t, "a", 1)
	executor := h.launch("a")
	h.says("a", executor, latin)
	h.status("a", executor, fsmpb.TaskRunning, "")
	first, second := newServer(t, hostConfig(h), h.node), newServer(t, hostConfig(h), h.node)
	c, err := client.New(client.Config{Servers: []string{listen(t, first), listen(t, second)}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	var out watched
	done := make(chan error)
	go func() { done <- c.ExecutorLogs(t.Context(), &out, "a", executor, client.LogOptions{Follow: true}) }()
	eventually(t, "the first line", func() bool { return out.text() == latin })
	first.Close()
	h.says("a", executor, "last words")
	h.status("a", executor, fsmpb.TaskFinished, "")
	if err := <-done; err != nil || out.text() != latin+"last words" {
		t.Errorf("got %v, %q, want %q", err, out.text(), latin+"last words")
	}
	if err := c.ExecutorLogs(t.Context(), &out, "a", "7", client.LogOptions{Follow: true}); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("got %v, want ErrNotFound", err)
	}
}

func TestRotatedOutputIsReadOrReportedAsMissing(t *testing.T) {
	n := newNode()
	id := n.supervised()
	n.begin(id, "ur\nfive\n")
	n.write(id, "stdout.1", "three\nfo")
	n.write(id, "stdout.2", "one\ntwo\n")
	n.write(id, "stdout.logrotate.conf", "rotate 2\n")
	s := newServer(t, testConfig(), n)
	c, err := client.New(client.Config{Servers: []string{listen(t, s)}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	for tail, want := range map[int]string{0: "", 2: "four\nfive\n", 3: "three\nfour\nfive\n", 9: "[gap]one\ntwo\nthree\nfour\nfive\n"} {
		var out strings.Builder
		err := c.Logs(t.Context(), &out, id, client.LogOptions{Tail: &tail, Notice: func(error) { out.WriteString("[gap]") }})
		if err != nil || out.String() != want {
			t.Errorf("tail %d: got %q, %v, want %q", tail, out.String(), err, want)
		}
	}
	path := "/v1/drivers/" + id + "/logs"
	if w := do(s, "GET", path, ""); w.Body.String() != "ur\nfive\n" || w.Header().Get(api.HeaderIncomplete) == "" {
		t.Errorf("raw: got %q, %v, want the current file and a warning", w.Body, w.Header())
	}
	if w := do(s, "GET", path, "", api.HeaderPosition, "0--1-0"); w.Code != 400 {
		t.Errorf("an invalid position: got status %d, want 400", w.Code)
	}
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

func TestLastLinesFindsTheStartOfTheTail(t *testing.T) {
	for _, text := range []string{"", "\n", "a", "a\n", "\n\n", "a\nb\n\nc", strings.Repeat(strings.Repeat("y", tailPageBytes-1)+"\n", 3)} {
		read := func(offset int64) ([]byte, int64, error) {
			begin := min(offset, int64(len(text)))
			return []byte(text[begin:min(begin+tailPageBytes, int64(len(text)))]), int64(len(text)), nil
		}
		lines := strings.SplitAfter(text, "\n")
		if lines[len(lines)-1] == "" {
			lines = lines[:len(lines)-1]
		}
		for n := range 6 {
			want := strings.Join(lines[max(0, len(lines)-n):], "")
			if at, err := tailOffset(read, int64(n)); err != nil || text[at:] != want {
				t.Errorf("%d lines of %.20q: got %.20q, %v, want %.20q", n, text, text[at:], err, want)
			}
		}
	}
}

func TestATaskHasNoSandboxBeforeItStartsAndLosesItAfterItsEnd(t *testing.T) {
	n := newNode()
	staging, dropped := n.submitNamed("a", ""), n.submitNamed("b", "")
	n.launchDriver(staging, nil)
	n.launchDriver(dropped, &fsm.Status{State: int32(fsmpb.TaskError)})
	expect(t, n, []expectation{
		{"GET", "/v1/drivers/" + staging + "/logs", "", 200, ""},
		{"GET", "/v1/drivers/" + dropped + "/logs", "", 410, ""},
	})
}

func TestAnAttemptThatIsNoLongerKeptIsNotAwaited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode()
		id := n.supervised()
		n.begin(id, "first")
		n.end(id, fsmpb.TaskFailed)
		n.begin(id, "second")
		d, _ := n.state.Driver(id)
		d.Attempts = d.Attempts[1:]
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		w := httptest.NewRecorder()
		r := httptest.NewRequestWithContext(ctx, http.MethodGet, "/v1/drivers/"+id+"/logs?attempt=1&follow=true", nil)
		newServer(t, testConfig(), n).ServeHTTP(w, r)
		assert.Contains(t, w.Body, "is no longer kept")
	})
}

func TestOnlyATailThatIsNotFollowedHasTheTimeOfTheLastWrite(t *testing.T) {
	n := newNode()
	id := n.submitNamed("a", "")
	n.begin(id, "text\n")
	n.end(id, fsmpb.TaskFinished)
	cfg := testConfig()
	cfg.FileModified = func(context.Context, mesosapi.TaskFile) (time.Time, error) { return time.Unix(1, 0), nil }
	s := newServer(t, cfg, n)
	for query, want := range map[string]bool{"tail=1": true, "": false, "tail=1&follow=true": false} {
		w := do(s, "GET", "/v1/drivers/"+id+"/logs?"+query, "", "Accept", api.LogChunksType)
		assert.Equal(t, "the time is sent for "+query, strings.Contains(w.Body.String(), "modifiedAt"), want)
	}
}

func TestOnlyCompleteOutputEndsWithTheLastChunk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode()
		id := n.submitNamed("a", "")
		n.begin(id, "text\n")
		s := newServer(t, testConfig(), n)
		isComplete := func(query string) bool {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			r, w := httptest.NewRequestWithContext(ctx, http.MethodGet, "/v1/drivers/"+id+"/logs?"+query, nil), httptest.NewRecorder()
			r.Header.Set("Accept", api.LogChunksType)
			s.ServeHTTP(w, r)
			assert.Equal(t, "the announcement", w.Header().Get(api.HeaderMarksEnd), "true")
			return strings.HasSuffix(w.Body.String(), `"end":true}`+"\n")
		}
		assert.Equal(t, "what a task has written so far is complete", isComplete(""), true)
		assert.Equal(t, "following a task that still runs is complete", isComplete("follow=true"), false)
		n.end(id, fsmpb.TaskFinished)
		assert.Equal(t, "following a task to its end is complete", isComplete("follow=true"), true)
	})
}

func TestATailGoesBackOnlySoFarAndSaysSo(t *testing.T) {
	n := newNode()
	id := n.submitNamed("a", "")
	n.begin(id, strings.Repeat("x", maxTailBytes+tailPageBytes))
	w := httptest.NewRecorder()
	w.Body = nil // discards the output
	newServer(t, testConfig(), n).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/v1/drivers/"+id+"/logs?tail=1", nil))
	assert.Equal(t, "the offset", w.Header().Get(api.HeaderOffset), strconv.Itoa(tailPageBytes))
	assert.Contains(t, w.Header().Get(api.HeaderIncomplete), "earlier lines are left out")
}

func TestAGapInRawOutputThatHasBegunIsInTheTrailer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode()
		id := n.submitNamed("a", "")
		n.begin(id, "old\n")
		resp, err := http.Get("http://" + listenPipe(t, newServer(t, testConfig(), n)) + "/v1/drivers/" + id + "/logs?follow=true")
		assert.NoError(t, err)
		defer resp.Body.Close()
		synctest.Wait()
		n.mu.Lock()
		clear(n.files)
		n.mu.Unlock()
		n.write(id, "stdout", "")
		n.end(id, fsmpb.TaskFinished)
		_, err = io.ReadAll(resp.Body)
		assert.NoError(t, err)
		assert.Contains(t, resp.Trailer.Get(api.HeaderIncomplete), "output may be missing")
	})
}
