package backend

import (
	"context"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
)

// ErrOtherOwner is in Status.Problem while the cluster stays away from its framework, because a copy of the cluster owns
// it. That can happen after a restore or a recovery. See Reinstate.
var ErrOtherOwner = framework.ErrOtherOwner

// Reinstate takes back all frameworks of this log that report ErrOtherOwner. The other cluster then stays away instead,
// and the tasks that only it knows are killed. So call it only when an operator says so. It does not wait for Mesos.
//
// Errors: ErrOldMember, and those of the log.
func (c *application) Reinstate(ctx context.Context) error {
	if err := c.needs(commandset.OwnersSince); err != nil {
		return err
	}
	_, err := c.request(ctx, fsm.NumberSetRetired, &fsmpb.SetRetired{})
	return err
}
