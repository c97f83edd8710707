package ui

import (
	"context"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// fixedMembers is a log that only reports its members, the first of which is the leader.
type fixedMembers struct {
	dispatcher.Log
	members []raftstore.Member
}

func (l fixedMembers) Status() raftstore.Status {
	return raftstore.Status{NodeID: l.members[0].ID, LeaderID: l.members[0].ID, Members: l.members}
}

func (l fixedMembers) Leader() (raftstore.Member, uint64, bool) { return l.members[0], 1, true }

func (fixedMembers) Linearize(context.Context) (uint64, error) { return 0, nil }

// Such a node still replicates and votes, so raftstore reports it as healthy.
func TestPagesNameANodeWhoseStateDiffers(t *testing.T) {
	const problem = "its state differs at log index 42"
	b := newBackend(t)
	log := fixedMembers{members: []raftstore.Member{
		{ID: "n1", Voter: true, Healthy: true},
		{ID: "n2", Voter: true, Healthy: true, Differs: true, Problem: problem},
		{ID: "n3", Voter: true, Healthy: true},
	}}
	var err error
	if b.members, err = dispatcher.NewService(dispatcher.Config{}, log, b.state).Cluster(t.Context()); err != nil {
		t.Fatal(err)
	}
	p := b.pages(testConfig())
	for _, target := range []string{"/", "/drivers", "/timeline", "/queues", "/cluster"} {
		page := getOK(t, p, target)
		assert.Contains(t, between(t, page, `<div class="alert serious"`, "</div>"), "Node n2:", problem, "Repair a node whose state differs")
		assert.Contains(t, page, `class="health bad`)
		assert.NotContains(t, page, "Node n1:", "Node n3:")
	}
	page := getOK(t, p, "/cluster")
	for id, want := range map[string][]string{"n1": {">healthy<"}, "n2": {">unhealthy<", problem}, "n3": {">healthy<"}} {
		assert.Contains(t, between(t, page, `data-label="Node"><b>`+id, "</tr>"), want...)
	}
}
