package upload

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestASweepSparesFilesWhoseRecordsMayYetCome(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		s, log := c.store(2), c.Nodes[0].Store().Sidecar()
		var replaced <-chan struct{}
		sweep := func() (err error) {
			replaced, err = s.sweep(c.Ctx(), replaced)
			return err
		}
		wantAfter := func(d time.Duration, when string, kept bool) {
			t.Helper()
			c.ahead.Store(int64(d))
			defer c.ahead.Store(0)
			if err := sweep(); s.disk.has(hashOf("hello")) != kept {
				t.Fatalf("%s: the sweep returned %v; the file should be kept: %t", when, err, kept)
			}
		}
		var empty, files bytes.Buffer
		assert.NoError(t, errors.Join(log.SaveSnapshot(c.Ctx(), &empty, nil), sweep()))

		c.Nodes[2].Disk.Hang()
		assert.NoError(t, errors.Join(c.put("ann", "hello"), c.saveFiles(&files)))
		wantAfter(2*time.Hour, "while the node lags", true)
		c.Nodes[2].Disk.Heal()
		assert.ErrorIs(t, "reading on that node", c.read(2, "hello"), nil)
		_, err := s.Prune(c.Ctx(), propose.Request{User: "ann"})
		assert.NoError(t, err)
		wantAfter(time.Second, "just after an upload", true)

		assert.NoError(t, errors.Join(c.put("ann", "hello"), log.RestoreSnapshot(c.Ctx(), &empty, nil)))
		c.Applied()
		wantAfter(time.Hour/2, "after a restore that may be a mistake", true)
		wantAfter(2*time.Hour, "long after it", false)

		var accepted int64 // the server allows for this much more than its limit
		if err := s.RestoreTrailer(c.Ctx(), func(size int64) { accepted += size })(&files); err != nil || accepted != 5 {
			t.Fatalf("the restore has accepted %d bytes, want 5: %v", accepted, err)
		}
		wantAfter(time.Hour/2, "while a backup's files wait for its state", true)
	})
}

func TestOnlyALeaderThatHasHeardFromAllMembersMarksAFileAsLost(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		wantAfterAudit := func(node int, when string, lost, offline bool) {
			t.Helper()
			c.Applied()
			assert.NoError(t, c.store(node).audit(c.Ctx()))
			f, _ := c.store(0).cfg.State.View().AnyFile(hashOf("hello"))
			assert.Equal(t, when+": the file is lost", f.Lost, lost)
			assert.Equal(t, when+": the file is offline", f.Offline, offline)
		}
		assert.NoError(t, c.put("ann", "hello"))
		c.lose("hello", 0, 1, 2)
		wantAfterAudit(1, "after a follower's audit", false, false)
		dir := c.store(2).disk.dir
		assert.NoError(t, errors.Join(os.Remove(dir), os.WriteFile(dir, nil, 0o600)))
		wantAfterAudit(0, "while a member cannot list its files", false, true)
		if got := fmt.Sprint(c.store(0).Warnings("n3")); !strings.Contains(got, "cannot list") {
			t.Errorf("that member has the warnings %s", got)
		}
		assert.NoError(t, os.Remove(dir))
		wantAfterAudit(0, "once all have answered", true, false)
		c.Nodes[2].Crash()
		wantAfterAudit(0, "when a member is down later", true, false)
	})
}

func TestAScrubLeavesAFileWithoutARecordAlone(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		s := c.store(0)
		assert.NoError(t, s.disk.add("hello", uploadRetention))
		ctx, cancel := context.WithTimeout(c.Ctx(), time.Second)
		defer cancel()
		assert.NoError(t, s.scrub(ctx))
		assert.Equal(t, "the file is kept", s.disk.has(hashOf("hello")), true)
	})
}
