package dispatcher

import (
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestAQueueSettingIsAcceptedOnceAllMembersKnowIt(t *testing.T) {
	s, log := serviceWithQueue()
	s.log = loneLog{log}
	log.Clocked.Store(true)
	const earlier, current = commandset.FirmSince - 1, commandset.FirmSince
	for i, step := range []struct {
		set             uint32
		change          api.QuotaChange
		refusal, limits string
	}{
		{earlier, api.QuotaChange{GuaranteedCores: new(4.0), Firm: new(true)}, "too old for firm guarantees; upgrade all nodes", ""},
		{earlier, api.QuotaChange{GuaranteedCores: new(4.0), Firm: new(false)}, "", "4 cores guaranteed"},
		{current, api.QuotaChange{Firm: new(true)}, "", "4 cores firmly guaranteed"},
		{current, api.QuotaChange{GuaranteedMemoryMiB: new(int64(1024))}, "", "4 cores firmly guaranteed, 1 GiB firmly guaranteed"},
		{current, api.QuotaChange{Firm: new(false), GuaranteedCores: new(0.0)}, "", "1 GiB guaranteed"},
		{current, api.QuotaChange{Firm: new(true), GuaranteedMemoryMiB: new(int64(0))}, "also set --guaranteed-cores", "1 GiB guaranteed"},
		{current, api.QuotaChange{Firm: new(true)}, "", "1 GiB firmly guaranteed"},
		{current, api.QuotaChange{GuaranteedMemoryMiB: new(int64(0))}, "", ""},
		{commandset.FairSharesSince - 1, api.QuotaChange{Weight: new(3.0)}, "too old for weights; upgrade all nodes", ""},
		{commandset.FairSharesSince, api.QuotaChange{Weight: new(3.0)}, "", "weight 3"},
		{commandset.FairSharesSince, api.QuotaChange{Weight: new(0.0)}, "", ""},
		{commandset.SeparateQueuesSince - 1, api.QuotaChange{Private: new(true)}, "too old for private queues", ""},
		{commandset.SeparateQueuesSince - 1, api.QuotaChange{TaskUser: new("spark-etl")}, "too old for private queues", ""},
		{commandset.QueueMembersSince - 1, api.QuotaChange{AllowedUsers: &[]string{"ann", "bob"}}, "", "only for ann, bob"},
		{commandset.QueueMembersSince - 1, api.QuotaChange{StandIn: new(true)}, "too old for --add", "only for ann, bob"},
		{commandset.QueueMembersSince - 1, api.QuotaChange{AddUsers: &[]string{"eve"}}, "too old for --add", "only for ann, bob"},
		{commandset.QueueMembersSince - 1, api.QuotaChange{RemoveUsers: &[]string{"bob"}}, "too old for --add", "only for ann, bob"},
		{commandset.QueueMembersSince, api.QuotaChange{RemoveUsers: &[]string{"bob"}, DryRun: true}, "", "only for ann, bob"},
		{commandset.QueueMembersSince, api.QuotaChange{StandIn: new(true)}, "", "only for ann, bob, users stand in for each other"},
	} {
		log.Version.Store(step.set)
		step.change.Queue = "etl"
		err := s.SetQuota(t.Context(), step.change, Request{})
		if (err == nil) != (step.refusal == "") || err != nil && !strings.Contains(err.Error(), step.refusal) {
			t.Fatalf("step %d: %v, want the refusal %q", i, err, step.refusal)
		}
		v := log.State.View()
		if got := query.Limits(v.Quota("etl", "")); got != step.limits {
			t.Fatalf("step %d: the limits are %q, want %q", i, got, step.limits)
		}
		for _, q := range query.Quotas(v).Quotas {
			if q.Firm != strings.Contains(step.limits, "firmly") {
				t.Errorf("step %d: the API has %+v, want %q", i, q, step.limits)
			}
		}
	}
}

func TestADefaultLimitWaitsForTheUpgrade(t *testing.T) {
	s, log := serviceWithQueue()
	s.log = loneLog{log}
	log.Clocked.Store(true)
	log.Version.Store(commandset.SharingSince - 1)
	for _, c := range []api.QuotaChange{{Running: new(uint32(1))}, {Cores: new(1.0)}, {Paused: new(true)}} {
		c.User = fsm.AnyUser
		assert.ErrorContains(t, s.SetQuota(t.Context(), c, Request{}), "total and default limits")
	}
	for _, running := range []uint32{3, 5} { // the limit of a queue needs no upgrade
		assert.NoError(t, s.SetQuota(t.Context(), api.QuotaChange{Queue: "etl", Running: &running}, Request{}))
		assert.Equal(t, "the limit", log.State.View().Quota("etl", "").GetRunning(), running)
	}
}
