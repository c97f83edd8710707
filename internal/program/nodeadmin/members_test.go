package nodeadmin

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simnet"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestAMemberThatMovesKeepsItsVoteOrItsLackOfOne(t *testing.T) {
	for _, voter := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := storetest.Replicate(t, func(*int, int) (int, error) { return 0, nil }, storetest.Options{Loopback: simnet.Loopback(t)})
			c.Nodes[0].Lead()
			through, n := c.Nodes[1].Store(), c.Nodes[2]
			join := func(step string, j Joiner, want bool) {
				t.Helper()
				j.Peer = raftstore.Peer{ID: n.ID, Addr: n.Addr}
				assert.NoError(t, Join(c.Ctx(), through, j))
				time.Sleep(3 * time.Second)
				if m := through.Status().Members[2]; m.Voter != want || m.Addr != n.Addr {
					t.Errorf("%s: got %+v, want it at %s with a vote: %t", step, m, n.Addr, want)
				}
			}
			join("at first", Joiner{NonVoter: !voter}, voter)
			spare := c.Add()
			for _, id := range []string{"n1", "n2", "n3"} {
				err := Join(c.Ctx(), through, Joiner{Peer: raftstore.Peer{ID: id, Addr: spare.Addr}})
				if !strings.Contains(fmt.Sprint(err), "already running") {
					t.Errorf("moving %s while it runs: got %v, want a refusal", id, err)
				}
			}
			spare.Stop()
			n.Stop()
			n.Addr = spare.Addr
			n.Start()
			join("after the move", Joiner{}, voter)
			join("asking by itself", Joiner{KeepVote: true}, voter)
			join("promoted", Joiner{}, true)
		})
	}
}

func TestTheLeaderCanLoseItsVoteThroughAnyMember(t *testing.T) {
	for through := range 2 {
		synctest.Test(t, func(t *testing.T) {
			c := storetest.Replicate(t, func(*int, int) (int, error) { return 0, nil }, storetest.Options{Loopback: simnet.Loopback(t)})
			old, store := c.Nodes[0], c.Nodes[through].Store()
			old.Lead()
			peer := raftstore.Peer{ID: old.ID, Addr: old.Addr}
			assert.NoError(t, Join(c.Ctx(), store, Joiner{Peer: peer}))
			assert.Equal(t, "it leads after joining as a voter", old.Store().IsLeader(), true)
			assert.NoError(t, Join(c.Ctx(), store, Joiner{Peer: peer, NonVoter: true}))
			assert.Equal(t, "it votes", store.Status().Members[0].Voter, false)
			assert.Equal(t, "it leads", old.Store().IsLeader(), false)
		})
	}
}
