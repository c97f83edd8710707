package zkmigrate

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// Errors of Run. Unless an import was interrupted, the cluster has not changed.
var (
	// ErrAlive means that the old dispatcher is still running.
	ErrAlive = errors.New("the old dispatcher is alive; stop it first")
	// ErrQuarantine means that some drivers cannot be taken over, and
	// Options.Quarantine is not set.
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

// Options configure Run.
type Options struct {
	Source Source
	DryRun bool
	// Quarantine is the file for the drivers that cannot be taken over. If it is set, Run continues without them.
	Quarantine string
	// Force continues even if the old dispatcher seems to be running, as a dry run always does.
	Force bool
	// Retire makes PlanRollback retire the cluster even if it is connected to Mesos.
	Retire bool
	// Submissions is the directory in which PlanRollback saves the submissions that must be repeated. Optional.
	Submissions string
	// Watch is how long the tree must remain unchanged. Default 3 s.
	Watch time.Duration
	// Mesos asks the master about the framework; nil skips the checks that need it.
	Mesos func(ctx context.Context, frameworkID string) (Framework, error)
	// MasterOf asks a member for its --master; nil skips PlanRollback's comparison of the members.
	MasterOf func(ctx context.Context, member api.ClusterNode) (string, error)
	// Progress reports how many drivers a step has processed. Calls do not
	// overlap. The first call has done = 0 if the step starts with a wait.
	// Optional.
	Progress func(step string, done, total int)
}

// The steps of Run, as Progress names them.
const (
	StepRead   = "read from ZooKeeper"
	StepAgain  = "read again, to check that nothing changes them"
	StepTry    = "tried"
	StepImport = "imported"
)

// Run takes over a dispatcher's drivers. Even if it fails, the report covers everything that it has done.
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
	c, err := compare(ctx, target, plan)
	if err != nil {
		return r, err
	}
	if why := c.framework.Problem; c.framework.Retired && why != "" && why != fsm.RetiredReason {
		return r, fmt.Errorf("%w: %s", ErrInUse, why)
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
	// Once the cluster has taken over, the connected scheduler is the cluster
	// itself.
	if !r.Already {
		if err := checkDead(ctx, o, plan.FrameworkID, r); err != nil {
			return r, err
		}
	}
	// Start with a dry run of all drivers, to avoid importing only some of them.
	if err := send(ctx, target, plan, true, r, o.Progress); err != nil {
		return r, err
	}
	if o.DryRun || r.Already {
		return r, nil
	}
	if err := importDrivers(ctx, o, target, c, r); err != nil {
		return r, err
	}
	// A long import gives a supervisor time to restart the old dispatcher.
	after, err := reread(ctx, o.Source, tree, func(int, int) {})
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
	return r, complete(ctx, target, plan.FrameworkID, r)
}

// importDrivers imports the drivers that have passed the dry run, and saves the others.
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
		return send(ctx, target, p, false, r, o.Progress)
	}
	for i := range p.Drivers {
		p.Drivers[i].Digest = c.now[p.Drivers[i].ID].digest
	}
	if err := send(ctx, target, p, false, r, o.Progress); err != nil {
		return err
	}
	return recordLeftOut(ctx, target, p.FrameworkID, r.Quarantine)
}

// readSettled reads the tree twice and interprets a difference as a running
// dispatcher.
func readSettled(ctx context.Context, o Options, r *Report) (*Tree, error) {
	o.Watch = cmp.Or(o.Watch, 3*time.Second)
	before, err := read(ctx, o.Source, func(done, total int) { o.Progress(StepRead, done, total) })
	if err != nil {
		return nil, err
	}
	o.Progress(StepAgain, 0, before.Len())
	select {
	case <-time.After(o.Watch):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	tree, err := reread(ctx, o.Source, before, func(done, total int) { o.Progress(StepAgain, done, total) })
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

func checkDead(ctx context.Context, o Options, frameworkID string, r *Report) error {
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
	if err != nil && o.Force || errors.Is(err, ErrAlive) && o.DryRun {
		r.Warnings = append(r.Warnings, err.Error())
		return nil
	}
	return err
}

// Batches stay below the size limit of a request.
const (
	batchDrivers = 500
	batchBytes   = 1 << 20
)

// send imports the drivers of a plan in batches.
func send(ctx context.Context, target Target, p *Plan, dryRun bool, r *Report, progress func(step string, done, total int)) error {
	step := StepImport
	if dryRun {
		step = StepTry
	}
	for begin := 0; begin < len(p.Drivers); {
		end, size := begin, 0
		for end < len(p.Drivers) && end-begin < batchDrivers {
			raw, err := json.Marshal(p.Drivers[end])
			if err != nil {
				return fmt.Errorf("driver %s: %w", p.Drivers[end].ID, err)
			}
			if size += len(raw); size > batchBytes && end > begin {
				break
			}
			end++
		}
		batch := p.Drivers[begin:end]
		reply, err := target.Import(ctx, api.ImportRequest{FrameworkID: p.FrameworkID, DryRun: dryRun, Drivers: batch})
		if err != nil {
			if !dryRun {
				err = fmt.Errorf("the import is incomplete, with %d of %d drivers confirmed; run the same command again: %w", begin, len(p.Drivers), err)
			}
			return err
		}
		if len(reply.Drivers) != len(batch) {
			return fmt.Errorf("the server returned results for %d of %d drivers", len(reply.Drivers), len(batch))
		}
		for i, o := range reply.Drivers {
			r.add(&batch[i], o, dryRun)
		}
		begin = end
		progress(step, end, len(p.Drivers))
	}
	if !dryRun && len(r.Refused) > 0 {
		return fmt.Errorf("%w: %d drivers were refused although the dry run succeeded; the import is incomplete and can be repeated", ErrInUse, len(r.Refused))
	}
	return nil
}

// recordLeftOut completes the cluster's record with the drivers that are not imported.
func recordLeftOut(ctx context.Context, target Target, frameworkID string, all []Quarantined) error {
	for last := false; !last; {
		batch := all[:min(len(all), batchDrivers)]
		all = all[len(batch):]
		last = len(all) == 0
		left := &api.ImportLeftOut{Digests: make(map[string]string), Last: last}
		for _, q := range batch {
			if len(q.ID) <= maxID {
				left.Digests[q.ID] = digest(q.Driver, q.Data)
			}
		}
		if _, err := target.Import(ctx, api.ImportRequest{FrameworkID: frameworkID, LeftOut: left}); err != nil {
			return fmt.Errorf("all drivers have arrived, but the import is not complete; run it again: %w", err)
		}
	}
	return nil
}

func complete(ctx context.Context, target Target, frameworkID string, r *Report) error {
	reply, err := target.Import(ctx, api.ImportRequest{FrameworkID: frameworkID, Complete: true})
	if err != nil {
		return fmt.Errorf("all drivers have arrived, but the import is not complete; run it again: %w", err)
	}
	r.Complete = reply.Complete
	return nil
}
