package zkmigrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
)

// Errors of Run. The cluster has not changed, unless an import was interrupted.
var (
	// ErrAlive means that the old dispatcher is still running.
	ErrAlive = errors.New("the old dispatcher is alive; stop it first")
	// ErrQuarantine means that some drivers cannot be taken over, and Options.Quarantine is not set.
	ErrQuarantine = errors.New("some drivers cannot be taken over")
	// ErrInUse means that the cluster is not a new one.
	ErrInUse = errors.New("the cluster is in use and cannot take over drivers")
)

// Target is the cluster that takes over; *client.Client implements it.
type Target interface {
	Import(ctx context.Context, r api.ImportRequest) (*api.ImportResponse, error)
	Cluster(ctx context.Context) (*api.Cluster, error)
	ImportRecord(ctx context.Context) (*api.ImportRecord, error)
	Drivers(ctx context.Context, o client.ListOptions) iter.Seq2[api.Summary, error]
}

// Options configure Run and PlanRollback.
type Options struct {
	Source Source
	DryRun bool // report what would happen, and change nothing
	// Quarantine is the file for the drivers that cannot be taken over. If it is set, Run continues without them.
	Quarantine string
	// Force continues even if the old dispatcher seems to be running, as a dry run always does.
	Force bool
	// Retire makes PlanRollback retire the cluster even if it is connected to Mesos.
	Retire bool
	// Submissions is the directory in which PlanRollback saves the submissions that must be repeated. Optional.
	Submissions string
	// Watch is how long the tree must remain unchanged for the old dispatcher to count as stopped. Default 3 s.
	Watch time.Duration
	// Mesos asks the master about the framework; nil skips the checks that need it.
	Mesos func(ctx context.Context, frameworkID string) (Framework, error)
	// MasterOf asks a member for its --master; nil skips PlanRollback's comparison of the members.
	MasterOf func(ctx context.Context, member api.ClusterNode) (string, error)
	// Progress reports how many drivers a step has processed. Calls do not overlap. The first call has done = 0 if the
	// step starts with a wait. Optional.
	Progress func(step string, done, total int)
}

// The steps of Run, as Progress names them.
const (
	StepRead   = "read from ZooKeeper"
	StepAgain  = "read again, to check that nothing changes them"
	StepTry    = "tried"
	StepImport = "imported"
)

// Run imports the old dispatcher's drivers into target, and lets it take over the framework. The report is never nil:
// even if Run fails, it covers everything that has been done.
//
// Run can be repeated. After an interruption, it continues the import, provided that ZooKeeper still holds what was
// imported. Once the cluster has taken over, it only compares the cluster with ZooKeeper.
func Run(ctx context.Context, o Options, target Target) (*Report, error) {
	if o.Progress == nil {
		o.Progress = func(string, int, int) {}
	}
	r := &Report{DryRun: o.DryRun}
	tree, err := readSettled(ctx, o, r)
	if err != nil {
		return r, err
	}
	plan, err := MakePlan(tree)
	if err != nil {
		return r, err
	}
	r.begin(plan)

	// Check that the cluster can take over, and that any earlier import still matches ZooKeeper.
	c, err := compare(ctx, target, plan)
	if err != nil {
		return r, err
	}
	if problem := c.framework.Problem; c.framework.Retired && problem != "" && problem != fsm.RetiredReason {
		return r, fmt.Errorf("%w: %s", ErrInUse, problem)
	}
	if c.framework.Retired {
		return r, fmt.Errorf("%w: it was retired by a rollback. "+
			"Stop all nodes, empty their data directories, start them and run migrate again", ErrInUse)
	}
	if err := c.check(r); err != nil {
		return r, err
	}
	settings := nodeSettings(ctx, target)
	defer r.findCaveats(plan, settings)

	// Once the cluster has taken over, the connected scheduler is the cluster itself.
	if !r.Already {
		if err := checkDisconnected(ctx, o, plan.FrameworkID, r); err != nil {
			return r, err
		}
	}

	// Start with a dry run of all drivers, to avoid importing only some of them.
	if err := sendDrivers(ctx, target, plan, true /* dryRun */, r, o.Progress); err != nil {
		return r, err
	}
	if o.DryRun || r.Already {
		return r, nil
	}
	if err := importDrivers(ctx, o, target, c, r); err != nil {
		return r, err
	}

	// A long import gives a process supervisor time to restart the old dispatcher, so check again before completing it.
	after, err := rereadTree(ctx, o.Source, tree, func(int, int) {})
	if err != nil {
		return r, fmt.Errorf("all drivers have arrived, but the import is not complete; run it again: %w", err)
	}
	if Changed(tree, after) {
		if !o.Force {
			return r, fmt.Errorf("%w: its ZooKeeper nodes changed during the import, which is incomplete", ErrAlive)
		}
		r.Warnings = append(r.Warnings, "the ZooKeeper nodes changed during the import; stop the old dispatcher and repeat the command "+
			"to see what changed")
	}
	r.Complete, err = completeImport(ctx, target, plan.FrameworkID)
	return r, err
}

// importDrivers saves the quarantined drivers to their file, and imports those that have passed the dry run. If the
// cluster can keep a record of the import, it also gets a digest of every driver, with which a later run detects
// changes in ZooKeeper.
func importDrivers(ctx context.Context, o Options, target Target, c *comparison, r *Report) error {
	if o.Quarantine != "" {
		if err := saveQuarantine(o.Quarantine, c, r); err != nil {
			return fmt.Errorf("save the drivers that are left out: %w", err)
		}
	} else if len(r.Quarantine) > 0 {
		return fmt.Errorf("%w: %d of %d; nothing was changed", ErrQuarantine, len(r.Quarantine), r.Drivers)
	}
	p := c.plan.without(r.Quarantine)
	if !c.record.Supported {
		return sendDrivers(ctx, target, p, false /* dryRun */, r, o.Progress)
	}
	for i := range p.Drivers {
		p.Drivers[i].Digest = c.stored[p.Drivers[i].ID].digest
	}
	if err := sendDrivers(ctx, target, p, false /* dryRun */, r, o.Progress); err != nil {
		return err
	}
	return recordLeftOut(ctx, target, p.FrameworkID, r.Quarantine)
}

// readSettled reads the tree twice, Options.Watch apart. A difference means that the old dispatcher is still running,
// which is ErrAlive, or only a warning in r with Options.Force or Options.DryRun.
func readSettled(ctx context.Context, o Options, r *Report) (*Tree, error) {
	o.Watch = cmp.Or(o.Watch, 3*time.Second)
	before, err := readTree(ctx, o.Source, func(done, total int) { o.Progress(StepRead, done, total) })
	if err != nil {
		return nil, err
	}
	o.Progress(StepAgain, 0, before.Len())
	if !retry.Sleep(ctx, o.Watch) {
		return nil, ctx.Err()
	}
	tree, err := rereadTree(ctx, o.Source, before, func(done, total int) { o.Progress(StepAgain, done, total) })
	if err != nil {
		return nil, err
	}
	if Changed(before, tree) {
		if !o.Force && !o.DryRun {
			return nil, fmt.Errorf("%w: its ZooKeeper nodes changed within %v", ErrAlive, o.Watch)
		}
		r.Warnings = append(r.Warnings, "the ZooKeeper nodes changed while they were read; the old dispatcher is still running")
	}
	return tree, nil
}

// checkDisconnected asks Mesos whether a scheduler is still connected with the old dispatcher's framework, and saves
// the response in r. Options.Force turns any error into a warning, and a dry run does so for ErrAlive.
func checkDisconnected(ctx context.Context, o Options, frameworkID string, r *Report) error {
	if o.Mesos == nil {
		r.Warnings = append(r.Warnings, "Mesos was not asked whether the old dispatcher is still connected (--mesos); make sure that it is stopped")
		return nil
	}
	framework, err := o.Mesos(ctx, frameworkID)
	if err == nil {
		r.framework = &framework
	}
	switch {
	case err != nil:
		err = fmt.Errorf("ask Mesos whether the old dispatcher is still connected: %w", err)
	case framework.Connected:
		err = fmt.Errorf("%w: a scheduler is connected to Mesos with its framework %s", ErrAlive, frameworkID)
	}
	if (err != nil && o.Force) || (errors.Is(err, ErrAlive) && o.DryRun) {
		r.Warnings = append(r.Warnings, err.Error())
		return nil
	}
	return err
}
