package scheduler

import (
	"errors"
	"slices"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestFrameworkInfoHasTheSettingsAndCapabilities(t *testing.T) {
	bare, err := Framework{Name: "n"}.Info()
	assert.NoError(t, err)
	if bare.ID != nil {
		t.Errorf("the ID that was not given: got %v, want none", bare.ID)
	}
	if bare.Role != nil {
		t.Errorf("the role that was not given: got %v, want none", bare.Role)
	}
	if bare.Hostname != nil {
		t.Errorf("the host name that was not given: got %v, want none", bare.Hostname)
	}
	if bare.WebUiURL != nil {
		t.Errorf("the web UI that was not given: got %v, want none", bare.WebUiURL)
	}
	if bare.Principal != nil {
		t.Errorf("the principal that was not given: got %v, want none", bare.Principal)
	}
	if !slices.Equal(bare.Roles, []string{"*"}) || bare.GetFailoverTimeout() != 0 || bare.GetCheckpoint() {
		t.Errorf("default FrameworkInfo = %v, want role *, no failover timeout and no checkpointing", bare)
	}
	full, err := Framework{
		User: "u", Name: "n", Roles: []string{"a", "b/c"}, Hostname: "h", WebUIURL: "http://w", ID: "id", Principal: "p",
		Checkpoint: true, FailoverTimeout: 2147483647 * time.Second, GPUs: true, ReservationRefinement: true,
	}.Info()
	assert.NoError(t, err)
	if full.GetFailoverTimeout() != 2147483647 {
		t.Errorf("failover timeout = %v, want 2147483647", full.GetFailoverTimeout())
	}
	if full.ID.Value != "id" || !full.GetCheckpoint() || full.GetPrincipal() != "p" {
		t.Errorf("ID, checkpoint and principal = %q, %t, %q, want id, true, p", full.ID.Value, full.GetCheckpoint(), full.GetPrincipal())
	}
	if full.GetHostname() != "h" || full.GetWebUiURL() != "http://w" || full.User != "u" {
		t.Errorf("host, web UI and user = %q, %q, %q, want h, http://w, u", full.GetHostname(), full.GetWebUiURL(), full.User)
	}
	base := []mesos.FrameworkInfo_Capability_Type{
		mesos.FrameworkInfo_Capability_PARTITION_AWARE, mesos.FrameworkInfo_Capability_TASK_KILLING_STATE, mesos.FrameworkInfo_Capability_MULTI_ROLE}
	all := append(slices.Clone(base), mesos.FrameworkInfo_Capability_GPU_RESOURCES, mesos.FrameworkInfo_Capability_RESERVATION_REFINEMENT)
	if got := capabilityTypes(bare); !slices.Equal(got, base) {
		t.Errorf("capabilities %v, want %v", got, base)
	}
	if got := capabilityTypes(full); !slices.Equal(got, all) {
		t.Errorf("capabilities %v, want %v", got, all)
	}
}

func capabilityTypes(info *mesos.FrameworkInfo) (types []mesos.FrameworkInfo_Capability_Type) {
	for _, c := range info.Capabilities {
		types = append(types, c.Type)
	}
	return types
}

func TestFrameworkInfoRefusesInvalidSettings(t *testing.T) {
	for name, f := range map[string]Framework{
		"no name":          {Name: " "},
		"negative timeout": {Name: "n", FailoverTimeout: -1},
		"empty role":       {Name: "n", Roles: []string{""}},
		"role .":           {Name: "n", Roles: []string{"."}},
		"role ..":          {Name: "n", Roles: []string{"a/.."}},
		"role -x":          {Name: "n", Roles: []string{"-x"}},
		"role with blank":  {Name: "n", Roles: []string{"a b"}},
		"role a//b":        {Name: "n", Roles: []string{"a//b"}},
		"role a/*":         {Name: "n", Roles: []string{"a/*"}},
	} {
		if _, err := f.Info(); !errors.Is(err, ErrConfig) {
			t.Errorf("%s: Info = %v, want ErrConfig", name, err)
		}
	}
}
