package zkmigrate

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// After a migration, ZooKeeper still lists the drivers as they were at the import. If the old dispatcher were simply
// started again, it would rerun those that the cluster has launched since. A rollback therefore lists the entries that
// an operator must delete first. That list only stays valid if the cluster can no longer start or end drivers, so the
// cluster must be retired or cut off from Mesos.

// ErrConnected means that the cluster can still reach Mesos, so a list of deletions could be outdated by the time that
// the nodes stop.
var ErrConnected = errors.New("the cluster can still reach Mesos, so more drivers can start or end, and would then run twice. " +
	"Add --retire, or restart all nodes with --master mesos://127.0.0.1:1 and try again; for a preview, add --dry-run")

// RollbackTarget is the cluster that hands its drivers back; [Nodes] implements it.
type RollbackTarget interface {
	Target
	Get(ctx context.Context, id string) (*api.Driver, error)
	Schedules(ctx context.Context) (*api.ScheduleList, error)
	Apps(ctx context.Context) (*api.AppList, error)
	Retire(ctx context.Context, force bool) (*api.Cluster, error)
}

// PlanRollback works out what to delete from ZooKeeper so that the old dispatcher runs nothing twice. It retires the
// cluster if Options.Retire is set, or if the cluster is cut off from Mesos. A dry run changes nothing, and reports
// ErrConnected only as a warning.
func PlanRollback(ctx context.Context, o Options, target RollbackTarget) (*Rollback, error) {
	if o.Progress == nil {
		o.Progress = func(string, int, int) {}
	}
	tree, warnings, err := readSettled(ctx, o)
	if err != nil {
		return nil, err
	}
	plan, err := MakePlan(tree)
	if err != nil {
		return nil, err
	}
	c, err := compare(ctx, target, plan)
	if errors.Is(err, ErrInUse) {
		return nil, fmt.Errorf("the cluster does not have the old dispatcher's framework %s; check --server and --zk-dir", plan.FrameworkID)
	} else if err != nil {
		return nil, err
	}
	if o.Retire && !o.DryRun && c.takenOver() {
		if c, err = retireConnected(ctx, o, target, plan); err != nil {
			return nil, err
		}
	}
	r, err := c.checkedRollback(ctx, o, target)
	retired := c.framework.Retired
	if err == nil && !o.DryRun && !retired && c.takenOver() {
		r, retired, err = retireIfCutOff(ctx, o, target, plan)
	}
	if err != nil && retired {
		return nil, fmt.Errorf("%w. The cluster is retired; repeat the command to get the plan", err)
	} else if err != nil {
		return nil, err
	}
	r.Warnings = append(r.Warnings, warnings...)
	if o.Source.User != "" && len(r.Deletions) > 0 {
		r.warn("give zkCli.sh the line 'addauth digest %s:PASSWORD' before the deletions", printable(o.Source.User))
	}
	return r, errors.Join(r.addOtherWork(ctx, target), r.saveSubmissions(ctx, o, target))
}

// checkedRollback returns the rollback, or an error if the cluster or the old dispatcher can still make it outdated.
func (c *comparison) checkedRollback(ctx context.Context, o Options, target RollbackTarget) (*Rollback, error) {
	r := c.rollback()
	r.Preview, r.Retired = o.DryRun, c.framework.Retired
	connectedErr := ErrConnected
	if r.Final && !r.Retired && c.takenOver() && o.MasterOf != nil {
		cluster, err := target.Cluster(ctx)
		if err != nil {
			return nil, err
		}
		connectedErr = r.compareMasters(ctx, o, cluster.Nodes)
		r.Final = connectedErr == nil
	}
	if !r.Final {
		if !o.DryRun {
			return nil, connectedErr
		}
		r.warn("while the cluster can reach Mesos, more drivers can start or end")
	}
	if o.Mesos != nil && c.framework.State != string(fsm.FrameworkSubscribed) {
		_, warnings, err := checkDisconnected(ctx, o, c.plan.FrameworkID)
		if err != nil {
			return nil, err
		}
		r.Warnings = append(r.Warnings, warnings...)
	}
	return r, nil
}

// compareMasters returns an error that wraps ErrConnected if the members have different masters, because only some of
// them may have been cut off from Mesos. Stopping the leader could then make another member subscribe.
func (r *Rollback) compareMasters(ctx context.Context, o Options, members []api.ClusterNode) error {
	masters := make(map[string]bool)
	var settings []string
	for _, m := range members {
		master, err := o.MasterOf(ctx, m)
		if err != nil || master == "" {
			r.warn("node %s did not report its --master; make sure that it stays stopped or cannot reach Mesos", m.ID)
			continue
		}
		masters[master] = true
		settings = append(settings, m.ID+" has "+master)
	}
	if len(masters) > 1 {
		return fmt.Errorf("the nodes differ in --master (%s): %w", strings.Join(settings, ", "), ErrConnected)
	}
	return nil
}

// addOtherWork lists the cluster's schedules and applications, which the old dispatcher doesn't support. A failure to
// list them is only a warning.
func (r *Rollback) addOtherWork(ctx context.Context, target RollbackTarget) error {
	if schedules, err := target.Schedules(ctx); err != nil {
		r.warn("the schedules could not be listed: %v", err)
	} else {
		for _, s := range schedules.Schedules {
			r.Schedules = append(r.Schedules, s.Name)
		}
	}
	if apps, err := target.Apps(ctx); err != nil {
		r.warn("the applications could not be listed: %v", err)
	} else {
		for _, a := range apps.Applications {
			if a.State != api.AppStopped {
				r.Applications = append(r.Applications, a.ID)
			}
		}
	}
	return ctx.Err()
}

// disconnectTimeout is how long Mesos may take to notice that a retired cluster has left.
const disconnectTimeout = 10 * time.Second

// retireConnected retires a cluster that may be connected to Mesos, and returns a new comparison, which can no longer
// change.
func retireConnected(ctx context.Context, o Options, target RollbackTarget, plan *Plan) (*comparison, error) {
	_, err := target.Retire(ctx, true /* force */)
	if err != nil {
		return nil, fmt.Errorf("retire the cluster: %w", err)
	}
	// Wait until Mesos has noticed, or the cluster's own connection would be taken for the old dispatcher's.
	if o.Mesos != nil {
		waitCtx, cancel := context.WithTimeout(ctx, disconnectTimeout)
		defer cancel()
		for {
			f, err := o.Mesos(waitCtx, plan.FrameworkID)
			if err != nil || !f.Connected || !retry.Sleep(waitCtx, 100*time.Millisecond) {
				break
			}
		}
	}
	return compare(ctx, target, plan)
}

// retireIfCutOff retires a cluster that is not connected to Mesos, and returns the rollback for its latest state. If
// the cluster refuses to retire, the rollback has a warning. retired can be true in spite of an error.
func retireIfCutOff(ctx context.Context, o Options, target RollbackTarget, plan *Plan) (r *Rollback, retired bool, err error) {
	_, refusal := target.Retire(ctx, false /* force */)
	if refusal != nil && !isRefusal(refusal) {
		return nil, false, fmt.Errorf("retire the cluster: %w", refusal)
	}
	latest, err := compare(ctx, target, plan)
	if err == nil {
		r, err = latest.checkedRollback(ctx, o, target)
	}
	if err == nil && refusal != nil {
		r.warn("the cluster was not retired (%v). Its nodes would take the framework back from the old dispatcher, "+
			"so empty their data directories once you have stopped them", refusal)
	}
	return r, refusal == nil, err
}

// isRefusal reports whether err means that the cluster cannot be retired, because it is connected.
func isRefusal(err error) bool {
	e, ok := errors.AsType[*client.APIError](err)
	return ok && e.Status == http.StatusConflict
}
