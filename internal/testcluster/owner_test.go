package testcluster_test

import (
	"bytes"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

// site is a cluster with work, and a backup that lacks some of it.
type site struct {
	*hosting
	conf   map[string]string
	backup []byte
}

func newSite(t *testing.T, conf map[string]string) *site {
	s := &site{hosting: newHosting(t, testcluster.Options{Conf: conf}), conf: conf}
	s.WaitReady()
	s.register(application("app"))
	s.addWork("old", 1)
	var backup bytes.Buffer
	s.Must(clientOf(t, s.Cluster).SaveSnapshot(s.Ctx(), &backup))
	s.backup = backup.Bytes()
	s.addWork("new", 2)
	return s
}

// addWork starts a driver, and brings the application to a number of executors.
func (h *hosting) addWork(driver string, executors int) {
	h.WaitDriverState(h.Submit(h.WaitReady(), testcluster.Submission{Key: driver}), fsm.DriverRunning)
	h.scale("app", int64(executors))
	h.await("app", "its executors", func(st api.AppStatus) bool { return st.Running == executors })
}

// restored returns a new cluster with the backup.
func (s *site) restored(t *testing.T) *hosting {
	c := newHosting(t, testcluster.Options{ShareMesosWith: s.Cluster, Conf: s.conf})
	c.WaitReady()
	s.restoreInto(t, c)
	return c
}

func (s *site) restoreInto(t *testing.T, c *hosting) {
	c.Must(clientOf(t, c.Cluster).RestoreSnapshot(c.Ctx(), bytes.NewReader(s.backup)))
	if fw := c.Leader().State().Framework(); s.conf == nil && !fw.Retired && (fw.Owner.Pending || fw.State != fsm.FrameworkSubscribed) {
		t.Errorf("the restore has returned while the framework is %+v", fw)
	}
	resume(t, c.Cluster) // so that only the checks of the owner protect the other cluster
	time.Sleep(3 * time.Second)
}

// halt crashes all nodes, and returns a function that starts them.
func (h *hosting) halt() (start func()) {
	for _, n := range h.Running() {
		n.Crash()
	}
	return func() {
		for _, n := range h.Nodes() {
			n.Start()
		}
		h.Leader()
		time.Sleep(3 * time.Second)
	}
}

// keepsTasks returns a function that fails the test if a task has started or ended since.
func (h *hosting) keepsTasks() (check func()) {
	states := func() map[string]string {
		all := make(map[string]string)
		for _, task := range h.Mesos.Tasks() {
			all[task.ID] = fmt.Sprint(task.State)
		}
		return all
	}
	before := states()
	return func() {
		h.tb.Helper()
		if now := states(); !maps.Equal(now, before) {
			h.tb.Fatalf("the tasks are %v, and were %v", now, before)
		}
	}
}

func (h *hosting) wantYieldedTo(owner string) {
	h.tb.Helper()
	var c api.Cluster
	h.ok("GET", "/v1/cluster", nil, &c)
	if c.Framework.State != "DISCONNECTED" || !strings.Contains(c.Framework.Problem, "cluster "+owner) {
		h.tb.Fatalf("the framework is %+v, want it to be left to %s", c.Framework, owner)
	}
}

func (h *hosting) id() string { return h.Leader().Store().Status().Cluster }

func TestARestoredCopyStaysAwayWhileProductionRestarts(t *testing.T) {
	testutil.Slow(t)
	inVirtualTime(t, func(t *testing.T) {
		production := newSite(t, nil)
		owner, undisturbed := production.id(), production.keepsTasks()
		spare := production.restored(t)
		spare.wantYieldedTo(owner)

		restart := production.halt()
		spare.halt()()
		production.restoreInto(t, spare)
		time.Sleep(20 * time.Second)
		spare.wantYieldedTo(owner)
		if answer := spare.Leader().Submit(spare.Ctx(), testcluster.Submission{Command: "true"}); !strings.Contains(answer.Message, owner) {
			t.Errorf("got %+v, want a refusal that names the owner", answer)
		}
		restart()
		undisturbed()
		production.addWork("later", 3)
	})
}

func TestAClusterThatHasMovedStaysAwayEvenWhileItsHeirIsDown(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		old := newSite(t, nil)
		boot := old.halt()
		heir := old.restored(t)
		heir.addWork("later", 3)
		owner, undisturbed := heir.id(), heir.keepsTasks()
		restart := heir.halt()
		boot()
		old.wantYieldedTo(owner)
		if answer := old.Leader().Submit(old.Ctx(), testcluster.Submission{Key: "stray", Command: "true"}); answer.SubmissionID != "" {
			t.Errorf("the old cluster has accepted a driver: %+v", answer)
		}
		restart()
		undisturbed()
		heir.addWork("last", 4)
	})
}

func TestABackupCanBeRestoredAfterLaterGenerations(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s := newSite(t, nil)
		s.restoreInto(t, s.hosting)
		s.restoreInto(t, s.hosting)
		s.halt()
		heir := s.restored(t)
		heir.addWork("later", 3)
		if got := heir.Leader().State().Framework().Owner; got.Generation != 3 || got.Pending {
			t.Errorf("the heir has %+v, want generation 3", got)
		}
	})
}

func TestAnOperatorChoosesBetweenTwoConnectedClusters(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s := newSite(t, nil)
		chosen, other := s.restored(t), s.hosting
		for round := range 2 {
			_, err := clientOf(t, chosen.Cluster).Reinstate(chosen.Ctx())
			chosen.Must(err)
			time.Sleep(3 * time.Second)
			other.wantYieldedTo(chosen.id())
			chosen.addWork(fmt.Sprint("later-", round), 3+round)
			chosen, other = other, chosen
		}
	})
}

func TestAnApplicationWithAnotherClustersFrameworkDisturbsNeither(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s := newSite(t, nil)
		undisturbed := s.keepsTasks()
		other := newHosting(t, testcluster.Options{ShareMesosWith: s.Cluster})
		other.WaitReady()
		other.register(application("twin", sparkconf.FrameworkID.Name, s.status("app").ApplicationID))
		other.await("twin", "the reason", func(st api.AppStatus) bool { return strings.Contains(fmt.Sprint(st), s.id()) })
		var health api.Cluster
		other.ok("GET", "/v1/cluster", nil, &health)
		if !strings.Contains(fmt.Sprint(health.Nodes), "applications: twin") {
			t.Errorf("health does not name the application: %+v", health.Nodes)
		}
		other.ok("DELETE", "/v1/apps/twin", nil, nil)
		other.await("twin", "its end", func(st api.AppStatus) bool { return st.State == api.AppStopped })
		undisturbed()
		other.WaitDriverState(other.Submit(other.WaitReady(), testcluster.Submission{Key: "own"}), fsm.DriverRunning)
	})
}

// recoverAlone makes a stopped node a cluster of its own.
func (h *hosting) recoverAlone(n *testcluster.Node) {
	h.Must(raftstore.RecoverPeers(n.Dir, "", node.EmptyMachine(), []raftstore.Peer{{ID: n.ID, Addr: n.Addr}}))
	n.Start()
}

func TestARecoveredClusterReplacesAPredecessorThatLooksConnected(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s := newSite(t, nil)
		lost := s.WaitReady()
		survivor := s.Others(lost)[0]
		s.lingerAs(s.id(), lost.State().Framework().ID)
		s.recoverAlone(survivor)
		s.addWork("later", 3)
	})
}

// lingerAs crashes all nodes, but leaves a connection with the cluster's labels, as after a power failure.
func (h *hosting) lingerAs(cluster, framework string) {
	h.halt()
	info, err := scheduler.Framework{ID: framework, Name: "lost", FailoverTimeout: time.Hour}.Info()
	h.Must(err)
	info.Labels = &mesos.Labels{Labels: []mesos.Label{
		{Key: "ha-dispatcher.cluster", Value: &cluster}, {Key: "ha-dispatcher.generation", Value: new("0")},
	}}
	m, err := scheduler.New(scheduler.Config{
		Master: h.Mesos.Addr(), Dialer: h.Loopback, Framework: info, Suppressed: true, Logger: h.Logger(),
	})
	h.Must(err)
	go func() { _ = m.Run(h.tb.Context()) }() // until it is displaced
	time.Sleep(5 * time.Second)
	if st := m.Status(); !st.Subscribed {
		h.tb.Fatalf("the lingering connection is %+v", st)
	}
}

func TestAMistakenRecoveryLeavesTheWorkToTheMajority(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s := newSite(t, nil)
		leader := s.WaitReady()
		stray := s.Others(leader)[0]
		stray.Crash()
		s.addWork("later", 3)
		undisturbed := s.keepsTasks()
		stray.Isolate() // so only Mesos can tell
		s.recoverAlone(stray)
		time.Sleep(time.Second)
		if stray.State().Framework().State == fsm.FrameworkSubscribed {
			t.Error("the recovered node calls itself subscribed")
		}
		time.Sleep(20 * time.Second)
		undisturbed()
		if !leader.Leads() {
			t.Errorf("the majority's leader has stepped down, want it to lead; its framework is %+v", leader.State().Framework())
		} else if !stray.State().Framework().Retired {
			t.Errorf("the framework of the recovered node: got %+v, want it retired", stray.State().Framework())
		}
	})
}

func TestAMistakenRecoveryLeavesTheWorkToAMajorityThatIsBrieflyDown(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s := newSite(t, nil)
		leader := s.WaitReady()
		stray := s.Others(leader)[0]
		stray.Crash()
		s.addWork("later", 3)
		for _, n := range s.Others(stray) {
			n.CutMesos()
		}
		s.recoverAlone(stray)
		time.Sleep(30 * time.Second)
		if fw := stray.State().Framework(); !fw.Retired {
			t.Errorf("the recovered node has %+v", fw)
		}
	})
}

func TestACopyThatRestoresAnotherBackupDoesNotTearProductionDown(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s := newSite(t, nil)
		undisturbed := s.keepsTasks()
		spare := newHosting(t, testcluster.Options{ShareMesosWith: s.Cluster})
		spare.WaitReady()
		var own bytes.Buffer
		s.Must(clientOf(t, spare.Cluster).SaveSnapshot(s.Ctx(), &own))
		s.restoreInto(t, spare)
		s.backup = own.Bytes()
		s.restoreInto(t, spare)
		_, err := clientOf(t, spare.Cluster).Reinstate(s.Ctx())
		s.Must(err)
		time.Sleep(3 * time.Second)
		undisturbed()
	})
}

func TestARestoreDoesNotWaitForAMesosThatIsDown(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s := newSite(t, nil)
		heir := newHosting(t, testcluster.Options{ShareMesosWith: s.Cluster})
		heir.WaitReady()
		s.Mesos.StopMaster()
		began := time.Now()
		s.Must(clientOf(t, heir.Cluster).RestoreSnapshot(s.Ctx(), bytes.NewReader(s.backup)))
		if took := time.Since(began); took > time.Second {
			t.Errorf("the restore took %v", took)
		}
	})
}

func TestRestoringTheEmptyStateOfAnHeirIsRefused(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s := newSite(t, nil)
		s.halt()
		heir := newHosting(t, testcluster.Options{ShareMesosWith: s.Cluster})
		heir.WaitReady()
		var empty bytes.Buffer
		s.Must(clientOf(t, heir.Cluster).SaveSnapshot(s.Ctx(), &empty))
		s.restoreInto(t, heir)
		if err := clientOf(t, heir.Cluster).RestoreSnapshot(s.Ctx(), &empty); !strings.Contains(fmt.Sprint(err), "would kill all running") {
			t.Errorf("got %v, want a refusal", err)
		}
	})
}

func TestAnHeirIsReinstatedAlthoughTheLostClusterLooksConnected(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s := newSite(t, nil)
		lost := s.id()
		s.lingerAs(lost, s.Leader().State().Framework().ID)
		heir := s.restored(t)
		heir.wantYieldedTo(lost)
		_, err := clientOf(t, heir.Cluster).Reinstate(s.Ctx())
		s.Must(err)
		heir.addWork("later", 3)
	})
}

func TestARecoveredNodeAcceptsNothingWhileItMayBeACopyUnlessMesosIsDown(t *testing.T) {
	for name, down := range map[string]bool{"contested": false, "without Mesos": true} {
		subtest(t, name, func(t *testing.T) {
			s := newSite(t, nil)
			survivor := s.WaitReady()
			s.lingerAs(s.id(), survivor.State().Framework().ID)
			if down {
				survivor.CutMesos()
			}
			s.recoverAlone(survivor)
			s.Leader()
			answer := survivor.Submit(s.Ctx(), testcluster.Submission{Key: "early", Command: "true"})
			if fw := survivor.State().Framework(); !answer.Success {
				t.Errorf("the submission: got %+v, want success; the framework is %+v", answer, fw)
			} else if fw.Owner.Pending != down {
				t.Errorf("whether the owner is pending: got %t, want %t; the framework is %+v", fw.Owner.Pending, down, fw)
			}
		})
	}
}

func TestARecoveryDrillStaysAwayFromMesosWhileProductionIsDown(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s := newSite(t, nil)
		undisturbed := s.keepsTasks()
		s.halt()
		n := s.Node(0)
		machine := node.DrillMachine{Machine: node.EmptyMachine()}
		s.Must(raftstore.RecoverPeers(n.Dir, "", machine, []raftstore.Peer{{ID: n.ID, Addr: n.Addr}}))
		n.Start()
		time.Sleep(20 * time.Second)
		assert.Contains(t, n.Submit(s.Ctx(), testcluster.Submission{Command: "true"}).Message, "drill")
		for _, fw := range s.Mesos.Frameworks() {
			assert.Equal(t, "whether the framework "+fw.ID+" is connected", fw.Connected, false)
		}
		undisturbed()
	})
}
