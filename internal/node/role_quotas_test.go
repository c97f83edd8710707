package node

import (
	"errors"
	"io"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
)

func TestRealMesosReservationsExplainAQuotaUnlessTheRoleCanUseThem(t *testing.T) {
	const quota = `{"type":"UPDATE_QUOTA","update_quota":{"quota_configs":[{"role":"eng","limits":{"cpus":{"value":4}}}]}}`
	for role, want := range map[string]string{
		"eng":   "",
		"eng/a": "Mesos role 'eng' uses 3 of its quota of 4 cpus, including 3 in reservations that it cannot use, and an executor needs 2",
	} {
		t.Run("reserved for "+role, func(t *testing.T) {
			m := realmesos.Require(t, realmesos.Options{Resources: "cpus:8;mem:4096;cpus(" + role + "):3"})
			master := &mesosapi.Client{Master: m.URL}
			if err := master.Call(t.Context(), m.URL()+"/api/v1", []byte(quota), new(any)); err != nil && !errors.Is(err, io.EOF) {
				t.Fatal(err)
			}
			if got := quotaReason(fetchQuotas(t.Context(), master), "eng", map[string]float64{"cpus": 2}); got != want {
				t.Errorf("the reason is %q, want %q", got, want)
			}
		})
	}
}

func TestAQuotaExplainsAWaitOnlyIfItHasNoRoomForAnExecutor(t *testing.T) {
	type amounts = map[string]float64
	master := &planner.MasterResponse{
		Roles: []mesosapi.Role{
			{Name: "web", Limit: amounts{"cpus": 0}},
			{Name: "eng", Limit: amounts{"cpus": 4, "gpus": 0, "mem": 1024}, Allocated: amounts{"cpus": 1, "gpus": 1, "mem": 512}},
		},
		Agents: []mesosapi.Agent{{State: mesosapi.Active, Resources: []mesosapi.Resource{{Name: "cpus", Role: "eng/a", Total: 2}}}},
	}
	for size, want := range map[room.Size]string{
		room.Of(1, 512, 0): "",
		room.Of(2, 512, 0): "Mesos role 'eng' uses 3 of its quota of 4 cpus, " +
			"including 2 in reservations that it cannot use, and an executor needs 2",
		room.Of(1, 513, 0): "Mesos role 'eng' uses 512 of its quota of 1024 mem, and an executor needs 513",
		room.Of(1, 512, 1): "Mesos role 'eng' uses 1 of its quota of 0 gpus, and an executor needs 1",
	} {
		assert.Equal(t, "the reason", quotaReason(master, "eng", resourcesByName(size)), want)
	}
	for consumed, want := range map[float64]bool{1: false, 3: true} {
		role := master.Roles[1]
		role.Consumed = amounts{"cpus": consumed}
		assert.Equal(t, "the agents are needed", isChargedForUnusedRoom(role), want)
	}
}
