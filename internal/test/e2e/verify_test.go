package e2e_test

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/replica"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/dev/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// forgetful is a state machine with a bug: it skips the commands that contain a word.
type forgetful struct {
	replica.Machine
	word string
}

func (m forgetful) Apply(e raftstore.Entry) []byte {
	if bytes.Contains(e.Data, []byte(m.word)) {
		return nil
	}
	return m.Machine.Apply(e)
}

// replayWithABug runs a stopped node until it has saved a wrong state, with valid checksums.
func replayWithABug(t *testing.T, dir, word string) {
	t.Helper()
	info, err := raftstore.Inspect(dir, "")
	if err != nil {
		t.Fatal(err)
	}
	cfg := raftstore.Config{NodeID: info.NodeID, DataDir: dir, Logger: slog.New(slog.DiscardHandler)}
	for _, m := range info.Members {
		cfg.Peers = append(cfg.Peers, raftstore.Peer{ID: m.ID, Addr: m.Addr})
	}
	s, err := raftstore.Open(t.Context(), cfg, forgetful{replica.Machine{State: fsm.New()}, word})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Crash()
	if err := raftstore.Retry(t.Context(), s, func() error { return s.SaveSnapshot(t.Context(), io.Discard) }); err != nil {
		t.Fatal(err)
	}
}

func TestTheRunbookRepairsANodeWhoseStateDiffers(t *testing.T) {
	t.Parallel()
	c := start(t, devcluster.Options{NodeArgs: []string{"--backup-dir", t.TempDir(), "--backup-interval", "1s"}})
	c.ready(t)
	c.allWell(t)
	prints := func(command string, want ...string) {
		t.Helper()
		eventually(t, command, func() string {
			out := c.shell(t, command+" 2>&1 || echo exit $?", true)
			if slices.ContainsFunc(want, func(w string) bool { return !strings.Contains(out, w) }) {
				return fmt.Sprintf("got %q, want %q in it", out, want)
			}
			return ""
		})
	}
	if err := c.Kill(1); err != nil {
		t.Fatal(err)
	}
	prints("ha-dispatcher cluster verify n2", "exit 2")
	prints("ha-dispatcher cluster verify", "n2 could not be compared", "exit 3")

	c.ready(t)
	c.shell(t, "ha-dispatcher submit --wait --name overlooked --command true", true)
	replayWithABug(t, filepath.Join(c.dir, "n2"), "overlooked")
	c.restart(t, 1)
	prints("ha-dispatcher cluster verify", "the state differs on n2;", "exit 1")
	prints("ha-dispatcher cluster health", "problem: n2: its state differs from the majority's", "exit 1")
	prints("ha-dispatcher cluster health", "would replace good backups")

	if err := c.Kill(1); err != nil {
		t.Fatal(err)
	}
	c.runbook(t, "Repair a node whose state differs", 1, func() { c.restart(t, 1) })
	c.allWell(t)
}
