package replica_test

import (
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/replica"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestAFounderThatHasOnlyKeptHouseYieldsToItsOldMembers(t *testing.T) {
	for number, yields := range map[fsm.Number]bool{fsm.NumberRegisterApp: true, fsm.NumberLaunchExecutors: false} {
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
				t.Errorf("after %q, it waits for %q", number.Name(), why)
			}
		})
	}
}
