package backend

import (
	"context"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
)

// ErrOtherOwner is in Status.Problem while the cluster stays away from its framework, because a copy of the cluster owns
// it. That can happen after a restore or a recovery. raftstore.Store.Reinstate takes the framework back.
var ErrOtherOwner = framework.ErrOtherOwner

// yielded is a raftstore.Duty's Yielded.
func (c *application) yielded() error {
	if a, found := c.app(); found && !a.Stopped {
		return c.engine.OwnershipErr()
	}
	return nil
}

// reinstate is a raftstore.Duty's Reinstate.
func (c *application) reinstate(ctx context.Context) error {
	if err := c.needs(commandset.OwnersSince); err != nil {
		return fmt.Errorf("%w; until then, stop the other cluster and restart this one", err)
	}
	_, err := c.request(ctx, fsm.NumberSetRetired, &fsmpb.SetRetired{})
	return err
}
