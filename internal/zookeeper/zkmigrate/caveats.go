package zkmigrate

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/importapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// Caveat is a warning that something will behave differently than with the old dispatcher. It never stops a migration.
type Caveat struct {
	// Kind is arguments, properties, heap, maxDrivers, principal, role, user, master, task or framework. It is
	// "unchecked" for a comparison that could not be made.
	Kind     string `json:"kind"`
	DriverID string `json:"driverId,omitempty"` // for arguments and properties
	Message  string `json:"message"`
}

func caveat(kind, format string, args ...any) Caveat {
	return Caveat{Kind: kind, Message: fmt.Sprintf(format, args...)}
}

// nodeSettings returns the settings of a cluster that waits for the migration, or nil if it does not report them.
func nodeSettings(ctx context.Context, target Target) *api.ImportSettings {
	c, err := target.Cluster(ctx)
	if err != nil {
		return nil // reported as unchecked, because a warning must not fail the migration
	}
	return c.ImportSettings
}

// findCaveats adds to r.Caveats what will change for the drivers that r lists as taken over, and for the framework.
// node is nil if the cluster does not report its settings, and f is nil if Mesos has not responded.
func (r *Report) findCaveats(p *Plan, node *api.ImportSettings, f *Framework) {
	taken := slices.Concat(r.Imported, r.Known)
	launches := futureLaunches(p, taken)
	argumentChange := wording.EscapedChange
	if slices.ContainsFunc(p.Drivers, storedBySpark2) {
		argumentChange = wording.UnescapedChange
	}
	for _, d := range launches {
		r.Caveats = append(r.Caveats, changeCaveats("arguments", d, wording.ChangedArguments(d.Submission.AppArgs, argumentChange))...)
		r.Caveats = append(r.Caveats, changeCaveats("properties", d, changedProperties(d))...)
	}
	r.Caveats = slices.Concat(r.Caveats, heapCaveats(launches), maxDriversCaveats(taken, node), frameworkCaveats(f, node),
		strayTaskCaveats(f, p.without(r.Quarantine)))
}

// strayTaskCaveats warns about the running tasks that belong to no migrated driver, such as those left by a rollback.
// It goes by the plan, because the report of a failed run lacks the drivers that the next run will import.
func strayTaskCaveats(f *Framework, p *Plan) (all []Caveat) {
	if f == nil {
		return nil
	}
	isMigratedTask := make(map[string]bool, len(p.Drivers))
	for _, d := range p.Drivers {
		isMigratedTask[d.TaskID] = d.State != "QUEUED" && d.State != "RETRYING"
	}
	for _, t := range f.Tasks {
		if !isMigratedTask[t.ID] && slices.Contains([]string{"TASK_STAGING", "TASK_STARTING", "TASK_RUNNING"}, t.State) {
			all = append(all, caveat("task", "the task %s belongs to no migrated driver, so the cluster kills it when it takes over. "+
				"To avoid this, let it finish before you migrate", printable(t.ID)))
		}
	}
	return all
}

// futureLaunches returns the drivers that the cluster may launch: those that are waiting, and running ones that are
// supervised. That includes those that the cluster has adopted although it would refuse their submissions.
func futureLaunches(p *Plan, taken []Line) (drivers []importapi.Driver) {
	isTaken := make(map[string]bool, len(taken))
	for _, l := range taken {
		isTaken[l.ID] = true
	}
	for _, d := range p.Drivers {
		if isTaken[d.ID] && (d.State != string(fsm.DriverRunning) || d.Supervise) {
			drivers = append(drivers, d)
		}
	}
	return drivers
}

// requestedHeap returns the heap in MiB that a driver has asked for, which is what the nodes give it, or 0 if the
// property is invalid.
func requestedHeap(d importapi.Driver) int64 {
	heapBytes, err := sparkconf.DriverMemory.Get(sparkconf.View(d.Submission.SparkProperties))
	if err != nil {
		return 0
	}
	return sparkconf.MiB(heapBytes)
}

// storedBySpark2 reports whether a driver shows that the old dispatcher was Spark 2's. The tree doesn't name a release,
// but Spark 3 stores a driver's memory including the overhead, and Spark 2 without it.
func storedBySpark2(d importapi.Driver) bool {
	return d.MemoryMiB == requestedHeap(d) && d.Submission.SparkProperties[sparkconf.DriverOverhead.Name] != "0"
}

// changeCaveats returns one caveat that lists the changes to a driver's arguments or properties, if there are any.
func changeCaveats(kind string, d importapi.Driver, changes []string) []Caveat {
	if len(changes) == 0 {
		return nil
	}
	return []Caveat{{
		Kind: kind, DriverID: d.ID,
		Message: fmt.Sprintf("%s gets different %s at its next launch: %s. If that matters, kill it and submit a corrected one",
			d.ID, kind, wording.ListChanges(changes)),
	}}
}

// placeholder matches a value that the nodes, like Spark 4, replace with an environment variable.
var placeholder = regexp.MustCompile(`^\{\{[A-Za-z_]\w*\}\}$`)

// changedProperties describes each Spark property that the driver will receive differently.
func changedProperties(d importapi.Driver) (changes []string) {
	for key, value := range sparkconf.View(d.Submission.SparkProperties).All() {
		var how string
		switch {
		case key == sparkconf.Jars.Name, key == sparkconf.Master.Name, key == sparkconf.DeployMode.Name: // Spark leaves these out of the command
		case placeholder.MatchString(value):
			how = "will be replaced by the environment variable that it names, if that is set"
		case key == sparkconf.AppName.Name: // the name is a word of its own, after --name
			how = wording.EscapedChange(value)
		default:
			how = wording.EscapedChange(key + "=" + value)
		}
		if how != "" {
			changes = append(changes, wording.Truncate(key)+" "+how)
		}
	}
	return changes
}

// heapCaveats warns if drivers will get a smaller heap than the old dispatcher gave them.
func heapCaveats(drivers []importapi.Driver) []Caveat {
	smaller := slices.DeleteFunc(slices.Clone(drivers), func(d importapi.Driver) bool { return requestedHeap(d) >= d.MemoryMiB })
	if len(smaller) == 0 {
		return nil
	}
	return []Caveat{caveat("heap", "%s will get a smaller heap at the next launch, such as %d MiB instead of %d MiB, because Spark's "+
		"dispatcher added the memory overhead to it. If a driver needs the extra memory, kill it and submit it with a higher %s",
		wording.Count(float64(len(smaller)), "driver"), requestedHeap(smaller[0]), smaller[0].MemoryMiB, sparkconf.DriverMemory.Name)}
}

// maxDriversCaveats warns if the migrated drivers exceed the nodes' sparkconf.MaxDrivers, so that new submissions will
// be rejected.
func maxDriversCaveats(taken []Line, node *api.ImportSettings) []Caveat {
	counted := fsm.DriverQueued
	if node != nil && node.CountLaunched {
		counted = fsm.DriverRunning
	}
	var n int64
	for _, l := range taken {
		if l.State == string(counted) {
			n++
		}
	}
	key, state := sparkconf.MaxDrivers.Name, strings.ToLower(string(counted))
	switch byDefault := int64(fsm.DefaultPolicy().MaxDrivers); {
	case node == nil && n > byDefault:
		return []Caveat{caveat("unchecked", "%d drivers are queued, and the nodes do not report their %s (%d by default). "+
			"Make sure that it is higher, or new submissions will be rejected", n, key, byDefault)}
	case node != nil && n > node.MaxDrivers:
		return []Caveat{caveat("maxDrivers", "%d drivers are %s, but %s is %d. All are migrated, but new submissions will be "+
			"rejected until fewer than that are %s. To avoid this, raise it on every node", n, state, key, node.MaxDrivers, state)}
	}
	return nil
}

// frameworkCaveats compares the framework's principal, role and user with those that the nodes will subscribe with. f
// is nil if Mesos has not responded.
func frameworkCaveats(f *Framework, node *api.ImportSettings) (all []Caveat) {
	switch {
	case f == nil:
		return nil
	case f.Removed:
		return []Caveat{caveat("framework", "Mesos has removed the framework and ended its tasks. "+
			"After the migration, run 'ha-dispatcher cluster reset-framework'")}
	case !f.Listed:
		return []Caveat{caveat("unchecked", "Mesos does not list the framework, so it is unknown whether the old dispatcher is "+
			"connected, and whether the nodes have its principal, role and user. Check that --mesos names the right cluster, and that "+
			"its ACLs (view_frameworks) let you see the framework. A master that has just been elected may not know it yet")}
	case node == nil:
		return []Caveat{caveat("unchecked", "the nodes do not report their settings. Make sure that they match the framework, "+
			"which has %s, %s and %s",
			describeSetting("principal", f.Principal), describeSetting("role", f.Roles...), describeSetting("user", f.User))}
	}
	warnIfDifferent := func(kind string, theirs []string, ours, advice string) {
		if !slices.Equal(theirs, []string{ours}) {
			all = append(all, caveat(kind, "the framework has %s, but node %s has %s. %s",
				describeSetting(kind, theirs...), node.Node, describeSetting(kind, ours), advice))
		}
	}
	warnIfDifferent("principal", []string{f.Principal}, node.Principal,
		"Mesos does not let a framework change it; use the old dispatcher's "+sparkconf.Principal.Name+" on every node")
	warnIfDifferent("role", f.Roles, node.Role,
		"Drivers will get only the reservations and quota of the nodes' role; check "+sparkconf.Role.Name+" on every node")
	warnIfDifferent("user", []string{f.User}, node.User,
		"Mesos does not let a framework change it; run every node as the framework's user")
	return all
}

// describeSetting describes the values of a setting, as in: the role "a".
func describeSetting(name string, values ...string) string {
	switch {
	case len(values) != 1:
		return fmt.Sprintf("the %ss %q", name, values)
	case values[0] == "":
		return "no " + name
	}
	return fmt.Sprintf("the %s %q", name, values[0])
}
