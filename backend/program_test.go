package backend

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

type idleFramework = *Framework[int, TaskEvent, int]

var idleProgram = Program[int, TaskEvent, int]{Apply: func(*int, TaskEvent) (int, error) { return 0, nil }, OnTask: asCommand}

// withIdleProgram runs a test on two nodes, whose clocks are an hour ahead. Their backends are not started, so there is no Mesos.
func withIdleProgram(t *testing.T, test func(*testing.T, *storetest.Cluster[idleFramework])) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // raft's goroutines finish their backoff after a shutdown
		c := storetest.Start(t, func(ctx context.Context, node raftstore.Config) (storetest.Process[idleFramework], error) {
			node.Profile, node.Clock = raftstore.LAN, func() time.Time { return time.Now().Add(time.Hour) }
			f, err := Replicate(ctx, node, Config{
				AppID: "app", Master: "127.0.0.1:5050", Dialer: new(raftstore.MemNetwork),
				Context: Context{AppName: "idle"}, Worker: &Worker{Args: []string{"/worker"}},
			}, idleProgram)
			if err != nil {
				return storetest.Process[idleFramework]{}, err
			}
			return storetest.Process[idleFramework]{Inside: f, Store: f.Store, Close: f.Close, Crash: f.Crash}, nil
		}, storetest.Options{Nodes: 2})
		c.Leader()
		time.Sleep(time.Second)
		_, err := c.Others(c.Leader())[0].Inside().log.Propose(c.Ctx(),
			encodeCommand(t, fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: "app"}))
		assert.Equal(t, "the registration", err, nil)
		c.Applied()
		test(t, c)
	})
}

func TestAProgramForwardsNoDecisionOfADeposedLeader(t *testing.T) {
	withIdleProgram(t, func(t *testing.T, c *storetest.Cluster[idleFramework]) {
		try := func(f idleFramework, want error) {
			_, err := f.log.ProposeLocal(c.Ctx(), encodeCommand(t, fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: "app"}))
			c.Applied()
			if a, _ := f.app.current(); !errors.Is(err, want) || a.Stopped != (want == nil) {
				t.Errorf("got %v, want %v; stopped is %t", err, want, a.Stopped)
			}
		}
		try(c.Others(c.Leader())[0].Inside(), raftstore.ErrNotLeader)
		try(c.Leader().Inside(), nil)
	})
}

func TestAProgramsBackendHasTheTimeAndTheCommandSetOfItsLog(t *testing.T) {
	withIdleProgram(t, func(t *testing.T, c *storetest.Cluster[idleFramework]) {
		f := c.Leader().Inside()
		assert.Equal(t, "the log time is ahead by", time.Until(f.app.cfg.LogTime()).Round(time.Minute), time.Hour)
		assert.Equal(t, "that of the state by", time.Until(time.UnixMilli(f.app.cfg.State.ClockMs())).Round(time.Minute), time.Hour)
		assert.Equal(t, "the state's command set", f.app.cfg.State.CommandSet(), fsm.CommandVersion)
		const oldest, newest = commandset.Oldest, fsm.CommandVersion
		for members, want := range map[uint32]uint32{0: oldest, oldest - 1: oldest, newest: newest} {
			log := f.log
			log.host.Version = func() uint32 { return members }
			assert.Equal(t, "MinVersion", log.MinVersion(), want)
			assert.Equal(t, "MinVersion in the status", log.Status().MinVersion, want)
		}
	})
}

func TestAProgramDoesNotStartBesideAMemberWithoutACurrentBackend(t *testing.T) {
	withIdleProgram(t, func(t *testing.T, c *storetest.Cluster[idleFramework]) {
		f := c.Leader().Inside()
		for _, set := range []uint32{0, commandset.Oldest - 1} {
			f.log.host.Version = func() uint32 { return set }
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			assert.ErrorIs(t, fmt.Sprint("at command set ", set), f.Start(ctx), ErrOldMember)
			cancel()
		}
	})
}

func TestARecoveredProgramSkipsTheNumbersThatItMayHaveMissed(t *testing.T) {
	withIdleProgram(t, func(t *testing.T, c *storetest.Cluster[idleFramework]) {
		for _, n := range c.Nodes {
			n.Crash()
		}
		time.Sleep(24 * time.Hour)
		n := c.Nodes[0]
		cfg := n.Config()
		assert.Equal(t, "the recovery", raftstore.RecoverPeers(cfg.DataDir, "", idleProgram.MachineFor(cfg), cfg.Peers[:1]), nil)
		n.Start()
		c.Applied()
		if a, _ := n.Inside().app.current(); a.NextNumber < 5_000_000 {
			t.Errorf("the next number is %d, want it beyond what a day can use", a.NextNumber)
		}
	})
}

func TestAProgramMustLeaveTheLogToReplicate(t *testing.T) {
	state := fsm.New()
	for _, cfg := range []Config{{State: state}, {Log: new(fake.Log)}, {Feed: state.Feed()}, {LogTime: time.Now}} {
		assert.ErrorContains(t, checkShared(raftstore.Config{}, cfg), "opens the log itself")
	}
	assert.NoError(t, checkShared(raftstore.Config{MaxCommandBytes: 2 * framework.MaxBatchBytes}, Config{}))
	assert.ErrorContains(t, Program[int, TaskEvent, int]{OnTask: asCommand}.check(), "Program.Apply")
}

func TestAProgramSeesWholeCoresFirstAndMustUseValidKeys(t *testing.T) {
	s := newFineSuite(t, nil)
	longest := strings.Repeat("k", MaxTaskKey)
	var shown []string
	p := &programScheduler[int]{
		fine: s.Fine,
		waitForState: func(_ context.Context, use func(*int) bool) error {
			use(nil)
			return nil
		},
		schedule: func(_ *int, offers []WorkerOffer) []TaskDescription {
			for _, o := range offers {
				shown = append(shown, o.Host)
			}
			return []TaskDescription{{Key: longest + "k"}, {Key: "\xff"}, {Key: longest}}
		},
	}
	tasks := p.ResourceOffers(t.Context(), []WorkerOffer{{Host: "half"}, {Host: "one", Cores: 1}, {Host: "two", Cores: 2}})
	assert.Elements(t, "the order of the offers", shown, []string{"one", "two", "half"})
	assert.Equal(t, "accepted tasks", len(tasks), 1)
	assert.Equal(t, "the accepted key", tasks[0].Key, longest)
	assert.ErrorContains(t, noneChosenError([]WorkerOffer{{CPUs: 0.5}, {CPUs: 0.25}}), "the largest leaves 0.5 CPUs")
}

func TestAProgramsKillIsRetriedUntilItIsCommitted(t *testing.T) {
	withIdleProgram(t, func(t *testing.T, c *storetest.Cluster[idleFramework]) {
		f := c.Leader().Inside()
		_, term, _ := f.Leader()
		w := framework.Writer{Log: f.log, Term: term, Clock: time.Now}
		assert.NoError(t, w.Do(c.Ctx(), fsmpb.NumberAppFrameworkEvent, &fsmpb.AppFrameworkEvent{
			AppId: "app", Event: &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: "fw"},
		}))
		assert.NoError(t, w.Do(c.Ctx(), fsmpb.NumberSetTotals, &fsmpb.SetTotals{AppId: "app", Totals: []*fsm.ProfileTotal{{Total: 2}}}))
		assert.NoError(t, w.Do(c.Ctx(), fsmpb.NumberLaunchExecutors, &fsmpb.LaunchExecutors{AppId: "app", Launches: []*fsmpb.ExecutorLaunch{
			{Number: 0, AgentId: "a", Host: "h", Cores: 1, MemMib: 1}, {Number: 1, AgentId: "a", Host: "h", Cores: 1, MemMib: 1},
		}}))
		attempts, wrap := 0, f.log.host.Wrap
		flaky := &Framework[int, TaskEvent, int]{Replicated: f.Replicated, app: f.app, log: f.log}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		flaky.log.host.Wrap = func(command []byte) []byte {
			attempts++
			if attempts == 1 {
				command = encodeCommand(t, fsmpb.NumberKillExecutors, &fsmpb.KillExecutors{AppId: "unknown"})
			} else if attempts > 2 {
				cancel()
			}
			return wrap(command)
		}
		flaky.killUnwanted(ctx, func(*int) []int64 { return []int64{1, 7} })
		assert.Equal(t, "attempts", attempts, 2)
		for task, want := range map[string]fsm.ExecutorState{"0": fsm.ExecutorLaunching, "1": fsm.ExecutorDraining} {
			e, _ := f.app.cfg.State.Executor("app", task)
			assert.Equal(t, "the state of "+task, e.State, want)
		}
	})
}
