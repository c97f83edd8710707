package zkmigrate

import (
	"maps"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// This file decides which entries a rollback deletes from ZooKeeper, and what the old dispatcher will then do with each
// driver.

// rollback derives the rollback from the comparison. It is Final unless the cluster is subscribed to Mesos, and can
// still change a driver that the old dispatcher keeps or that must be submitted again.
func (c *comparison) rollback() *Rollback {
	r := &Rollback{
		FrameworkID: c.plan.FrameworkID, Final: true, Warnings: c.uncheckedWarnings(), known: c.known,
		Deletions: []Deletion{}, Unknown: []Line{}, Launches: []Line{}, Schedules: []string{}, Applications: []string{},
	}
	// First, decide for each driver in ZooKeeper whether its entry stays. kept has the imported drivers whose entry
	// stays.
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
			// Only the entry that takes precedence, which is the first, stays.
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
				ID: id, State: d.State, Name: d.Name, TaskID: d.TaskID, AgentID: d.AgentID,
				Submitted: formatMillis(d.SubmittedAt.UnixMilli()),
			})
		}
	}
	for _, d := range c.differences() {
		if d.Path != "" {
			r.warn("%s was %s in ZooKeeper after the import; make sure that the old dispatcher is stopped", printable(d.ID), d.Change)
		}
	}
	if state := fsm.FrameworkState(c.framework.State); state == fsm.FrameworkRemoved || state == fsm.FrameworkTornDown {
		r.warn("Mesos has removed the framework, so the old dispatcher can only register once you also delete its %s", frameworkIDNode)
	} else if c.framework.ID == "" {
		r.warn("this cluster has imported nothing; if its data directories were emptied, it cannot tell which drivers have run")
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
