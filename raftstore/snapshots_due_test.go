package raftstore

import (
	"io"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestSnapshotsBecomeRarerAsTheStateGrows(t *testing.T) {
	const mib = 1 << 20
	for name, c := range map[string]struct {
		commands, bytes, threshold, latest uint64
		due                                bool
	}{
		"small state, too early":        {8191, 64*mib - 1, 0, mib, false},
		"small state, enough commands":  {8192, mib, 0, mib, true},
		"no snapshot yet":               {8192, mib, 0, 0, true},
		"small state, enough log":       {100, 64 * mib, 0, mib, true},
		"medium state, too early":       {20479, 64*mib - 1, 0, 10 * mib, false},
		"large state, too early":        {204799, 100*mib - 1, 0, 100 * mib, false},
		"large state, enough commands":  {204800, mib, 0, 100 * mib, true},
		"large state, enough log":       {100, 100 * mib, 0, 100 * mib, true},
		"threshold, enough commands":    {8192, mib, 8192, 100 * mib, true},
		"threshold, enough log":         {100, 64 * mib, 8192, 100 * mib, true},
		"low threshold":                 {10, 100, 10, 100 * mib, true},
		"high threshold, still too few": {9000, mib, 10000, 0, false},
	} {
		if got := snapshotDue(c.commands, c.bytes, c.threshold, func() uint64 { return c.latest }); got != c.due {
			t.Errorf("%s: due is %v", name, got)
		}
	}
}

func TestAnUnreadableSnapshotIsReplacedAtMostOnceASecond(t *testing.T) {
	asLeader(t, func(g *rig) {
		for i, want := range []bool{true, false, true} {
			before := g.compactor.latestSnapshotSize()
			g.want("a command", g.do("x"), nil)
			g.storage.Snapshots.Unreadable <- syscall.EIO
			time.Sleep(600 * time.Millisecond)
			replaced := g.compactor.latestSnapshotSize() > before
			g.must(replaced == want, "report %d: replaced is %v, want %v", i, replaced, want)
		}
	})
}

func TestAPacedSnapshotEndsWithAFailedWriteOrAShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stopping := make(chan struct{})
		write := func(w io.Writer) error {
			return errOnly((&pacedWriter{w: w, stopping: stopping, since: time.Now().Add(-paceWork)}).Write([]byte("x")))
		}
		_, broken := io.Pipe()
		assert.NoError(t, broken.Close())
		assert.ErrorIs(t, "a failed write", write(broken), io.ErrClosedPipe)
		close(stopping)
		assert.ErrorIs(t, "a write during a shutdown", write(io.Discard), ErrClosed)
	})
}
