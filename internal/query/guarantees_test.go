package query

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
)

func TestAClaimWithoutAProblemIsNotDescribedAsBlocked(t *testing.T) {
	const claimed = "room is claimed for it under the guarantee of queue 'etl'"
	rooms := []*fsmpb.Room{{AgentId: "a", Cores: 1}}
	for name, c := range map[string]*fsm.Claim{
		"it waits for terminating work, after another framework took its room": {Rooms: rooms, Others: rooms, LostMs: 1},
		"it has preempted, and its rooms were too many to commit":              {Others: rooms},
	} {
		n := fake.NewState()
		c.Queue, c.DriverId = "etl", n.Queue(1, "etl", "ann")[0]
		n.Apply(fsmpb.NumberEnforceGuarantees, &fsmpb.EnforceGuarantees{Claims: []*fsm.Claim{c}})
		assert.Equal(t, "the description if "+name, DescribeGuarantee(n.State.View(), c.DriverId), claimed)
	}
}
