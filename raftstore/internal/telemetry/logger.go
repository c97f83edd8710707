package telemetry

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// RaftLogger adapts slog to the hclog.Logger that hashicorp/raft needs. Warnings and errors that an operator should see
// keep their level. Informational, routine and repeated messages are logged at debug level.
func RaftLogger(l *slog.Logger) hclog.Logger {
	return raftLogger{Logger: hclog.NewNullLogger(), log: l, recent: new(RecentMessages)}
}

// raftLogger has the methods of hclog.Logger that raft calls, and leaves filtering to the slog handler. hclog's own adapter, the
// InterceptLogger, holds a lock during each message, so one that waits for the handler would hold up all of raft's goroutines.
type raftLogger struct {
	hclog.Logger
	log    *slog.Logger
	recent *RecentMessages
}

func (s raftLogger) Debug(msg string, args ...any) { s.write(slog.LevelDebug, msg, args) }
func (s raftLogger) Info(msg string, args ...any)  { s.write(slog.LevelDebug, msg, args) }
func (s raftLogger) Warn(msg string, args ...any)  { s.write(slog.LevelWarn, msg, args) }
func (s raftLogger) Error(msg string, args ...any) { s.write(slog.LevelError, msg, args) }
func (s raftLogger) Named(string) hclog.Logger     { return s }

func (s raftLogger) With(args ...any) hclog.Logger {
	s.log = s.log.With(args...)
	return s
}

// routineMessages lists raft's warnings and errors that are expected at every start, stop, election and snapshot, or
// whose cause raftstore reports itself: an unreachable member, and a leader that can't commit.
var routineMessages = map[string]bool{
	"heartbeat timeout reached, starting election":     true,
	"no known peers, aborting election":                true,
	"appendEntries rejected, sending older logs":       true,
	"failed to get previous log":                       true,
	"peer has newer term, stopping replication":        true,
	"found temporary snapshot":                         true,
	"failed to contact":                                true,
	"failed to contact quorum of nodes, stepping down": true,
	"failed to heartbeat to":                           true,
	"failed to appendEntries to":                       true,
	"failed to pipeline appendEntries":                 true,
	"failed to start pipeline replication to":          true,
	"failed to flush response":                         true,
	"failed to make requestVote RPC":                   true,
	"failed to decode incoming command":                true,
}

// write lowers the level of a message that needs no attention, and passes it on to slog.
func (s raftLogger) write(l slog.Level, msg string, args []any) {
	if l > slog.LevelDebug && (routineMessages[msg] || isHarmless(msg, args) || s.recent.SeenRecently(dedupKey(msg, args))) {
		l = slog.LevelDebug
	}
	if !s.log.Enabled(context.Background(), l) {
		return
	}
	// An hclog.Format is a format string with its arguments, which slog would print as a list.
	for i, v := range args {
		if f, ok := v.(hclog.Format); ok && len(f) > 0 {
			if format, ok := f[0].(string); ok {
				args[i] = fmt.Sprintf(format, f[1:]...)
			}
		}
	}
	s.log.Log(context.Background(), l, "raft: "+msg, args...)
}

// dedupKey returns the message with its first attribute, which names the node concerned.
func dedupKey(msg string, args []any) string { return fmt.Sprint(msg, args[:min(2, len(args))]) }

// isHarmless reports whether args has an error that only means that this node has closed a connection or listener
// itself, that a leader was just elected, or that a follower needs a snapshot. raft logs these routine events as errors.
func isHarmless(msg string, args []any) bool {
	for _, v := range args {
		if err, ok := v.(error); ok && errors.Is(err, raft.ErrLogNotFound) && msg == "failed to get log" { // raft sends a snapshot instead
			return true
		}
		// ErrNotYetFollowing comes from another node, of release 0.3.0 or later, and raft's transport carries only its text.
		if err, ok := v.(error); ok && (errors.Is(err, net.ErrClosed) || err.Error() == errs.ErrNotYetFollowing.Error()) {
			return true
		}
	}
	return false
}

// RecentMessages suppresses repeated log messages by remembering when each last occurred. A node that is down, removed
// or without a quorum causes the same message over and over, which would bury everything else. It is safe for
// concurrent use, and its zero value is ready to use.
type RecentMessages struct {
	mu       sync.Mutex
	lastSeen map[string]time.Time
}

const (
	// repeatInterval is how long a message must be absent before it is logged again. raft waits up to 10 s
	// between attempts to reach a node.
	repeatInterval = time.Minute
	maxRecent      = 1000 // when this many are remembered, all are forgotten
)

// SeenRecently records text, and reports whether it already occurred within repeatInterval.
func (r *RecentMessages) SeenRecently(text string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	last, found := r.lastSeen[text]
	if r.lastSeen == nil || len(r.lastSeen) >= maxRecent {
		r.lastSeen = make(map[string]time.Time)
	}
	r.lastSeen[text] = time.Now()
	return found && time.Since(last) < repeatInterval
}
