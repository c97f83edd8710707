package zkmigrate

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// ErrDiverged means that ZooKeeper no longer holds what was imported.
var ErrDiverged = errors.New("ZooKeeper has changed since the import")

// Difference is a driver that is not in ZooKeeper as it was at the import.
type Difference struct {
	ID     string `json:"id"`
	Change string `json:"change"` // added, changed or gone
	Name   string `json:"name,omitempty"`
	Path   string `json:"path,omitempty"` // where it is now
}

func (d Difference) String() string {
	return strings.TrimSpace(fmt.Sprintf("%-9s %s  %s  %s", d.Change, printable(d.ID), printable(d.Name), printable(d.Path)))
}

// origin says what the import did with a driver.
type origin int

const (
	imported origin = iota
	leftOut
	added     // it was not there, or the import has not reached it
	uncertain // the cluster has neither the driver nor a whole record
)

// entry is a driver that is in ZooKeeper now.
type entry struct {
	driver  *api.ImportDriver // nil if it cannot be decoded
	digest  string
	origin  origin
	changed bool // since the import
}

// comparison relates the drivers in ZooKeeper to those that were imported. Spark's dispatcher never rewrites a node,
// not even when it restarts, so a difference means that it has accepted, launched or ended a driver.
type comparison struct {
	plan      *Plan
	framework api.Framework
	record    *api.ImportRecord
	// The maps are by driver id.
	then  map[string]api.ImportEntry
	now   map[string]*entry
	known map[string]api.Summary // to the cluster
}

// compare reads the cluster and compares it with a plan. It returns ErrInUse if the cluster has another framework.
func compare(ctx context.Context, target Target, p *Plan) (*comparison, error) {
	c := &comparison{plan: p, then: map[string]api.ImportEntry{}, now: map[string]*entry{}, known: map[string]api.Summary{}}
	if err := c.readCluster(ctx, target); err != nil {
		return nil, err
	}
	for i := range p.Drivers {
		d := &p.Drivers[i]
		c.now[d.ID] = &entry{driver: d, digest: digest(d, nil)}
	}
	for _, q := range p.Quarantine {
		c.now[q.ID] = &entry{digest: digest(nil, q.Data)}
	}
	for id, e := range c.now {
		e.origin, e.changed = c.classify(id, e)
	}
	return c, c.resolveUncertain(ctx, target)
}

func (c *comparison) readCluster(ctx context.Context, target Target) (err error) {
	// Cluster reports what one node has applied, so make that node catch up: it may just have restarted.
	for _, err := range target.Drivers(ctx, client.ListOptions{Limit: 1}) {
		if err != nil {
			return err
		}
		break
	}
	// The framework comes first: if it is disconnected, the drivers that are read afterward are final.
	cluster, err := target.Cluster(ctx)
	if err != nil {
		return err
	}
	c.framework = cluster.Framework
	if id := c.framework.ID; id != "" && id != c.plan.FrameworkID {
		return fmt.Errorf("%w: its framework is %s, that of the old dispatcher %s. Start a new cluster with empty data directories and "+
			"--conf spark.mesos.dispatcher.awaitMigration=true on every node", ErrInUse, id, c.plan.FrameworkID)
	}
	for d, err := range target.Drivers(ctx, client.ListOptions{Limit: 1000}) {
		if err != nil {
			return err
		}
		c.known[d.ID] = d
	}
	// The record comes last, so that RetainsAllDrivers holds for the list.
	if c.record, err = target.ImportRecord(ctx); err != nil {
		return err
	}
	for _, e := range c.record.Entries {
		c.then[e.ID] = e
	}
	return nil
}

// complete reports whether the cluster has taken over.
func (c *comparison) complete() bool {
	return c.framework.ID != "" && c.framework.State != string(fsm.FrameworkNew)
}

func (c *comparison) classify(id string, e *entry) (o origin, changed bool) {
	then, recorded := c.then[id]
	ours, known := c.known[id]
	switch {
	case then.LeftOut:
		return leftOut, then.Digest != e.digest
	case then.Digest != "":
		return imported, then.Digest != e.digest
	case recorded:
		return imported, e.driver == nil || e.driver.State != then.State || e.driver.Attempt != then.Attempt
	case known:
		return imported, e.driver == nil || isAhead(e.driver, &ours)
	case len(id) > maxID:
		return leftOut, false
	case !c.complete() || c.record.Whole:
		return added, false
	case e.driver == nil:
		return leftOut, false
	}
	return uncertain, false
}

// isAhead reports whether ZooKeeper has a launch or a failure that the cluster lacks.
func isAhead(stored *api.ImportDriver, ours *api.Summary) bool {
	if stored.State == string(fsm.DriverQueued) {
		return false
	}
	if attempts := int(stored.Attempt) + 1; attempts != ours.AttemptCount {
		return attempts > ours.AttemptCount
	}
	state := fsm.DriverState(ours.State)
	return stored.State == string(fsm.DriverRetrying) && (state.Active() || state == fsm.DriverFinished)
}

// resolveUncertain infers what it can without a whole record. A driver that the cluster finds invalid was left out.
// A valid one was added, unless it may have been forgotten, or left out for a queue that has been declared since.
func (c *comparison) resolveUncertain(ctx context.Context, target Target) error {
	p := &Plan{FrameworkID: c.plan.FrameworkID}
	var latest int64 // by the old dispatcher's clock
	for _, d := range c.plan.Drivers {
		if o := c.now[d.ID].origin; o == uncertain {
			p.Drivers = append(p.Drivers, d)
		} else if o == imported {
			latest = max(latest, d.SubmittedMs)
		}
	}
	trial := new(Report)
	if err := send(ctx, target, p, true, trial, func(string, int, int) {}); err != nil {
		return err
	}
	for _, q := range trial.Quarantine {
		queue := cmp.Or(q.Driver.Submission.SparkProperties[sparkconf.Queue.Name], launch.DefaultQueue)
		switch {
		case !strings.HasSuffix(q.Reason, "the import is over"): // how every release refuses a valid driver
			c.now[q.ID].origin = leftOut
		case c.record.RetainsAllDrivers && queue == launch.DefaultQueue && q.Driver.SubmittedMs > latest:
			c.now[q.ID].origin = added
		}
	}
	return nil
}

// differences returns what the old dispatcher has done that the cluster would miss, ordered by id. Until the
// import is complete, only imported drivers count, because the others can still be imported as they are now.
func (c *comparison) differences() []Difference {
	changes := make(map[string]string)
	for id, e := range c.now {
		switch {
		case e.changed && (e.origin == imported || c.complete()):
			changes[id] = "changed"
		case e.origin == added && c.complete():
			changes[id] = "added"
		}
	}
	for id, then := range c.then {
		if !then.LeftOut && c.now[id] == nil {
			changes[id] = "gone"
		}
	}
	if c.framework.ID != "" && !c.complete() { // so it has no drivers of its own
		for id := range c.known {
			if c.now[id] == nil {
				changes[id] = "gone"
			}
		}
	}
	var out []Difference
	for _, id := range slices.Sorted(maps.Keys(changes)) {
		d := Difference{ID: id, Change: changes[id], Name: c.known[id].Name}
		if e := c.now[id]; e != nil {
			d.Path = c.plan.paths[id][0]
			if e.driver != nil {
				d.Name = e.driver.Submission.SparkProperties[sparkconf.AppName.Name]
			}
		}
		out = append(out, d)
	}
	return out
}

// unchecked returns warnings about what the comparison cannot tell.
func (c *comparison) unchecked() []string {
	switch {
	case !c.complete() && !c.record.Supported:
		return []string{"a node is too old to keep a record of the import, or has a hold, " +
			"so only the states and attempts of retained drivers can be compared with ZooKeeper"}
	case !c.complete() || c.record.Whole:
		return nil
	}
	out := []string{"the cluster has no full record of the import, so drivers that have changed or gone in ZooKeeper may have been missed"}
	for _, d := range c.plan.Drivers {
		if c.now[d.ID].origin == uncertain {
			out = append(out, printable(d.ID)+" could not be checked: it has ended and been forgotten, was left out, or was accepted by the old dispatcher later")
		}
	}
	return out
}

// check adds the comparison to a report, and returns ErrDiverged if there are differences.
func (c *comparison) check(r *Report) error {
	r.Already, r.Complete, r.Differences = c.complete(), c.complete(), c.differences()
	for _, text := range c.unchecked() {
		r.Caveats = append(r.Caveats, Caveat{Kind: "unchecked", Message: text})
	}
	if len(r.Differences) == 0 {
		return nil
	}
	what := printable(r.Differences[0].ID)
	if more := len(r.Differences) - 1; more > 0 {
		what += fmt.Sprintf(" and %d more", more)
	}
	const startOver = "stop all nodes, empty their data directories, start them and run migrate again"
	if !c.complete() {
		return fmt.Errorf("%w (%s): the old dispatcher has run in between, so continuing could run drivers twice. "+
			"To start over, keep it stopped, %s", ErrDiverged, what, startOver)
	}
	return fmt.Errorf("%w (%s): the old dispatcher may have been restarted. Stop it for good. The cluster does not run added drivers: "+
		"submit them again and delete their entries. Check the others with 'ha-dispatcher status'. If you have rolled back, start over instead: %s",
		ErrDiverged, what, startOver)
}

// maxID is the length of the longest id that a cluster imports or records.
const maxID = 200

// digest identifies what is stored for a driver: d, or data if that cannot be decoded. Clusters keep digests, so the
// result must be the same in every release.
func digest(d *api.ImportDriver, data []byte) string {
	if d != nil {
		s := &d.Submission
		data = fmt.Appendf(nil, "%+q %+q %+q %+q %v", []string{d.ID, d.State, d.TaskID, d.AgentID, s.AppResource, s.MainClass},
			s.AppArgs, s.SparkProperties, s.EnvironmentVariables,
			[]any{d.SubmittedMs, d.LaunchedMs, d.NotBeforeMs, d.Retries, d.Cores, d.MemoryMiB, d.Supervise})
	}
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:8])
}
