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
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/importapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// Both a repeated migration and a rollback must know whether the old dispatcher has run since the import. This file
// compares what ZooKeeper holds now with the cluster's record of the import. A cluster that had a node of an earlier
// release, or a hold, may have no whole record. The comparison then falls back on the drivers that the cluster still
// retains.

// ErrDiverged means that ZooKeeper no longer holds what was imported.
var ErrDiverged = errors.New("ZooKeeper has changed since the import")

// Difference is a driver whose state in ZooKeeper has changed since the import.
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
	imported  origin = iota // the cluster has received it
	leftOut                 // it was quarantined
	added                   // it was not in ZooKeeper then, or the import has not reached it
	uncertain               // the cluster has neither the driver nor a whole record
)

// storedDriver is a driver that ZooKeeper holds now.
type storedDriver struct {
	driver  *importapi.Driver // nil if it cannot be decoded
	digest  string
	origin  origin
	changed bool // since the import
}

// comparison relates the drivers in ZooKeeper to those that were imported. Spark's dispatcher never rewrites a node,
// not even when it restarts, so a difference means that it has accepted, launched or ended a driver.
type comparison struct {
	plan      *Plan
	framework api.Framework // the cluster's
	record    *importapi.Record
	// The maps are by driver ID.
	recorded map[string]importapi.Entry // the entries of record
	stored   map[string]*storedDriver   // the drivers in ZooKeeper
	known    map[string]api.Summary     // the drivers that the cluster retains
}

// compare reads the cluster and compares it with a plan. It returns ErrInUse if the cluster has another framework.
func compare(ctx context.Context, target Target, p *Plan) (*comparison, error) {
	c := &comparison{
		plan: p, recorded: map[string]importapi.Entry{}, stored: map[string]*storedDriver{}, known: map[string]api.Summary{},
	}
	if err := c.readCluster(ctx, target); err != nil {
		return nil, err
	}
	for i := range p.Drivers {
		d := &p.Drivers[i]
		c.stored[d.ID] = &storedDriver{driver: d, digest: digest(d, nil)}
	}
	for _, q := range p.Quarantine {
		c.stored[q.ID] = &storedDriver{digest: digest(nil, q.Data)}
	}
	for id, e := range c.stored {
		e.origin, e.changed = c.classify(id, e)
	}
	return c, c.resolveUncertain(ctx, target)
}

// readCluster reads the cluster's framework, its drivers and its record of the import. The order matters, because these
// are separate requests.
func (c *comparison) readCluster(ctx context.Context, target Target) (err error) {
	// Target.Cluster reports what one node has applied, and that node may just have restarted. Listing drivers makes it
	// catch up.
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
		c.recorded[e.ID] = e
	}
	return nil
}

// takenOver reports whether the cluster has taken over.
func (c *comparison) takenOver() bool {
	return c.framework.ID != "" && c.framework.State != string(fsm.FrameworkNew)
}

// classify returns what the import did with a driver that ZooKeeper holds, and whether the driver has changed there
// since. It uses the best evidence that the cluster has: a digest in the record, a recorded state and attempt, or the
// driver's current state.
func (c *comparison) classify(id string, e *storedDriver) (o origin, changed bool) {
	entry, isRecorded := c.recorded[id]
	ours, known := c.known[id]
	switch {
	case entry.LeftOut:
		return leftOut, entry.Digest != e.digest
	case entry.Digest != "":
		return imported, entry.Digest != e.digest
	case isRecorded:
		return imported, e.driver == nil || e.driver.State != entry.State || e.driver.Attempt != entry.Attempt
	case known:
		return imported, e.driver == nil || isAhead(e.driver, &ours)
	case len(id) > maxIDLength:
		return leftOut, false
	case !c.takenOver() || c.record.Whole:
		return added, false
	case e.driver == nil:
		return leftOut, false
	}
	return uncertain, false
}

// isAhead reports whether ZooKeeper has a launch or a failure of a driver that the cluster does not know of.
func isAhead(stored *importapi.Driver, ours *api.Summary) bool {
	if stored.State == string(fsm.DriverQueued) {
		return false
	}
	if attempts := int(stored.Attempt) + 1; attempts != ours.AttemptCount {
		return attempts > ours.AttemptCount
	}
	state := fsm.DriverState(ours.State)
	return stored.State == string(fsm.DriverRetrying) && (state.Active() || state == fsm.DriverFinished)
}

// resolveUncertain narrows down the origin of uncertain drivers, by sending them to the cluster in a dry run. A driver
// that the cluster finds invalid was left out. A valid one that is newer than all imported drivers was added, unless it
// may have been forgotten, or left out for a queue that has been declared since.
func (c *comparison) resolveUncertain(ctx context.Context, target Target) error {
	p := &Plan{FrameworkID: c.plan.FrameworkID}
	var latest int64 // the latest submission of an imported driver, by the old dispatcher's clock
	for _, d := range c.plan.Drivers {
		if o := c.stored[d.ID].origin; o == uncertain {
			p.Drivers = append(p.Drivers, d)
		} else if o == imported {
			latest = max(latest, d.SubmittedMs)
		}
	}
	outcomes, err := sendDrivers(ctx, target, p, true /* dryRun */, func(string, int, int) {})
	if err != nil {
		return err
	}
	for _, o := range outcomes {
		d := o.driver
		queue := cmp.Or(d.Submission.SparkProperties[sparkconf.Queue.Name], launch.DefaultQueue)
		switch {
		case o.Outcome != importapi.Refused: // the origin stays uncertain
		case !isImportOver(o.Reason):
			c.stored[d.ID].origin = leftOut
		case c.record.RetainsAllDrivers && queue == launch.DefaultQueue && d.SubmittedMs > latest:
			c.stored[d.ID].origin = added
		}
	}
	return nil
}

// isImportOver reports whether a valid driver was refused only because the cluster is in use. It reads the text, because
// importapi.DriverOutcome has no code for that in 0.9.0.
func isImportOver(reason string) bool { return strings.HasSuffix(reason, "the import is over") }

// differences returns what the old dispatcher has done that the cluster would miss, sorted by ID. Until the cluster has
// taken over, only imported drivers count, because the others can still be imported as they are now.
func (c *comparison) differences() []Difference {
	changes := make(map[string]string)
	for id, e := range c.stored {
		switch {
		case e.changed && (e.origin == imported || c.takenOver()):
			changes[id] = "changed"
		case e.origin == added && c.takenOver():
			changes[id] = "added"
		}
	}
	for id, entry := range c.recorded {
		if !entry.LeftOut && c.stored[id] == nil {
			changes[id] = "gone"
		}
	}
	// A cluster that has not taken over has no drivers of its own, so all of its drivers came from ZooKeeper.
	if c.framework.ID != "" && !c.takenOver() {
		for id := range c.known {
			if c.stored[id] == nil {
				changes[id] = "gone"
			}
		}
	}
	var out []Difference
	for _, id := range slices.Sorted(maps.Keys(changes)) {
		d := Difference{ID: id, Change: changes[id], Name: c.known[id].Name}
		if e := c.stored[id]; e != nil {
			d.Path = c.plan.paths[id][0]
			if e.driver != nil {
				d.Name = e.driver.Submission.SparkProperties[sparkconf.AppName.Name]
			}
		}
		out = append(out, d)
	}
	return out
}

// uncheckedWarnings returns warnings about what the comparison cannot tell.
func (c *comparison) uncheckedWarnings() []string {
	if !c.takenOver() || c.record.Whole {
		return nil
	}
	out := []string{"the cluster has no full record of the import, so drivers that have changed or gone in ZooKeeper may have been missed"}
	for _, d := range c.plan.Drivers {
		if c.stored[d.ID].origin == uncertain {
			out = append(out, printable(d.ID)+" could not be checked: it has ended and been forgotten, was left out, or was accepted by the old dispatcher later")
		}
	}
	return out
}

// check returns the differences, with ErrDiverged if there are any, and caveats about what the comparison cannot tell.
func (c *comparison) check() (differences []Difference, unchecked []Caveat, _ error) {
	differences = c.differences()
	for _, text := range c.uncheckedWarnings() {
		unchecked = append(unchecked, Caveat{Kind: "unchecked", Message: text})
	}
	if len(differences) == 0 {
		return nil, unchecked, nil
	}
	driverIDs := printable(differences[0].ID)
	if more := len(differences) - 1; more > 0 {
		driverIDs += fmt.Sprintf(" and %d more", more)
	}
	const startOver = "stop all nodes, empty their data directories, start them and run migrate again"
	if !c.takenOver() {
		return differences, unchecked, fmt.Errorf("%w (%s): the old dispatcher has run in between, so continuing could run drivers twice. "+
			"To start over, keep it stopped, %s", ErrDiverged, driverIDs, startOver)
	}
	return differences, unchecked, fmt.Errorf("%w (%s): the old dispatcher may have been restarted. Stop it for good. "+
		"The cluster does not run added drivers: submit them again and delete their entries. Check the others with 'ha-dispatcher status'. "+
		"If you have rolled back, start over instead: %s", ErrDiverged, driverIDs, startOver)
}

// maxIDLength is the length of the longest driver ID that a cluster imports or records.
const maxIDLength = 200

// digest returns a hash of what is stored for a driver: of d, or of data if the driver cannot be decoded and d is nil.
// Clusters keep digests, so the result must be the same in every release.
func digest(d *importapi.Driver, data []byte) string {
	if d != nil {
		s := &d.Submission
		data = fmt.Appendf(nil, "%+q %+q %+q %+q %v", []string{d.ID, d.State, d.TaskID, d.AgentID, s.AppResource, s.MainClass},
			s.AppArgs, s.SparkProperties, s.EnvironmentVariables,
			[]any{d.SubmittedMs, d.LaunchedMs, d.NotBeforeMs, d.Retries, d.Cores, d.MemoryMiB, d.Supervise})
	}
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:8])
}
