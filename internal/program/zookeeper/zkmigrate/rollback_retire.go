package zkmigrate

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	pause "github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
)

// disconnectLimit is how long Mesos may take to notice that a retired cluster has left.
const disconnectLimit = 10 * time.Second

// retireConnected retires the cluster, and reads it once nothing changes any more.
func retireConnected(ctx context.Context, o Options, target RollbackTarget, plan *Plan) (*comparison, error) {
	_, err := target.Retire(ctx, true)
	if isRefusal(err) {
		return nil, fmt.Errorf("retire the cluster: %w. A cluster with an old node or a hold below command set 9 cannot be retired; "+
			"restart all nodes with --master mesos://127.0.0.1:1, and leave out --retire", err)
	}
	if err != nil {
		return nil, fmt.Errorf("retire the cluster: %w", err)
	}
	if o.Mesos != nil { // or the cluster's own connection would be taken for the old dispatcher's
		waiting, cancel := context.WithTimeout(ctx, disconnectLimit)
		defer cancel()
		for {
			f, err := o.Mesos(waiting, plan.FrameworkID)
			if err != nil || !f.Connected || !pause.Sleep(waiting, 100*time.Millisecond) {
				break
			}
		}
	}
	return compare(ctx, target, plan)
}

// retireIfCutOff retires a cluster that is not connected to Mesos, and returns the rollback for its latest state. If the
// cluster refuses, the rollback has a warning.
func (c *comparison) retireIfCutOff(ctx context.Context, o Options, target RollbackTarget) (*Rollback, error) {
	_, refusal := target.Retire(ctx, false)
	if refusal != nil && !isRefusal(refusal) {
		return nil, fmt.Errorf("retire the cluster: %w", refusal)
	}
	c.framework.Retired = refusal == nil
	latest, err := compare(ctx, target, c.plan)
	if err != nil {
		return nil, err
	}
	r, err := latest.checkedRollback(ctx, o, target)
	if err == nil && refusal != nil {
		r.warn("the cluster was not retired (%v). Its nodes would take the framework back from the old dispatcher, "+
			"so empty their data directories once you have stopped them", refusal)
	}
	return r, err
}

// isRefusal reports whether the cluster cannot be retired, because it is connected or too old.
func isRefusal(err error) bool {
	e, ok := errors.AsType[*client.APIError](err)
	return ok && slices.Contains([]int{http.StatusNotFound, http.StatusConflict, http.StatusNotImplemented}, e.Status)
}
