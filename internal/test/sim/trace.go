package sim

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"regexp"
	"runtime/metrics"
	"runtime/pprof"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// This file has the trace of a simulation, the log handler that feeds it with the nodes' messages, and the watchdog that
// prints it if the simulation hangs.

// fullTrace makes every simulation print all of its trace, even if it passes.
var fullTrace = os.Getenv("SIM_TRACE") != ""

// maxNodeLines is how far from the end of the trace a failure still prints the nodes' messages.
const maxNodeLines = 200

// trace records the faults of a simulation and the log messages of its nodes. It is safe for concurrent use.
type trace struct {
	seed uint64

	mu     sync.Mutex
	lines  []traceLine
	now    time.Time // the virtual time of the latest add, for watchForHangs
	closed bool      // further lines are dropped, so that the trace ends with the failure
}

// traceLine is one line of a trace.
type traceLine struct {
	at   time.Time
	node string // empty for the simulation's own lines
	text string
}

// add appends a line. It drops a node's message if the same one is among the last ten lines, as in a retry loop.
func (t *trace) add(node, text string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.now = time.Now()
	recent := t.lines[max(0, len(t.lines)-10):]
	repeated := node != "" && slices.ContainsFunc(recent, func(l traceLine) bool { return l.node == node && l.text == text })
	if !t.closed && !repeated {
		t.lines = append(t.lines, traceLine{t.now, node, text})
	}
}

// LatestMessage returns the last line of the trace that has this prefix, or "" if there is none.
func (w *World) LatestMessage(prefix string) string {
	w.trace.mu.Lock()
	defer w.trace.mu.Unlock()
	for _, l := range slices.Backward(w.trace.lines) {
		if strings.HasPrefix(l.text, prefix) {
			return l.text
		}
	}
	return ""
}

// close makes add drop all further lines.
func (t *trace) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.closed = true
}

// String formats the trace, with times in seconds since its first line.
func (t *trace) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	var b strings.Builder
	fmt.Fprintf(&b, "trace of seed %d; SIM_TRACE=1 adds the nodes' earlier messages\n", t.seed)
	for i, l := range t.lines {
		if l.node == "" || i >= len(t.lines)-maxNodeLines || fullTrace {
			fmt.Fprintf(&b, "%9.4f %-3s %s\n", l.at.Sub(t.lines[0].at).Seconds(), cmp.Or(l.node, "=="), l.text)
		}
	}
	return b.String()
}

// Virtual time stands still while a goroutine spins, or waits for a mutex whose holder waits. These limits end such a run.
const (
	hangSeconds = 120     // real seconds in which the trace sees no virtual time pass
	maxHeap     = 3 << 30 // bytes of live heap
)

// watchForHangs starts a watchdog that aborts the process if the run exceeds hangSeconds or maxHeap. It must be called
// outside of virtual time, so that the watchdog runs on the real clock.
func (t *trace) watchForHangs() (stop func()) {
	ctx, stop := context.WithCancel(context.Background())
	go func() {
		var last time.Time
		heap := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
		for seconds := 0; retry.Sleep(ctx, time.Second); seconds++ {
			t.mu.Lock()
			if !t.now.Equal(last) {
				last, seconds = t.now, 0
			}
			t.mu.Unlock()
			metrics.Read(heap)
			if seconds > hangSeconds || heap[0].Value.Uint64() > maxHeap {
				t.abort("virtual time stands still, or memory grows without bound")
			}
		}
	}()
	return stop
}

// abort prints the trace and all stacks, and ends the test process. It is for a failure after which the simulation
// cannot end by itself.
func (t *trace) abort(reason string) {
	fmt.Printf("simulation failed: %s\n%s\n", reason, t)
	_ = pprof.Lookup("goroutine").WriteTo(os.Stdout, 1) // the process ends either way
	os.Exit(1)
}

// logHandler is the slog.Handler of a process. It adds each message to the trace, passes it to the checks, and emits it
// as an event. It drops the messages of a process that was killed.
type logHandler struct{ *Process }

// ignoredMessages matches raft's frequent messages that don't help to explain a failure.
var ignoredMessages = regexp.MustCompile(
	`^raft: (failed to (heartbeat|contact$|decode|accept|flush)|accepted connection|calculated votes|` +
		`asking for|(pre-)?voting for|pre-vote received|snapshot .* progress|found temporary|stream layer)`)

func (logHandler) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelDebug }

func (l logHandler) WithAttrs([]slog.Attr) slog.Handler { return l }

func (l logHandler) WithGroup(string) slog.Handler { return l }

func (l logHandler) Handle(_ context.Context, r slog.Record) error {
	if l.dead.Load() || ignoredMessages.MatchString(r.Message) {
		return nil
	}
	text := r.Message
	values := make(map[string]slog.Value)
	for a := range r.Attrs {
		text += " " + a.String()
		values[a.Key] = a.Value
	}
	w := l.Host.world
	w.trace.add(l.Host.ID, strings.ReplaceAll(text, w.dir, ""))
	l.checkMessage(r.Message, values)
	w.Emit(l.Host, r.Message)
	return nil
}
