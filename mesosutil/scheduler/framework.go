package scheduler

import (
	"fmt"
	"slices"
	"strings"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/roles"
)

// Framework describes a framework; Info converts it to Mesos' message.
type Framework struct {
	User string // OS user of the tasks; "" only works on agents with --no-switch_user
	Name string // required
	// Roles are the roles to receive offers for. An empty list means the default role "*".
	Roles    []string
	Hostname string // the scheduler's hostname, for display; may be ""
	WebUIURL string
	// ID is the committed framework id; "" registers a new framework.
	ID        string
	Principal string // if "", taken from the client's credentials
	// Checkpoint lets tasks survive a restart of their agent.
	Checkpoint bool
	// FailoverTimeout is how long Mesos keeps the tasks while no scheduler is
	// subscribed. If it is zero, a disconnection kills all tasks at once.
	FailoverTimeout time.Duration
	// GPUs asks for offers from agents with GPUs (GPU_RESOURCES).
	GPUs bool
	// ReservationRefinement makes Mesos send and expect resources in the format
	// of Mesos 1.4 (Resource.reservations instead of role and reservation). Set
	// it only if your code supports that format.
	ReservationRefinement bool
}

// Info builds the FrameworkInfo. The capabilities are PARTITION_AWARE (lost
// tasks are reported as unreachable, dropped or gone, and may come back),
// TASK_KILLING_STATE, MULTI_ROLE and, if requested, GPU_RESOURCES and
// RESERVATION_REFINEMENT. Errors wrap ErrConfig.
func (f Framework) Info() (*mesos.FrameworkInfo, error) {
	if strings.TrimSpace(f.Name) == "" {
		return nil, fmt.Errorf("%w: the framework needs a name", ErrConfig)
	}
	if f.FailoverTimeout < 0 {
		return nil, fmt.Errorf("%w: failover timeout %v is negative", ErrConfig, f.FailoverTimeout)
	}
	roleNames := slices.Clone(f.Roles)
	if len(roleNames) == 0 {
		roleNames = []string{"*"} // a MULTI_ROLE framework without roles gets no offers
	}
	if err := roles.Validate(roleNames...); err != nil { // fail early, before the master rejects them
		return nil, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	info := &mesos.FrameworkInfo{
		User: f.User, Name: f.Name, Roles: roleNames,
		FailoverTimeout: new(f.FailoverTimeout.Seconds()), Checkpoint: new(f.Checkpoint),
		Hostname: stringOrNil(f.Hostname), WebUiURL: stringOrNil(f.WebUIURL), Principal: stringOrNil(f.Principal),
		Capabilities: f.capabilities(),
	}
	if f.ID != "" {
		info.ID = &mesos.FrameworkID{Value: f.ID}
	}
	return info, nil
}

// capabilities returns the capabilities that Info lists.
func (f Framework) capabilities() []mesos.FrameworkInfo_Capability {
	capabilities := []mesos.FrameworkInfo_Capability{
		{Type: mesos.FrameworkInfo_Capability_PARTITION_AWARE},
		{Type: mesos.FrameworkInfo_Capability_TASK_KILLING_STATE},
		{Type: mesos.FrameworkInfo_Capability_MULTI_ROLE},
	}
	if f.GPUs {
		capabilities = append(capabilities, mesos.FrameworkInfo_Capability{Type: mesos.FrameworkInfo_Capability_GPU_RESOURCES})
	}
	if f.ReservationRefinement {
		capabilities = append(capabilities, mesos.FrameworkInfo_Capability{Type: mesos.FrameworkInfo_Capability_RESERVATION_REFINEMENT})
	}
	return capabilities
}

// stringOrNil returns the value for an optional protobuf field, which is left unset if s is empty.
func stringOrNil(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}
