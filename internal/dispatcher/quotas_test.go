package dispatcher

import (
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
)

func TestAQueueSettingIsAcceptedOnceAllMembersKnowIt(t *testing.T) {
	s, log := serviceWithQueue()
	s.log = loneLog{log}
	log.Clocked.Store(true)
	for i, step := range []struct {
		change          api.QuotaChange
		refusal, limits string
	}{
		{api.QuotaChange{GuaranteedCores: new(4.0), Firm: new(false)}, "", "4 cores guaranteed"},
		{api.QuotaChange{Firm: new(true)}, "", "4 cores firmly guaranteed"},
		{api.QuotaChange{GuaranteedMemoryMiB: new(int64(1024))}, "", "4 cores firmly guaranteed, 1 GiB firmly guaranteed"},
		{api.QuotaChange{Firm: new(false), GuaranteedCores: new(0.0)}, "", "1 GiB guaranteed"},
		{api.QuotaChange{Firm: new(true), GuaranteedMemoryMiB: new(int64(0))}, "also set --guaranteed-cores", "1 GiB guaranteed"},
		{api.QuotaChange{Firm: new(true)}, "", "1 GiB firmly guaranteed"},
		{api.QuotaChange{GuaranteedMemoryMiB: new(int64(0))}, "", ""},
		{api.QuotaChange{Weight: new(3.0)}, "", "weight 3"},
		{api.QuotaChange{Weight: new(0.0)}, "", ""},
		{api.QuotaChange{AllowedUsers: &[]string{"ann", "bob"}}, "", "only for ann, bob"},
		{api.QuotaChange{RemoveUsers: &[]string{"bob"}, DryRun: true}, "", "only for ann, bob"},
		{api.QuotaChange{StandIn: new(true)}, "", "only for ann, bob, users stand in for each other"},
	} {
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
