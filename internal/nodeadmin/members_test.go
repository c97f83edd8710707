package nodeadmin

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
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
			rejoin := func(step string, j Request, want bool) {
				t.Helper()
				j.ID, j.Address = n.ID, n.Addr
				assert.NoError(t, join(c.Ctx(), through, j))
				time.Sleep(3 * time.Second)
				if m := through.Status().Members[2]; m.Voter != want || m.Addr != n.Addr {
					t.Errorf("%s: got %+v, want it at %s with a vote: %t", step, m, n.Addr, want)
				}
			}
			rejoin("at first", Request{NonVoter: !voter}, voter)
			spare := c.Add()
			for _, id := range []string{"n1", "n2", "n3"} {
				err := join(c.Ctx(), through, Request{ID: id, Address: spare.Addr})
				if !strings.Contains(fmt.Sprint(err), "already running") {
					t.Errorf("moving %s while it runs: got %v, want a refusal", id, err)
				}
			}
			spare.Stop()
			n.Stop()
			n.Addr = spare.Addr
			n.Start()
			rejoin("after the move", Request{}, voter)
			rejoin("asking by itself", Request{KeepVote: true}, voter)
			rejoin("promoted", Request{}, true)
		})
	}
}

func TestTheLeaderCanLoseItsVoteThroughAnyMember(t *testing.T) {
	for through := range 2 {
		synctest.Test(t, func(t *testing.T) {
			c := storetest.Replicate(t, func(*int, int) (int, error) { return 0, nil }, storetest.Options{Loopback: simnet.Loopback(t)})
			old, store := c.Nodes[0], c.Nodes[through].Store()
			old.Lead()
			assert.NoError(t, join(c.Ctx(), store, Request{ID: old.ID, Address: old.Addr}))
			assert.Equal(t, "it leads after joining as a voter", old.Store().IsLeader(), true)
			assert.NoError(t, join(c.Ctx(), store, Request{ID: old.ID, Address: old.Addr, NonVoter: true}))
			assert.Equal(t, "it votes", store.Status().Members[0].Voter, false)
			assert.Equal(t, "it leads", old.Store().IsLeader(), false)
		})
	}
}

func TestAJoiningNodeNeedsAnAddressThatTheMembersCanReach(t *testing.T) {
	for _, c := range []struct {
		id, address, member string
		want                int
	}{
		{"n2", "h2:7177", "h1:7177", console.ExitOK},
		{"", "h2:7177", "h1:7177", console.ExitUsage},
		{"n2", "h2", "h1:7177", console.ExitUsage},
		{"n2", "0.0.0.0:7187", "h1:7177", console.ExitUsage},
		{"n2", "0.0.0.0:7187", "0.0.0.0:7177", console.ExitOK},
	} {
		err := checkJoiner(Request{ID: c.id, Address: c.address}, []raftstore.Member{{ID: "n1", Addr: c.member}})
		assert.Equal(t, fmt.Sprint("the exit code for ", c), console.ExitCode(err), c.want)
	}
}
