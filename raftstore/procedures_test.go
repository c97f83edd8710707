package raftstore_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestNoChangeTakesAwayTheMajority(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{})
		leader := c.Leader()
		healthy, dead := c.Others(leader)[0], c.Others(leader)[1]
		leader.Propose([]byte("before"))
		dead.Crash()
		for what, err := range map[string]error{
			"removing the follower": leader.Store().Remove(c.Ctx(), healthy.ID),
			"removing the leader":   healthy.Store().Remove(c.Ctx(), leader.ID),
			"taking a vote":         leader.Store().Join(c.Ctx(), raftstore.Peer{ID: healthy.ID, Addr: healthy.Addr}, false),
		} {
			if err == nil || !strings.Contains(err.Error(), "first repair or remove "+dead.ID) {
				t.Errorf("%s returned %v, want a refusal", what, err)
			}
		}
		assert.ErrorIs(t, "removing the dead node", leader.Store().Remove(c.Ctx(), dead.ID), nil)
		assert.ErrorIs(t, "then removing the follower", leader.Store().Remove(c.Ctx(), healthy.ID), nil)
		leader.Propose([]byte("after"))
	})
}

func TestANodeWithoutALeaderIsNotHealthy(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{})
		c.Leader().Propose([]byte("x"))
		n := c.Nodes[0]
		healthy := func() bool { return n.Store().Status().Members[0].Healthy }
		c.Network.Isolate(n.Addr)
		c.Until("it to notice", func() bool { return !healthy() })
		n.Crash()
		n.Start()
		c.Until("it to notice after a restart", func() bool { return !healthy() })
		c.Network.Heal()
		c.Until("it to recover", healthy)
	})
}

func TestAFullDiskStopsNoBackupAndFloodsNoLog(t *testing.T) {
	for name, nodes := range map[string]int{"alone": 1, "with others": 3} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) { backUpWithAFullDisk(t, nodes) })
		})
	}
}

func backUpWithAFullDisk(t *testing.T, nodes int) {
	var full atomic.Bool
	var complaints atomic.Int64
	c := virtualCluster(t, storetest.Options{Nodes: nodes, Tune: func(cfg *raftstore.Config) {
		cfg.Logger = slog.New(slog.NewTextHandler(writerFunc(func(line []byte) {
			if bytes.Contains(line, []byte("level=ERROR")) {
				complaints.Add(1)
			}
		}), nil))
		cfg.Hooks.Disk = func(_ raftstore.DiskOp, write func() error) error {
			if cfg.NodeID == "n1" && full.Load() {
				return syscall.ENOSPC
			}
			return write()
		}
	}})
	defer full.Store(false)
	c.Leader()
	n, last := c.Nodes[0], c.Nodes[nodes-1]
	last.Lead()
	last.Propose([]byte("before"))
	c.Applied()
	full.Store(true)
	want := "before"
	if _, err := last.Store().Propose(c.Ctx(), []byte("after")); err == nil {
		want += " after"
	}
	time.Sleep(time.Minute)
	var archive, state bytes.Buffer
	assert.ErrorIs(t, "the backup", n.Store().SaveSnapshot(c.Ctx(), &archive), nil)
	_, err := raftstore.ReadArchive(&archive, &state, "", "")
	saved, readErr := readList(&state)
	if got := string(bytes.Join(saved, []byte(" "))); got != want || errors.Join(err, readErr) != nil {
		t.Errorf("the backup has %q, want %q; errors: %v, %v", got, want, err, readErr)
	}
	if got := complaints.Load(); got == 0 || got > 20 {
		t.Errorf("the nodes have logged %d errors", got)
	}
}

type hold struct {
	raftstore.Timed
	Expire bool
}

type bookings struct {
	Placed, Expired int
	Timers          raftstore.Timers[hold]
}

func (h *bookings) apply(c hold) (time.Time, error) {
	if c.Expire {
		h.Expired++
	} else {
		h.Placed++
		h.Timers.Set("hold", c.Now.Add(time.Hour), hold{Expire: true})
	}
	return c.Now, nil
}

func TestAnArchiveFromAnotherClusterBringsItsLogTime(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		start := func(ahead time.Duration) *storetest.Cluster[*raftstore.Replicated[bookings, hold, time.Time]] {
			return storetest.Replicate(t, (*bookings).apply, storetest.Options{Tune: func(cfg *raftstore.Config) {
				cfg.Version, cfg.Clock = 2, func() time.Time { return time.Now().Add(ahead) }
			}})
		}
		old, c := start(0), start(48*time.Hour)
		placed, err := old.Leader().Inside().DoWithKey(old.Ctx(), "key", hold{})
		assert.ErrorIs(t, "the hold", err, nil)
		var foreign, own bytes.Buffer
		assert.ErrorIs(t, "the backup", old.Leader().Store().SaveSnapshot(old.Ctx(), &foreign), nil)

		leader := c.Leader()
		do(t, leader.Inside(), hold{})
		c.Applied()
		late := c.Others(leader)[0]
		c.Network.Isolate(late.Addr) // it keeps the old log time, and tells the others when it returns
		assert.ErrorIs(t, "the restore", leader.Store().RestoreSnapshot(c.Ctx(), &foreign), nil)
		c.Network.Heal()
		for _, n := range c.Nodes {
			n.Lead()
			_, err = n.Inside().DoWithKey(c.Ctx(), "key", hold{})
			assert.ErrorIs(t, "the repetition", err, nil)
			assert.ErrorIs(t, "reading", n.Inside().Read(c.Ctx(), func(h *bookings) {
				if h.Placed != 1 || h.Expired != 0 {
					t.Errorf("under %s, %d holds were placed, and %d have expired", n.ID, h.Placed, h.Expired)
				}
			}), nil)
		}

		assert.ErrorIs(t, "another backup", leader.Store().SaveSnapshot(c.Ctx(), &own), nil)
		time.Sleep(time.Minute)
		c.Try("its restore", func(ctx context.Context) error {
			return leader.Store().RestoreSnapshot(ctx, bytes.NewReader(own.Bytes()))
		})
		if since := do(t, leader.Inside(), hold{}).Sub(placed); since < time.Minute || since > time.Hour {
			t.Errorf("after a restore of its own archive, the log time has advanced by %v, want it to have carried on", since)
		}
	})
}

// recoveringList adds a mark for each recovery.
type recoveringList struct{ list }

func (l *recoveringList) Recover(now time.Time) error {
	mark := "recovered"
	if now.IsZero() {
		mark = "together"
	}
	l.Apply(raftstore.Entry{Data: []byte(mark)})
	return nil
}

func TestARepeatedRecoveryChangesTheStateOnce(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{})
		c.Leader().Propose([]byte("before"))
		c.Nodes[0].Lead()
		c.Try("a removal", func(ctx context.Context) error { return c.Nodes[0].Store().Remove(ctx, "n3") }) // no command ends the log
		survivors := c.Nodes[:2]
		// Once the nodes have run, a recovery is a new one.
		for _, want := range []string{"before together", "before together together"} {
			time.Sleep(time.Second)
			for _, n := range c.Nodes {
				n.Crash()
			}
			for _, n := range []int{0, 0, 1} {
				assert.ErrorIs(t, "the recovery", raftstore.RecoverPeers(c.Nodes[n].Dir, "", &recoveringList{}, peersOf(survivors)), nil)
				time.Sleep(time.Second) // snapshots are named after the time
			}
			for _, n := range survivors {
				n.Start()
			}
			for _, n := range survivors {
				wantCommands(t, c, n, want)
			}
		}
	})
}
