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
	"github.com/ha-dispatcher/ha-dispatcher/internal/importapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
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

// Target is the cluster that takes over; [Nodes] implements it.
type Target interface {
	Import(ctx context.Context, r importapi.Request) (*importapi.Response, error)
	Cluster(ctx context.Context) (*api.Cluster, error)
	ImportRecord(ctx context.Context) (*importapi.Record, error)
	Drivers(ctx context.Context, o client.ListOptions) iter.Seq2[api.Summary, error]
}

// Nodes is the Target, and the RollbackTarget, that a client reaches.
type Nodes struct{ *client.Client }

// Import hands drivers to the nodes. It is safe to repeat. The error is a *client.APIError with Status 409 if the cluster has
// another framework. Refused drivers are not an error: check their outcomes.
func (n Nodes) Import(ctx context.Context, r importapi.Request) (*importapi.Response, error) {
	response := new(importapi.Response)
	return response, n.PostJSON(ctx, "/v1/admin/import", r, response)
}

// ImportRecord returns what the old dispatcher had stored when its drivers were imported.
func (n Nodes) ImportRecord(ctx context.Context) (*importapi.Record, error) {
	record := new(importapi.Record)
	return record, n.GetJSON(ctx, "/v1/admin/import/record", record)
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
	tree, warnings, err := readSettled(ctx, o)
	r := &Report{DryRun: o.DryRun, Warnings: warnings}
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
	if problem := c.framework.Problem; c.framework.Retired && problem != "" && !query.IsDefaultRetirement(problem) {
		return r, fmt.Errorf("%w: %s", ErrInUse, problem)
	}
	if c.framework.Retired {
		return r, fmt.Errorf("%w: it was retired by a rollback. "+
			"Stop all nodes, empty their data directories, start them and run migrate again", ErrInUse)
	}
	r.Already, r.Complete = c.takenOver(), c.takenOver()
	if r.Differences, r.Caveats, err = c.check(); err != nil {
		return r, err
	}
	settings := nodeSettings(ctx, target)

	// Once the cluster has taken over, the connected scheduler is the cluster itself.
	if !r.Already {
		framework, warnings, err := checkDisconnected(ctx, o, plan.FrameworkID)
		r.Warnings = append(r.Warnings, warnings...)
		defer r.findCaveats(plan, settings, framework) // also after a failure, for the drivers that r lists by then
		if err != nil {
			return r, err
		}
	}

	// Start with a dry run of all drivers, to avoid importing only some of them.
	outcomes, err := sendDrivers(ctx, target, plan, true /* dryRun */, o.Progress)
	r.add(outcomes, true /* dryRun */)
	if err != nil || o.DryRun || r.Already {
		return r, err
	}
	warnings, err = c.leaveOut(r.Quarantine, o.Quarantine)
	r.Warnings = append(r.Warnings, warnings...)
	if err != nil {
		return r, err
	}
	outcomes, err = c.importDrivers(ctx, target, r.Quarantine, o.Progress)
	r.add(outcomes, false /* dryRun */)
	if err != nil {
		return r, err
	}
	warnings, err = checkStillStopped(ctx, o, tree)
	r.Warnings = append(r.Warnings, warnings...)
	if err != nil {
		return r, err
	}
	r.Complete, err = completeImport(ctx, target, plan.FrameworkID)
	return r, err
}

// importDrivers imports all drivers but the quarantined ones, and returns the outcomes as sendDrivers does. The
// cluster also gets a digest of every driver, with which a later run detects
// changes in ZooKeeper.
func (c *comparison) importDrivers(
	ctx context.Context, target Target, quarantined []Quarantined, progress func(step string, done, total int),
) ([]outcome, error) {
	p := c.plan.without(quarantined)
	for i := range p.Drivers {
		p.Drivers[i].Digest = c.stored[p.Drivers[i].ID].digest
	}
	outcomes, err := sendDrivers(ctx, target, p, false /* dryRun */, progress)
	if err != nil {
		return outcomes, err
	}
	return outcomes, recordLeftOut(ctx, target, p.FrameworkID, quarantined)
}

// checkStillStopped reads the tree again before an import is completed, because a long import gives a process supervisor
// time to restart the old dispatcher. A change is ErrAlive, or only a warning with Options.Force.
func checkStillStopped(ctx context.Context, o Options, before *Tree) (warnings []string, err error) {
	after, err := rereadTree(ctx, o.Source, before, func(int, int) {})
	switch {
	case err != nil:
		return nil, fmt.Errorf("all drivers have arrived, but the import is not complete; run it again: %w", err)
	case !Changed(before, after):
		return nil, nil
	case !o.Force:
		return nil, fmt.Errorf("%w: its ZooKeeper nodes changed during the import, which is incomplete", ErrAlive)
	}
	return []string{"the ZooKeeper nodes changed during the import; stop the old dispatcher and repeat the command to see what changed"}, nil
}

// readSettled reads the tree twice, Options.Watch apart. A difference means that the old dispatcher is still running,
// which is ErrAlive, or only a warning with Options.Force or Options.DryRun.
func readSettled(ctx context.Context, o Options) (tree *Tree, warnings []string, err error) {
	o.Watch = cmp.Or(o.Watch, 3*time.Second)
	before, err := readTree(ctx, o.Source, func(done, total int) { o.Progress(StepRead, done, total) })
	if err != nil {
		return nil, nil, err
	}
	o.Progress(StepAgain, 0, before.Len())
	if !retry.Sleep(ctx, o.Watch) {
		return nil, nil, ctx.Err()
	}
	tree, err = rereadTree(ctx, o.Source, before, func(done, total int) { o.Progress(StepAgain, done, total) })
	if err != nil || !Changed(before, tree) {
		return tree, nil, err
	}
	if !o.Force && !o.DryRun {
		return nil, nil, fmt.Errorf("%w: its ZooKeeper nodes changed within %v", ErrAlive, o.Watch)
	}
	return tree, []string{"the ZooKeeper nodes changed while they were read; the old dispatcher is still running"}, nil
}

// checkDisconnected asks Mesos whether a scheduler is still connected with the old dispatcher's framework. f is nil if
// Mesos has not responded. Options.Force turns any error into a warning, and a dry run does so for ErrAlive.
func checkDisconnected(ctx context.Context, o Options, frameworkID string) (f *Framework, warnings []string, err error) {
	if o.Mesos == nil {
		return nil, []string{"Mesos was not asked whether the old dispatcher is still connected (--mesos); make sure that it is stopped"}, nil
	}
	framework, err := o.Mesos(ctx, frameworkID)
	if err == nil {
		f = &framework
	}
	switch {
	case err != nil:
		err = fmt.Errorf("ask Mesos whether the old dispatcher is still connected: %w", err)
	case framework.Connected:
		err = fmt.Errorf("%w: a scheduler is connected to Mesos with its framework %s", ErrAlive, frameworkID)
	}
	if (err != nil && o.Force) || (errors.Is(err, ErrAlive) && o.DryRun) {
		return f, []string{err.Error()}, nil
	}
	return f, nil, err
}
