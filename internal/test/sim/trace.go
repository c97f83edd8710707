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

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
)

// fullTrace makes every simulation print all of its trace, even if it passes.
var fullTrace = os.Getenv("SIM_TRACE") != ""

// nodeLines is how many of the nodes' latest messages a failure prints.
const nodeLines = 200

// trace is the story of a simulation: the faults, and the nodes' logs.
type trace struct {
	seed uint64

	mu     sync.Mutex
	lines  []line
	now    time.Time // virtual
	closed bool
}

type line struct {
	at   time.Time
	node string // empty for the simulation's own lines
	text string
}

func (t *trace) add(node, text string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.now = time.Now()
	recent := t.lines[max(0, len(t.lines)-10):]
	repeated := node != "" && slices.ContainsFunc(recent, func(l line) bool { return l.node == node && l.text == text })
	if !t.closed && !repeated {
		t.lines = append(t.lines, line{t.now, node, text})
	}
}

// LatestMessage returns the last message with this prefix that a node has logged, or "".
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

func (t *trace) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.closed = true
}

func (t *trace) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	var b strings.Builder
	fmt.Fprintf(&b, "trace of seed %d; SIM_TRACE=1 adds the nodes' earlier messages\n", t.seed)
	for i, l := range t.lines {
		if l.node == "" || i >= len(t.lines)-nodeLines || fullTrace {
			fmt.Fprintf(&b, "%9.4f %-3s %s\n", l.at.Sub(t.lines[0].at).Seconds(), cmp.Or(l.node, "=="), l.text)
		}
	}
	return b.String()
}

// Virtual time stands still while a goroutine spins, or waits for a mutex whose holder waits. These limits end such a run.
const (
	hangSeconds = 120
	maxHeap     = 3 << 30
)

// watchForHangs must be called outside of virtual time.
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

// abort ends the test process, for a failure after which the simulation cannot end by itself.
func (t *trace) abort(why string) {
	fmt.Printf("simulation failed: %s\n%s\n", why, t)
	_ = pprof.Lookup("goroutine").WriteTo(os.Stdout, 1) // the process ends either way
	os.Exit(1)
}

// nodeLog is the slog.Handler of a process. Its messages go to the trace, the traps and the checks.
type nodeLog struct{ *Process }

// noise matches the messages that explain nothing.
var noise = regexp.MustCompile(`^raft: (failed to (heartbeat|contact$|decode|accept|flush)|accepted connection|calculated votes|` +
	`asking for|(pre-)?voting for|pre-vote received|snapshot .* progress|found temporary|stream layer)`)

func (nodeLog) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelDebug }
func (l nodeLog) WithAttrs([]slog.Attr) slog.Handler         { return l }
func (l nodeLog) WithGroup(string) slog.Handler              { return l }

func (l nodeLog) Handle(_ context.Context, r slog.Record) error {
	if l.dead.Load() || noise.MatchString(r.Message) {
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
