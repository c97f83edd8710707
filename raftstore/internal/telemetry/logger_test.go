package telemetry

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

func TestRaftLogsWhatMattersOnce(t *testing.T) {
	var out strings.Builder
	l := RaftLogger(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelInfo})))
	l.Error("failed to accept connection", "error", fmt.Errorf("accept: %w", net.ErrClosed))
	if out.Len() > 0 {
		t.Errorf("logged %s", out.String())
	}
	l.Error("failed to accept connection", "error", errors.New("too many open files"))
	text := out.String()
	assert.Contains(t, text, "level=ERROR", "too many open files")
	l.Error("failed to accept connection", "error", errors.New("too many open files"))
	if n := strings.Count(out.String(), "\n"); n != 1 {
		t.Errorf("the same was logged %d times", n)
	}
}

func TestRaftsLogKeepsLevelsAndFields(t *testing.T) {
	var out bytes.Buffer
	l := RaftLogger(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelInfo})))
	l.Named("a").With("k", 1).Warn("hello", "v", hclog.Fmt("%03d", 7))
	l.Debug("not this")
	l.Info("nor this")
	got := out.String()
	for _, want := range []string{"level=WARN", `msg="raft: hello"`, "k=1", "v=007"} {
		if !strings.Contains(got, want) {
			t.Errorf("no %s in %s", want, got)
		}
	}
	if strings.Contains(got, "this") {
		t.Error("the handler's level doesn't apply")
	}
}

// Which of these raft logs when a member stops depends on the moment. raftstore reports the member itself.
func TestAMemberThatStopsIsNoErrorOfRaft(t *testing.T) {
	var out strings.Builder
	l := RaftLogger(slog.New(slog.NewTextHandler(&out, nil)))
	for _, msg := range []string{
		"failed to heartbeat to", "failed to appendEntries to", "failed to pipeline appendEntries",
		"failed to start pipeline replication to", "failed to flush response", "failed to decode incoming command",
	} {
		l.Error(msg, "error", errors.New("broken pipe"))
	}
	assert.Equal(t, "the log", out.String(), "")
}

func TestOnlyRoutineErrorsOfRaftAreHarmless(t *testing.T) {
	remote := errors.New(errs.ErrNotYetFollowing.Error())
	assert.Equal(t, "a leader that was just elected", isHarmless("failed", []any{"error", remote}), true)
	assert.Equal(t, "a follower that needs a snapshot", isHarmless("failed to get log", []any{"error", raft.ErrLogNotFound}), true)
	assert.Equal(t, "another missing entry", isHarmless("failed to get previous log", []any{"error", raft.ErrLogNotFound}), false)
}

func TestTheNumberOfRememberedMessagesIsLimited(t *testing.T) {
	var r RecentMessages
	for i := range maxRecent + 1 {
		r.SeenRecently(fmt.Sprint(i))
	}
	assert.Equal(t, "the number of messages", len(r.lastSeen), 1)
}
