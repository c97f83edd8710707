package raftstore_test

import (
	"bytes"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// withoutFoundersDisk runs a test on a cluster that has grown from n1, which is down and has lost its data.
func withoutFoundersDisk(t *testing.T, test func(*site)) {
	inVirtualTime(t, func(t *testing.T) {
		began := time.Now()
		c := virtualCluster(t, storetest.Options{Nodes: 1})
		opened := time.Now()
		s := &site{cluster: c, t: t, n1: c.Leader(), n2: c.Add(), n3: c.Add()}
		if took := time.Since(began); took > 200*time.Millisecond || time.Since(opened) > 50*time.Millisecond {
			t.Errorf("the first start took %v, of which %v came after Open", took, time.Since(opened))
		}
		joinVoter(c, s.n1, s.n2)
		joinVoter(c, s.n1, s.n3)
		s.n1.Propose([]byte("before"))
		c.Applied()
		s.n1.Crash()
		assert.NoError(t, os.RemoveAll(s.n1.Dir))
		time.Sleep(5 * time.Second)
		test(s)
	})
}

func TestASoleFounderWithANewDiskRejoins(t *testing.T) {
	withoutFoundersDisk(t, func(s *site) {
		s.n3.Crash() // so no leader admits it at first
		time.Sleep(time.Second)
		s.n1.Start()
		time.Sleep(10 * time.Second)
		s.n3.Start()
		s.n1.Propose([]byte("after"))
		wantCommands(s.t, s.cluster, s.n1, "before after")
	})
}

func TestASoleFounderServesNoEmptyClusterWhileItIsCalled(t *testing.T) {
	withoutFoundersDisk(t, func(s *site) {
		crash(s.n2, s.n3)
		s.n1.Start()
		s.Leader()
		s.wantServing(s.n2, s.n3)
		s.load(s.n1.Store())
		time.Sleep(10 * time.Second)
		if st := s.n1.Store().Status(); s.served.Load() || st.Members[0].Healthy || !strings.Contains(st.Waiting, "data directory away") {
			s.t.Errorf("it serves, or does not say why not: %+v", st)
		}
		crash(s.n2, s.n3)
		s.Until("it to serve again", s.served.Load)
	})
}

func TestStrayNodesDoNotStopASoleFounderThatHasWork(t *testing.T) {
	withoutFoundersDisk(t, func(s *site) {
		crash(s.n2, s.n3)
		s.wantServing(s.n1)
		s.wantServing(s.Nodes...)
		s.n1.Crash()
		s.wantServing(s.n1)
	})
}

func TestOnlyAnAuthenticatedNodeKeepsAnotherFromServing(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{})
		s := &site{cluster: c, t: t, n1: c.Nodes[0], n2: c.Nodes[1], n3: c.Nodes[2]}
		s.wantServing(s.Nodes...)
		crash(s.Nodes...)
		recovered := s.recoverAt(s.n2, s.n2.Dir, s.n2.Addr)
		ours, theirs := storetest.NewAuthority(t), storetest.NewAuthority(t)
		with := func(ca *storetest.Authority, cfg raftstore.Config) *raftstore.Store {
			cfg.TLS = ca.Issue(t.TempDir(), cfg.NodeID)
			return openList(t, cfg)
		}
		alone := s.n1.Config()
		alone.DataDir, alone.Peers = t.TempDir(), alone.Peers[:1]
		stranger := with(theirs, recovered)
		founder, old := with(ours, alone), with(ours, s.n3.Config())
		s.Network.Cut(s.n1.Addr, s.n3.Addr)
		time.Sleep(8 * time.Second)
		if !founder.Status().Ready || old.Err() != nil {
			t.Fatalf("a stranger was heard: %q, %v", founder.Status().Waiting, old.Err())
		}
		stranger.Crash()
		with(ours, recovered)
		s.wantStopped(old)
	})
}

func TestARepairedFounderSaysHowToRejoin(t *testing.T) {
	withoutFoundersDisk(t, func(s *site) {
		crash(s.n2, s.n3)
		s.n1.Start()
		s.n1.Crash()
		assert.NoError(s.t, raftstore.Repair(s.n1.Dir, s.n1.ID))
		s.n1.Start()
		s.wantServing(s.n2, s.n3)
		if why := s.n1.Store().Status().Waiting; !strings.Contains(why, "data directory away") {
			s.t.Errorf("got %q", why)
		}
		s.n1.Crash()
		assert.NoError(s.t, os.Rename(s.n1.Dir, s.n1.Dir+".old"))
		s.n1.Start()
		wantCommands(s.t, s.cluster, s.n1, "before more more")
	})
}

func TestAFounderIsNotCalledEmptyWhileItReplaysItsWork(t *testing.T) {
	withoutFoundersDisk(t, func(s *site) {
		crash(s.n2, s.n3)
		s.wantServing(s.n1)
		s.n1.Crash()
		s.n2.Start()
		cfg := s.n1.Config()
		cfg.Hooks.BeforeApply = func(raftstore.Entry) { time.Sleep(3 * time.Second) }
		store := openList(s.t, cfg)
		time.Sleep(2 * time.Second)
		if st := store.Status(); st.Waiting != "" || !strings.Contains(st.Members[0].Warning, "keeps calling") {
			s.t.Errorf("got %+v, want only a warning", st)
		}
	})
}

func TestASingleNodeRestoresRightAfterItsFirstOpen(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		fresh := func() *raftstore.Store { return virtualCluster(t, storetest.Options{Nodes: 1}).Nodes[0].Store() }
		var archive bytes.Buffer
		assert.NoError(t, fresh().SaveSnapshot(t.Context(), &archive))
		assert.NoError(t, fresh().RestoreSnapshot(t.Context(), &archive))
	})
}

func TestASoleFounderThatARecoveryHasLeftOutCanBeJoined(t *testing.T) {
	withoutFoundersDisk(t, func(s *site) {
		crash(s.n2, s.n3)
		s.recover(s.n3)
		s.n1.Start() // too early, so it founds a cluster
		s.wantServing(s.n3)
		s.load(s.n1.Store())
		time.Sleep(30 * time.Second)
		if s.served.Load() {
			s.t.Error("it serves an empty cluster")
		}
		for i := range 8 { // at any moment between two calls
			s.n1.Crash()
			assert.NoError(s.t, os.RemoveAll(s.n1.Dir))
			time.Sleep(time.Duration(i) * 40 * time.Millisecond)
			s.n1.Start()
			if id := s.n1.Store().Status().Cluster; id != "" {
				s.t.Fatalf("start %d has founded the cluster %s", i, id)
			}
		}
		joinVoter(s.cluster, s.n3, s.n1)
		wantCommands(s.t, s.cluster, s.n1, "before more")
	})
}
