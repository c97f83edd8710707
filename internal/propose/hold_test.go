package propose

import (
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestARefusalNamesOnlyTheMembersThatAreInTheWay(t *testing.T) {
	n := fake.NewState()
	for _, node := range []*fsm.Node{
		{Id: "new", CommandVersion: 10},
		{Id: "old", CommandVersion: 9},
		{Id: "held", CommandVersion: 9, Warnings: []string{"it holds the cluster at command set 9"}},
	} {
		n.Apply(fsmpb.NumberUpsertNode, &fsmpb.UpsertNode{Node: node})
	}
	for want, members := range map[string][]raftstore.Member{
		"too old for this; upgrade all nodes first": {{ID: "new"}, {ID: "old"}},
		"roll back, restart held without":           {{ID: "new"}, {ID: "held"}, {ID: "joining"}},
		"upgrade old and restart held without":      {{ID: "old"}, {ID: "held"}},
	} {
		if got := BlockersOf(10, n.State, members).Refusal("for this"); !strings.Contains(got, want) {
			t.Errorf("got %q, want it to say %q", got, want)
		}
	}
}
