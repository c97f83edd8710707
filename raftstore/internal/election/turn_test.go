package election

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

func TestANodeStandsOnlyIfItCanWinAndDisturbsNoOther(t *testing.T) {
	longer, voter := format.Position{Term: 1, Index: 1}, report{id: "n4", stage: waiting}
	for name, c := range map[string]struct {
		others []report
		want   stage
	}{
		"the way is clear":            {[]report{voter}, saving},
		"nobody answers":              {nil, waiting},
		"the other has a longer log":  {[]report{{id: "n3", stage: waiting, log: longer}}, waiting},
		"the other still follows":     {[]report{{id: "n3", stage: following}}, waiting},
		"a claim with a longer log":   {[]report{voter, {id: "n3", stage: claiming, log: longer}}, waiting},
		"a claim with a lower id":     {[]report{voter, {id: "n1", stage: claiming}}, waiting},
		"a worse claim":               {[]report{voter, {id: "n3", stage: claiming}}, claiming},
		"an earlier release is ahead": {[]report{voter, {id: "n1", stage: unreported}}, waiting},
		"another saves its vote":      {[]report{voter, {id: "n3", stage: saving}}, waiting},
		"another has been elected":    {[]report{voter, {id: "n3", stage: leading, ledTerm: 1}}, waiting},
	} {
		own := turn{id: "n2", began: time.Now(), savingSince: make(map[string]time.Time)}
		if got := own.next(situation{majority: 2, patience: time.Hour}, c.others); got != c.want {
			t.Errorf("%s: got the stage %d, want %d", name, got, c.want)
		}
	}
}

func TestARequestForAVoteEndsTheNodesOwnBid(t *testing.T) {
	c := New(raftnode.New("n1", nil, nil), nil, Config{})
	b := c.beginBid(2)
	c.Observe(raft.RequestVoteRequest{Term: 2})
	assert.Equal(t, "whether the bid advances against the candidate", c.advance(b, saving), false)
	if c.beginTakeOver(1) != nil {
		t.Error("a take-over against the candidate: got a bid, want none")
	}
}
