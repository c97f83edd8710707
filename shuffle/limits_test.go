//go:build linux && !portable

package shuffle

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestOnlyTheConnectionThatHasStalledLongestLosesItsMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, closed := &budget{limit: 30}, ""
		account := func(name string) *memoryAccount {
			return &memoryAccount{budget: b, closeConn: func() { closed += name }}
		}
		first, second := account("first"), account("second")
		third := account("third")
		assert.Equal(t, "more than the limit", first.Acquire(31), false)
		for _, a := range []*memoryAccount{first, second, third} {
			assert.Equal(t, "within the limit", a.Acquire(10), true)
			time.Sleep(time.Millisecond)
		}
		assert.Equal(t, "beyond the limit while all make progress", first.Acquire(1), false)
		time.Sleep(stallTimeout)
		assert.Equal(t, "beyond the limit while others stall", first.Acquire(1), true)
		assert.Equal(t, "the closed connections", closed, "second")
		second.Release(10)
		assert.Equal(t, "the memory in use", b.inUse(), 21)
		assert.Equal(t, "after an eviction", second.Acquire(1), false)
		third.recordProgress(time.Now())
		assert.Equal(t, "beyond the limit after progress", first.Acquire(10), false)
	})
}

func TestTheAccessLogIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var text strings.Builder
		log := slog.New(slog.NewTextHandler(&text, nil))
		sampled, off := newAccessLog(log, 3), newAccessLog(log, 0)
		for range 7 {
			sampled.logStream(new(conn), 1, new(stream))
			off.logStream(new(conn), 1, new(stream))
		}
		assert.Equal(t, "the sampled lines", strings.Count(text.String(), "shuffle access"), 2)
		for range failureBurst + 5 {
			off.logFailure("broken")
		}
		assert.Equal(t, "the logged failures", strings.Count(text.String(), "broken"), failureBurst)
		time.Sleep(time.Second)
		off.logFailure("broken")
		off.logFailure("broken")
		assert.Equal(t, "the counts of the others", strings.Count(text.String(), "failures_not_logged=5"), 1)
	})
	assert.Equal(t, "a long error", truncateError(errors.New(strings.Repeat("x", 1000))), strings.Repeat("x", maxLoggedError)+"…")
}

func TestADirectoryThatIsInUseOrWasReplacedIsKept(t *testing.T) {
	for name, change := range map[string]func(s *Service, dir string){
		"registered again": func(s *Service, dir string) { assert.Must(Register(s, "next", "1", []string{dir})) },
		"replaced": func(_ *Service, dir string) {
			assert.NoError(t, errors.Join(os.Rename(dir, dir+".old"), os.Mkdir(dir, 0o755)))
		},
		"beside one in use": func(s *Service, dir string) {
			assert.Must(Register(s, "next", "1", []string{filepath.Dir(dir) + "/other"}))
		},
	} {
		cfg := DefaultConfig()
		cfg.Addr, cfg.Log = "127.0.0.1:0", slog.New(slog.DiscardHandler)
		s, dir := assert.Must(New(cfg)), filepath.Join(t.TempDir(), "spark-app-X", "blockmgr-1")
		other := filepath.Dir(dir) + "/other"
		assert.NoError(t, errors.Join(os.MkdirAll(dir, 0o755), os.Mkdir(other, 0o755)))
		assert.Must(Register(s, "app", "1", []string{dir}))
		assert.NoError(t, s.RemoveApplication("app", true))
		change(s, dir)
		s.deleteDir(s.registry.Pending()[0])
		_, err := os.Stat(dir)
		assert.Equal(t, name+": it is kept", err == nil, name != "beside one in use")
		_, err = os.Stat(other)
		assert.ErrorIs(t, name+": its neighbor", err, nil)
		assert.Equal(t, name+": the pending removals", len(s.registry.Pending()), 0)
		assert.NoError(t, s.Close())
	}
}
