package upload

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestHealthCountsOnlyCopiesThatCanBeReadNow(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		s := c.store(0)
		wantLacking := func(when, want string) {
			t.Helper()
			if got := fmt.Sprint(s.MissingByMember(c.Ctx())); got != want {
				t.Errorf("%s: got %s, want %s", when, got, want)
			}
		}
		wantWarning := func(node, want string) {
			t.Helper()
			assert.NoError(t, s.audit(c.Ctx()))
			if got := fmt.Sprint(s.Warnings(node)); !strings.Contains(got, want) {
				t.Errorf("%s has the warnings %s, want %q", node, got, want)
			}
		}
		assert.NoError(t, c.put("ann", "hello"))
		time.Sleep(2 * time.Second)
		wantLacking("at first", "map[]")
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		s.countCopies(ended)
		synctest.Wait()
		wantLacking("after a count that was canceled", "map[]")
		assert.ErrorIs(t, "removing a node", s.CheckRemoval(c.Ctx(), "n1"), nil)
		c.disks["n3"].FailNextSync()
		assert.NoError(t, c.put("ann", "bye"))
		wantLacking("right after an upload that has missed a node", "map[n3:1]")
		c.Applied()
		assert.NoError(t, c.store(2).repair(c.Ctx()))
		c.store(1).disk.outdated[hashOf("hello")] = true
		wantWarning("n2", "keep the old one")

		c.Nodes[2].Crash()
		c.lose("hello", 2)
		c.Nodes[2].Start()
		time.Sleep(2 * time.Second)
		wantLacking("after a restart with a new disk", "map[n3:1]")

		c.store(1).disk.keys = noKeys{&fs.PathError{Err: syscall.EIO}}
		assert.ErrorIs(t, "reading on a node with a bad sector", c.read(1, "hello"), nil)
		wantWarning("n1", "fewer than a majority")
		wantLacking("with a bad sector", "map[n2:1 n3:1]")
		if s.CheckRemoval(c.Ctx(), "n1") == nil {
			t.Error("the node with the only readable copy may be removed")
		}

		c.damage("hello", 0)
		assert.ErrorIs(t, "reading another node's damaged copy", c.read(2, "hello"), io.ErrUnexpectedEOF)
		assert.ErrorIs(t, "the repair", c.store(2).repair(c.Ctx()), ErrUnavailable)
		wantWarning("n3", "cannot repair")
	})
}

func TestALostFileIsReportedOnlyWhileAJobNeedsIt(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		s := c.store(0)
		do := func(number fsmpb.Number, body proto.Message) (driverID string) {
			r := assert.Must(propose.WithRetry(c.Ctx(), s.cfg.Log, number, propose.Stamp(time.Now(), "", ""), body))
			c.Applied()
			assert.NoError(t, fsm.ResultError(r))
			return r.DriverId
		}
		warns := func() bool {
			s.countCopies(c.Ctx())
			return strings.Contains(fmt.Sprint(s.Warnings("n1")), "no copy")
		}
		assert.NoError(t, c.put("ann", "hello"))
		do(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: "fw"})
		id := do(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{IdPrefix: "d-", User: "ann", Cores: 1, Files: []string{hashOf("hello")}})
		time.Sleep(2 * time.Second)
		c.lose("hello", 0, 1, 2)
		assert.Equal(t, "whether it warns while the job waits", warns(), true)
		do(fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: id})
		assert.Equal(t, "whether it warns once the job has ended", warns(), false)
	})
}

func TestAMemberThatCannotListItsFilesIsNotTakenToHaveThem(t *testing.T) {
	silent := &inventory{Member: raftstore.Member{ID: "n2", Healthy: true}}
	s := &Store{cfg: Config{NodeID: "n1"}}
	s.health.Store(assessHealth([]fsm.File{{SHA256: "hash"}}, map[string]bool{"hash": true}, inventories{silent}))
	if h := s.health.Load(); h.missing["n2"] != 1 || !strings.Contains(fmt.Sprint(s.Warnings("n1")), "no copy") {
		t.Errorf("got %+v and the warnings %q, want a lacking member and a missing file", h, s.Warnings("n1"))
	}
}

// Such a copy may fail halfway, when it is too late to try another.
func TestACopyWithABadSectorIsTheLastResort(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		assert.NoError(t, c.put("ann", "hello"))
		c.damage("hello", 1)
		c.store(1).disk.unreadable[hashOf("hello")] = true
		assert.ErrorIs(t, "reading on its node", c.read(1, "hello"), nil)
		c.lose("hello", 0, 2)
		assert.ErrorIs(t, "reading on another node", c.read(0, "hello"), ErrUnavailable)
	})
}

func TestANodeThatLagsAllowsNoRemoval(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		c.Nodes[2].Disk.Hang()
		assert.NoError(t, c.put("ann", "hello"))
		c.lose("hello", 1, 2)
		if c.store(2).CheckRemoval(c.Ctx(), "n1") == nil {
			t.Error("the node with the only copy may be removed")
		}
	})
}

func TestARemovalIsRefusedOnlyForANodeThatMayHaveTheLastCopy(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		s := c.store(0)
		assert.NoError(t, c.put("ann", "hello"))
		c.lose("hello", 0, 1, 2)
		assert.ErrorIs(t, "removing a node without a copy", s.CheckRemoval(c.Ctx(), "n2"), nil)
		assert.ErrorIs(t, "removing no member", s.CheckRemoval(c.Ctx(), "n9"), nil)
		c.Nodes[1].Crash()
		assert.ErrorContains(t, s.CheckRemoval(c.Ctx(), "n2"), "may have the only copy")
		synctest.Wait() // the node reads minFree in the background
		c.store(2).disk.minFree = 1 << 56
		_, err := s.Check(c.Ctx(), "ann", map[string]int64{hashOf("new"): 3})
		assert.ErrorIs(t, "checking for space with one node full and one silent", err, nil)
	})
}

func TestASilentMemberLacksNothingWhileThereAreNoFiles(t *testing.T) {
	silent := &inventory{Member: raftstore.Member{ID: "n2", Healthy: true}}
	assert.Equal(t, "the files that it lacks", assessHealth(nil, nil, inventories{silent}).missing["n2"], 0)
}

func TestACallerDoesNotWaitForACountBeyondItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		s := &Store{cfg: Config{State: fsm.New()}}
		outdated := &health{basis: "outdated"}
		s.health.Store(outdated)
		s.countMu.Lock()
		s.MissingByMember(ctx)
		assert.Equal(t, "the count is still the old one", s.health.Load() == outdated, true)
	})
}

func TestHealthCountsEachFileOnceAndOnlyVotersTowardAMajority(t *testing.T) {
	member := func(id string, voter bool, files ...string) *inventory {
		return &inventory{Member: raftstore.Member{ID: id, Voter: voter}, reply: reply{Files: files}, responded: true}
	}
	h := assessHealth([]fsm.File{
		{SHA256: "a", Size: 1}, {SHA256: "a", Size: 1, User: "bob"}, {SHA256: "b", Size: 2}, {SHA256: "c", Size: 4},
		{SHA256: "used", Size: 8, References: 1}, {SHA256: "used", Size: 8, User: "bob"}, {SHA256: "unused", Size: 16},
	}, map[string]bool{"used": true}, inventories{
		member("n1", true, "a", "b", "c"), member("n2", true, "a"), member("n3", true), member("n4", false, "a", "b"),
	})
	s, registry := new(Store), prometheus.NewRegistry()
	s.health.Store(h)
	assert.NoError(t, s.RegisterMetrics(registry))
	var got []string
	for _, family := range assert.Must(registry.Gather()) {
		got = append(got, fmt.Sprint(strings.TrimPrefix(family.GetName(), "ha_dispatcher_uploaded_"), "=", family.Metric[0].Gauge.GetValue()))
	}
	assert.Elements(t, "metrics", got, []string{"bytes=31", "files=5", "files_lost=1", "files_underreplicated=2"})
	assert.Equal(t, "missing", fmt.Sprint(h.missing), "map[n2:2 n3:3 n4:1]")
	assert.Elements(t, "the warnings of a member", s.Warnings("n3"), []string{"too few copies: it has yet to fetch 3 uploaded files"})
}
