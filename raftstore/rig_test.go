package raftstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// rig is one real node, n1, in virtual time and with the default timers. Its peers are stand-ins, so a test decides what
// they answer and when. That reaches in every run what a real cluster reaches only by chance.
type rig struct {
	*Store
	t        *testing.T
	config   Config
	machine  *tape
	n2, n3   *standIn
	diskFull atomic.Bool
	syncTime atomic.Int64 // a time.Duration
}

const rigVersion = 2

// withRig runs a test whose node has yet to be opened.
func withRig(t *testing.T, test func(g *rig)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // raft's goroutines finish their backoff after a shutdown
		g := &rig{t: t}
		g.config = Config{
			NodeID: "n1", BindAddr: "n1", DataDir: filepath.Join(t.TempDir(), "n1"), Peers: []Peer{{"n1", "n1"}, {"n2", "n2"}, {"n3", "n3"}},
			Version: rigVersion, VerifyInterval: -1, Transport: new(MemNetwork), Logger: slog.New(slog.DiscardHandler), Hooks: Hooks{Disk: g.write},
		}
		g.n2, g.n3 = g.addStandIn("n2"), g.addStandIn("n3")
		test(g)
	})
}

// asLeader runs a test whose node leads three voters.
func asLeader(t *testing.T, test func(g *rig)) {
	withRig(t, func(g *rig) {
		g.open()
		g.awaitOffice()
		test(g)
	})
}

// asFollower runs a test whose node follows n2.
func asFollower(t *testing.T, test func(g *rig)) {
	asLeader(t, func(g *rig) {
		g.n2.lead()
		test(g)
	})
}

// eachCase runs a test for each case, on a rig of its own.
func eachCase[C any](t *testing.T, as func(*testing.T, func(*rig)), cases map[string]C, test func(*rig, C)) {
	for name, c := range cases {
		t.Run(name, func(t *testing.T) { as(t, func(g *rig) { test(g, c) }) })
	}
}

// open starts the node, or crashes and restarts it.
func (g *rig) open() {
	g.t.Helper()
	if g.Store != nil {
		g.Crash()
	}
	g.machine = new(tape)
	s, err := Open(g.ctx(), g.config, g.machine)
	g.want("Open", err, nil)
	g.Store = s
	g.t.Cleanup(s.Crash)
}

// tryOpen is for a start that should fail.
func (g *rig) tryOpen(ctx context.Context) error {
	s, err := Open(ctx, g.config, new(tape))
	if err == nil {
		s.Crash()
	}
	return err
}

func (g *rig) write(_ DiskOp, write func() error) error {
	time.Sleep(time.Duration(g.syncTime.Load()))
	if g.diskFull.Load() {
		time.Sleep(time.Microsecond) // so that all followers get the entry of a leader, in every run
		return syscall.ENOSPC
	}
	return write()
}

// blockNodeInfo makes writes of node.json fail, and no others.
func (g *rig) blockNodeInfo() {
	file := filepath.Join(g.config.DataDir, "node.json")
	g.want("putting a directory in the way", errors.Join(os.Remove(file), os.Mkdir(file, 0o700)), nil)
}

// misdirectNodeInfo makes writes of node.json fail with fs.ErrNotExist.
func (g *rig) misdirectNodeInfo() {
	g.want("putting a link in the way", os.Symlink("missing/file", filepath.Join(g.config.DataDir, "node.json.tmp")), nil)
}

// play gives n2 and n3 the same script.
func (g *rig) play(s script) {
	g.n2.play(s)
	g.n3.play(s)
}

func (g *rig) must(ok bool, format string, args ...any) {
	g.t.Helper()
	if !ok {
		g.t.Fatalf(format, args...)
	}
}

// want checks an error. Unless ErrOutcomeUnknown is wanted, the outcome must be known.
func (g *rig) want(what string, got, want error) {
	g.t.Helper()
	sameOutcome := errors.Is(got, ErrOutcomeUnknown) == errors.Is(want, ErrOutcomeUnknown)
	g.must(errors.Is(got, want) && sameOutcome, "%s: got the error %v, want %v", what, got, want)
}

func (g *rig) wantText(what string, got any, want string) {
	g.t.Helper()
	g.must(strings.Contains(fmt.Sprint(got), want), "%s: got %v, want %q", what, got, want)
}

func (g *rig) wantState(want string) {
	g.t.Helper()
	g.must(g.machine.String() == want, "the state is %q, want %q", g.machine, want)
}

func (g *rig) within(d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(g.t.Context(), d)
	g.t.Cleanup(cancel)
	return ctx
}

func (g *rig) ctx() context.Context { return g.within(10 * time.Second) }

func (g *rig) until(what string, ok func() bool) {
	g.t.Helper()
	for ctx := g.ctx(); !ok(); {
		g.must(retry.Sleep(ctx, 10*time.Millisecond), "waited in vain for %s", what)
	}
	synctest.Wait()
}

func (g *rig) awaitOffice() {
	g.t.Helper()
	g.until("the node to lead", func() bool { return g.Status().Ready })
}

// begin runs a call until it has to wait. The returned function waits for its end.
func (g *rig) begin(call func() error) (result func() error) {
	done := make(chan error, 1)
	go func() { done <- call() }()
	synctest.Wait()
	return func() error { return <-done }
}

// barrier returns a function that blocks until release is called or the test ends.
func (g *rig) barrier() (wait, release func()) {
	ctx, cancel := context.WithCancel(g.t.Context())
	return func() { <-ctx.Done() }, cancel
}

// hang blocks until the test ends.
func (g *rig) hang() { <-g.t.Context().Done() }

func (g *rig) do(command string) error { return errOnly(g.Propose(g.ctx(), []byte(command))) }
func (g *rig) read() error             { return errOnly(g.Linearize(g.within(2 * time.Second))) }

// statusOf returns what the node says about a member, or zero.
func (g *rig) statusOf(id string) Member {
	for _, m := range g.Status().Members {
		if m.ID == id {
			return m
		}
	}
	return Member{}
}

func errOnly[T any](_ T, err error) error { return err }

// tape is a machine whose state is all of its commands in a row. It does not know the command "?".
type tape struct {
	text         atomic.Value
	onStamp      func()
	checksumTime atomic.Int64 // a time.Duration
}

func (m *tape) String() string {
	text, _ := m.text.Load().(string)
	return text
}

func (m *tape) Apply(e Entry) []byte {
	m.text.Store(m.String() + string(e.Data))
	return nil
}

func (m *tape) CheckCommand(data []byte) error {
	if string(data) == "?" {
		return errors.New("a command of a later release")
	}
	return nil
}

func (m *tape) Stamp(data []byte, _ uint32) []byte {
	if m.onStamp != nil {
		m.onStamp()
	}
	return data
}

func (m *tape) Snapshot() (Snapshot, error) {
	return transcriptCopy{bytes.NewReader([]byte(m.String()))}, nil
}

func (m *tape) DeterministicSnapshot() (Snapshot, error) {
	time.Sleep(time.Duration(m.checksumTime.Load()))
	return m.Snapshot()
}

func (m *tape) Restore(r io.Reader) error {
	text, err := io.ReadAll(r)
	m.text.Store(string(text))
	return err
}
