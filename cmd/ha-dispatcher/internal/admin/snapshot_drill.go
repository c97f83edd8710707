package admin

import (
	"context"
	"errors"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
)

// prepareDrill retires a spare cluster. That outlasts the restore, and keeps the copy away from Mesos.
func prepareDrill(ctx context.Context, cl *client.Client) error {
	if _, err := cl.List(ctx, client.ListOptions{Limit: 1}); err != nil { // a node that is still starting looks unused
		return err
	}
	c, err := cl.Cluster(ctx)
	if err != nil {
		return err
	}
	if c.Problem != "" || c.Leader == "" || len(c.Nodes) > 1 || c.Framework.Master != "" || !c.Framework.RefusesDrivers {
		return errors.New(`--drill needs a single spare node that has never connected to Mesos; nothing has changed. ` +
			`Check --server, and follow "Test a backup" in docs/runbooks.md`)
	}
	_, err = cl.Retire(ctx, false)
	return err
}
