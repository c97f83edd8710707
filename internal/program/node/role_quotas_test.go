package node

import (
	"errors"
	"io"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/operator"
)

func TestRealMesosReservationsExplainAQuotaUnlessTheRoleCanUseThem(t *testing.T) {
	const quota = `{"type":"UPDATE_QUOTA","update_quota":{"quota_configs":[{"role":"eng","limits":{"cpus":{"value":4}}}]}}`
	for role, want := range map[string]string{
		"eng":   "",
		"eng/a": "Mesos role 'eng' uses 3 of its quota of 4 cpus, including 3 in reservations that it cannot use, and an executor needs 2",
	} {
		t.Run("reserved for "+role, func(t *testing.T) {
			m := realmesos.Require(t, realmesos.Options{Resources: "cpus:8;mem:4096;cpus(" + role + "):3"})
			master := &operator.Client{Master: m.URL}
			if err := master.Call(t.Context(), m.URL()+"/api/v1", []byte(quota), new(any)); err != nil && !errors.Is(err, io.EOF) {
				t.Fatal(err)
			}
			if got := quotaReason(fetchQuotas(t.Context(), master), "eng", map[string]float64{"cpus": 2}); got != want {
				t.Errorf("the reason is %q, want %q", got, want)
			}
		})
	}
}
