package zkmigrate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// After a migration, ZooKeeper still lists the drivers as they were at the import. If the old dispatcher were simply
// started again, it would rerun those that the cluster has launched since. A rollback therefore lists the entries that
// an operator must delete first. That list only stays valid if the cluster can no longer start or end drivers, so the
// cluster must be retired or cut off from Mesos.

// ErrConnected means that the cluster can still reach Mesos, so a list of deletions could be outdated by the time that
// the nodes stop.
var ErrConnected = errors.New("the cluster can still reach Mesos, so more drivers can start or end, and would then run twice. " +
	"Add --retire, or restart all nodes with --master mesos://127.0.0.1:1 and try again; for a preview, add --dry-run")

// RollbackTarget is the cluster that hands its drivers back; *client.Client implements it.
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
	checks := new(Report)
	tree, err := readSettled(ctx, o, checks)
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
	if err == nil && !o.DryRun && !r.Retired && c.takenOver() {
		r, err = c.retireIfCutOff(ctx, o, target)
	}
	if err != nil && c.framework.Retired {
		return nil, fmt.Errorf("%w. The cluster is retired; repeat the command to get the plan", err)
	} else if err != nil {
		return nil, err
	}
	r.Warnings = append(r.Warnings, checks.Warnings...)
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
		checks := new(Report)
		if err := checkDisconnected(ctx, o, c.plan.FrameworkID, checks); err != nil {
			return nil, err
		}
		r.Warnings = append(r.Warnings, checks.Warnings...)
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

// rollback derives the rollback from the comparison. It is Final unless the cluster is subscribed to Mesos, and can
// still change a driver that the old dispatcher keeps or that must be submitted again.
func (c *comparison) rollback() *Rollback {
	r := &Rollback{
		FrameworkID: c.plan.FrameworkID, Final: true, Warnings: c.uncheckedWarnings(), known: c.known,
		Deletions: []Deletion{}, Unknown: []Line{}, Launches: []Line{}, Schedules: []string{}, Applications: []string{},
	}
	// First, decide for each driver in ZooKeeper whether its entry stays. kept has the imported drivers whose entry
	// does.
	kept := make(map[string]bool)
	for _, id := range slices.Sorted(maps.Keys(c.stored)) {
		paths, reason := c.plan.paths[id], c.deletionReason(id)
		if reason == "" {
			if line, launches := c.launchByOldDispatcher(id); launches {
				r.Launches = append(r.Launches, line)
			}
			if c.stored[id].origin != imported {
				continue
			}
			kept[id] = true
			r.Final = c.framework.State != string(fsm.FrameworkSubscribed)
			paths, reason = paths[1:], "it is also in another list"
		} else if c.stored[id].origin == uncertain {
			r.warn("%s is among the deletions because it may have run; if it has not, remove its line", printable(id))
		}
		// The entry that takes precedence is deleted last, so that an interruption leaves no outdated entry in its
		// place.
		for _, path := range slices.Backward(paths) {
			r.Deletions = append(r.Deletions, Deletion{ID: id, Path: path, Reason: reason})
		}
	}

	// Then, find the cluster's unfinished drivers that the old dispatcher will not know.
	for _, id := range slices.Sorted(maps.Keys(c.known)) {
		switch d := c.known[id]; {
		case kept[id] && (d.State == string(fsm.DriverKilling) || d.State == string(fsm.DriverKilled)):
			r.warn("%s was killed but may still be running; kill it again through the old dispatcher", printable(id))
		case kept[id] || fsm.DriverState(d.State).Terminal(): // nothing to do
		case c.endedByOldDispatcher(&d):
			r.warn("%s is gone from ZooKeeper, so the old dispatcher may have run or killed it; check before you submit it again", printable(id))
		default:
			// A driver that is listed for resubmission must not start here afterward.
			r.Final = c.framework.State != string(fsm.FrameworkSubscribed)
			if d.State == string(fsm.DriverLaunching) {
				r.warn("the launch of %s may not have reached Mesos; submit it again unless Mesos has its task", printable(id))
			}
			r.Unknown = append(r.Unknown, Line{
				ID: id, State: d.State, Name: d.Name, TaskID: d.TaskID, AgentID: d.AgentID, Submitted: formatMillis(d.SubmittedAt.UnixMilli()),
			})
		}
	}
	for _, d := range c.differences() {
		if d.Path != "" {
			r.warn("%s was %s in ZooKeeper after the import; make sure that the old dispatcher is stopped", printable(d.ID), d.Change)
		}
	}
	switch fsm.FrameworkState(c.framework.State) {
	case fsm.FrameworkRemoved, fsm.FrameworkTornDown:
		r.warn("Mesos has removed the framework, so the old dispatcher can only register once you also delete its %s", frameworkIDNode)
	default:
		if c.framework.ID == "" {
			r.warn("this cluster has imported nothing; if its data directories were emptied, it cannot tell which drivers have run")
		}
	}
	return r
}

// launchByOldDispatcher describes a driver whose entry stays in ZooKeeper, and reports whether the old dispatcher will
// launch it.
func (c *comparison) launchByOldDispatcher(id string) (line Line, launches bool) {
	e := c.stored[id]
	line = Line{ID: id, State: "UNKNOWN"}
	switch e.origin {
	case leftOut:
		line.Reason = "it was quarantined; if you have submitted it again since, delete " + printable(c.plan.paths[id][0])
	case added, uncertain:
		line.Reason = "the cluster has not imported it"
	case imported:
	}
	if e.driver == nil { // the old dispatcher may be able to read it
		return line, true
	}
	line.State, line.Submitted = e.driver.State, formatMillis(e.driver.SubmittedMs)
	line.Name = e.driver.Submission.SparkProperties[sparkconf.AppName.Name]
	// The cluster has killed the tasks of the drivers that it doesn't know.
	stillRuns := !c.takenOver() || fsm.DriverState(c.known[id].State).Active()
	return line, e.driver.State != string(fsm.DriverRunning) || (e.driver.Supervise && !stillRuns)
}

// endedByOldDispatcher reports whether an imported driver has lost an entry that a rollback would not have deleted. The
// old dispatcher must then have run or killed it.
func (c *comparison) endedByOldDispatcher(d *api.Summary) bool {
	_, recorded := c.recorded[d.ID]
	return c.stored[d.ID] == nil && (!c.takenOver() || (recorded && !fsm.DriverState(d.State).Active()))
}

// deletionReason returns why the old dispatcher must not see a driver's entry, or "" if the entry can stay. The old
// dispatcher launches every queued or retrying driver that it finds, and every supervised one whose stored task Mesos
// no longer knows.
func (c *comparison) deletionReason(id string) string {
	e := c.stored[id]
	ours, known := c.known[id]
	state := fsm.DriverState(ours.State)
	launched := e.driver != nil && e.driver.State == string(fsm.DriverRunning)
	live := known && state != fsm.DriverKilling && !state.Terminal()
	switch {
	case e.origin == uncertain && !c.record.RetainsAllDrivers:
		return "it may have ended and been forgotten"
	case e.origin != imported:
		return ""
	case !c.takenOver() && (launched || live):
		return "" // the cluster has never talked to Mesos
	case !known:
		return "it has ended and been forgotten"
	case state.Terminal():
		return "it is " + ours.State
	case !state.Active():
		return "" // its next launch is still due
	case state == fsm.DriverKilling && ours.Supervise:
		return "it is being killed"
	case !launched || e.driver.TaskID != ours.TaskID:
		return "the cluster has launched it"
	}
	return ""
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
	_, err := target.Retire(ctx, true)
	if isRefusal(err) {
		return nil, fmt.Errorf("retire the cluster: %w. A cluster with an old node or a hold below command set 9 cannot be retired; "+
			"restart all nodes with --master mesos://127.0.0.1:1, and leave out --retire", err)
	}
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
// the cluster refuses to retire, the rollback has a warning.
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

// isRefusal reports whether err means that the cluster cannot be retired, because it is connected or too old.
func isRefusal(err error) bool {
	e, ok := errors.AsType[*client.APIError](err)
	return ok && slices.Contains([]int{http.StatusNotFound, http.StatusConflict, http.StatusNotImplemented}, e.Status)
}
