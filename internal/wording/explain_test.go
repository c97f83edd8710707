package wording

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

func TestExcludedAgentsAreCountedApartFromThoseWithoutRoom(t *testing.T) {
	got := Explain(0, []api.HeldBack{{Rule: RuleExcluded, Agents: 3}, {Rule: "cpus", Needs: "1 cpu free", Agents: 1}}, "0 cpus, 5 GiB")
	if want := "3 agents are excluded; 0 of the others have 1 cpu free; largest free: 0 cpus, 5 GiB"; got.Reason != want {
		t.Errorf("%s\nwant %s", got.Reason, want)
	}
}
