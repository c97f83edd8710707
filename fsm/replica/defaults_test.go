package replica

import (
	"errors"
	"sync/atomic"
	"testing"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

const proposedMs = 1_700_000_000_000

func command(t *testing.T, n fsmpb.Number, body proto.Message) []byte {
	t.Helper()
	data, err := fsm.Encode(n, fsm.Stamp{TimeMs: proposedMs, RequestID: fsm.RequestID(uuid.New())}, body)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func bareMachine() Machine { return Machine{State: fsm.New()} }

func TestVersionDefaultsToWhatTheMachineSupports(t *testing.T) {
	for configured, want := range map[uint32]uint32{0: fsm.CommandVersion, commandset.Oldest: commandset.Oldest} {
		c := storetest.New(t, bareMachine, storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) { cfg.Version = configured }})
		if got := c.Leader().Store().Status().MinVersion; got != want {
			t.Errorf("Version %d gives command set %d, want %d", configured, got, want)
		}
	}
}

func TestAVersionBeforeTheLastReleaseIsRefused(t *testing.T) {
	cfg := raftstore.Config{NodeID: "n1", DataDir: t.TempDir(), BindAddr: "n1", Transport: new(raftstore.MemNetwork)}
	cfg.Version = commandset.Oldest - 1
	_, err := raftstore.Open(t.Context(), cfg, bareMachine())
	assert.ErrorContains(t, err, "needs command set 12 or later")
}

func TestAClusterIsUpgradedNodeByNode(t *testing.T) {
	var version atomic.Uint32
	version.Store(commandset.Oldest)
	c := storetest.New(t, bareMachine, storetest.Options{Tune: func(cfg *raftstore.Config) { cfg.Version = version.Load() }})
	c.Leader().Propose(command(t, fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: "fw"}))
	version.Store(0)
	for _, n := range c.Nodes {
		c.Leader().Propose(command(t, fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{IdPrefix: "driver-", Cores: 1, MemMib: 1024}))
		c.Same()
		if got := c.Leader().Store().Status().MinVersion; got != commandset.Oldest {
			t.Fatalf("command set %d before %s is upgraded, want %d", got, n.ID, commandset.Oldest)
		}
		n.Stop()
		n.Start()
	}
	last := c.Nodes[len(c.Nodes)-1]
	c.Until("the newest command set", func() bool { return last.Store().Status().MinVersion == fsm.CommandVersion })
	c.Leader().Propose(command(t, fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{IdPrefix: "driver-", Cores: 1, MemMib: 1024}))
	c.Same()

	last.Stop()
	version.Store(commandset.Oldest)
	if s, err := raftstore.Open(t.Context(), last.Config(), bareMachine()); !errors.Is(err, raftstore.ErrTooOld) {
		t.Errorf("rollback after the upgrade: %v, want ErrTooOld", err)
		if err == nil {
			s.Crash()
		}
	}
}

func TestAMachineWithoutClockStampsTheTimeOfTheCommand(t *testing.T) {
	for version, want := range map[uint32]*fsmpb.Command{1: {}, fsm.CommandVersion: {ClockMs: proposedMs, CommandSet: fsm.CommandVersion}} {
		var got fsmpb.Command
		err := proto.Unmarshal(bareMachine().Stamp(command(t, fsmpb.NumberSetPolicy, fsm.DefaultPolicy()), version), &got)
		if err != nil || got.ClockMs != want.ClockMs || got.CommandSet != want.CommandSet {
			t.Errorf("version %d: log time %d, command set %d (%v); want %d and %d",
				version, got.ClockMs, got.CommandSet, err, want.ClockMs, want.CommandSet)
		}
	}
	for _, data := range []string{"", "\xff", "\x18", "no command"} {
		if got := bareMachine().Stamp([]byte(data), fsm.CommandVersion); string(got) != data {
			t.Errorf("%q became %q, want it unchanged", data, got)
		}
	}
}
