package nodeadmin

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func viewWith(voters, healthy int) View {
	v := View{Leader: "n0", Members: []Member{{Member: raftstore.Member{ID: "spare", Healthy: true}}}}
	for i := range voters {
		v.Members = append(v.Members, Member{Member: raftstore.Member{ID: fmt.Sprint("n", i), Voter: true, Healthy: i < healthy}})
	}
	return v
}

func TestAnOutageBeginsJustBelowTheMajority(t *testing.T) {
	for voters, majority := range map[int]int{1: 1, 2: 2, 3: 2, 4: 3, 5: 3} {
		for healthy := range voters + 1 {
			h, lost := viewWith(voters, healthy).Health(), healthy < majority
			if h.NoMajority != lost || (h.Outage != "") != lost || h.CanLose != max(0, healthy-majority) {
				t.Errorf("%d of %d voters: got %+v, want a majority of %d", healthy, voters, h, majority)
			}
		}
	}
}

func TestALeaderThatCannotWriteIsAnOutage(t *testing.T) {
	v := viewWith(3, 2)
	v.Leader = "n2"
	if h := v.Health(); !strings.Contains(h.Outage, "cannot write") {
		t.Errorf("got %+v, want an outage", h)
	}
}

func TestAMemberThatDiffersFailsTheVerification(t *testing.T) {
	v := raftstore.Verification{Members: []raftstore.MemberChecksum{{ID: "n1", Differs: true}, {ID: "n2", Skipped: "it is down"}}}
	var table strings.Builder
	assert.NoError(t, printChecksums(&table, v))
	err := checkVerification(v, "repair it")
	assert.Equal(t, "the exit code", console.ExitCode(err), console.ExitFailed)
	if err == nil {
		t.Fatal("the check of a member that differs: got no error, want one")
	}
	assert.Contains(t, table.String(), "differs")
}
