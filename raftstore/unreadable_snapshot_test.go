package raftstore

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// failedSends counts how often raft logs that it could not send a snapshot.
type failedSends struct{ atomic.Int64 }

func (f *failedSends) Write(line []byte) (int, error) {
	f.Add(int64(bytes.Count(line, []byte("failed to send snapshot"))))
	return len(line), nil
}

func TestALeaderPausesBetweenAttemptsToReadASnapshot(t *testing.T) {
	eachCase(t, withRig, map[string]string{"description": "meta.json", "state": "state.bin"}, func(g *rig, name string) {
		attempts := new(failedSends)
		g.config.Logger = slog.New(slog.NewTextHandler(attempts, &slog.HandlerOptions{Level: slog.LevelDebug}))
		g.config.TrailingLogs = 1
		g.open()
		g.awaitOffice()
		g.want("a snapshot", g.node.Raft.Snapshot().Error(), nil)
		files, _ := filepath.Glob(filepath.Join(g.config.DataDir, "snapshots", "*", name))
		g.must(len(files) == 1, "found the files %v, want one", files)
		g.want("damaging it", os.WriteFile(files[0], []byte("damaged"), 0o600), nil)
		g.diskFull.Store(true) // so that it cannot be replaced
		g.n2.play(script{append: func(q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) {
			r.Success, r.LastLog = q.PrevLogEntry == 0, 0
			r.NoRetryBackoff = true
		}})
		time.Sleep(time.Second)
		g.must(attempts.Load() > 1 && attempts.Load() <= 100, "%d attempts in a second, want 2 to 100", attempts.Load())
	})
}
