package replica_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/replica"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestAFounderThatHasOnlyKeptHouseYieldsToItsOldMembers(t *testing.T) {
	for number, yields := range map[fsmpb.Number]bool{fsmpb.NumberRegisterApp: true, fsmpb.NumberLaunchExecutors: false} {
		synctest.Test(t, func(t *testing.T) {
			t.Cleanup(func() { time.Sleep(time.Minute) })
			machine := func() replica.Machine { return replica.Machine{State: fsm.New()} }
			old := storetest.New(t, machine, storetest.Options{Nodes: 2})
			old.Leader()
			old.Applied()
			for _, n := range old.Nodes {
				n.Crash()
			}
			cfg := old.Nodes[0].Config()
			cfg.DataDir, cfg.Peers = t.TempDir(), cfg.Peers[:1]
			founder, err := raftstore.Open(t.Context(), cfg, machine())
			if err != nil {
				t.Fatal(err)
			}
			defer founder.Crash()
			command, _ := proto.Marshal(&fsmpb.Command{Number: uint32(number)})
			if _, err := founder.Propose(t.Context(), command); err != nil {
				t.Fatal(err)
			}
			old.Nodes[1].Start()
			time.Sleep(3 * time.Second)
			if why := founder.Status().Waiting; (why != "") != yields {
				t.Errorf("after %q, it waits for %q", fsm.CommandName(number), why)
			}
		})
	}
}

func TestNeitherADueScheduleNorARefusedSubmissionIsWork(t *testing.T) {
	m := replica.Machine{State: fsm.New()}
	command := func(n fsmpb.Number, message proto.Message) []byte {
		body, _ := proto.Marshal(message)
		data, _ := proto.Marshal(&fsmpb.Command{Number: uint32(n), RequestId: []byte("0123456789abcdef"), TimeMs: 1, Body: body})
		return data
	}
	if !m.Traits().IsHousekeeping(command(fsmpb.NumberAdvanceSchedule, nil)) {
		t.Error("a due schedule counts as work")
	}
	m.Apply(raftstore.Entry{Index: 1, Data: command(fsmpb.NumberSetRetired, &fsmpb.SetRetired{Retired: true})})
	if !m.Traits().IsHousekeeping(command(fsmpb.NumberSubmitDriver, nil)) {
		t.Error("a submission to a retired cluster counts as work")
	}
}

// An idle leader deletes the exclusions that have expired, so that says nothing about whether a cluster is in use.
func TestOnlyAnOperatorsChangeToAnAgentIsWork(t *testing.T) {
	isHousekeeping := replica.Machine{State: fsm.New()}.Traits().IsHousekeeping
	for number, want := range map[fsmpb.Number]bool{fsmpb.NumberChangeAgentExclusion: true, fsmpb.NumberPauseAgent: false} {
		command, _ := proto.Marshal(&fsmpb.Command{Number: uint32(number)})
		if got := isHousekeeping(command); got != want {
			t.Errorf("%q is housekeeping: %t, want %t", fsm.CommandName(number), got, want)
		}
	}
}

func TestAReinstatementVoidsAnEarlierRecovery(t *testing.T) {
	for retired, want := range map[bool]error{false: nil, true: raftstore.ErrReplaced} {
		synctest.Test(t, func(t *testing.T) {
			t.Cleanup(func() { time.Sleep(time.Minute) })
			machine := func() replica.Machine { return replica.Machine{State: fsm.New()} }
			c := storetest.New(t, machine, storetest.Options{})
			c.Leader()
			c.Applied()
			for _, n := range c.Nodes {
				n.Crash()
			}
			recovered, old := c.Nodes[0], c.Nodes[1:]
			if err := raftstore.RecoverPeers(recovered.Dir, "", machine(), recovered.Config().Peers[:1]); err != nil {
				t.Fatal(err)
			}
			recovered.Start()
			work, _ := proto.Marshal(&fsmpb.Command{Number: uint32(fsmpb.NumberSubmitDriver)})
			recovered.Propose(work)
			time.Sleep(2 * time.Second)
			recovered.Crash()
			for _, n := range old {
				n.Start()
			}
			body, _ := proto.Marshal(&fsmpb.SetRetired{Retired: retired})
			command, _ := proto.Marshal(&fsmpb.Command{Number: uint32(fsmpb.NumberSetRetired), Body: body})
			c.Leader().Propose(command)
			recovered.Start()
			time.Sleep(5 * time.Second)
			for _, n := range old {
				if err := n.Store().Err(); !errors.Is(err, want) {
					t.Errorf("retired=%v: %s has %v, want %v", retired, n.ID, err, want)
				}
			}
		})
	}
}
