package zkmigrate

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// Caveat is something that will not be as it was with the old dispatcher. It never stops a migration.
type Caveat struct {
	// Kind is arguments, properties, heap, maxDrivers, principal, role, user, master, task or framework. It is unchecked for a
	// comparison that could not be made.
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

// findCaveats fills in r.Caveats, for the drivers that the report lists as taken over.
func (r *Report) findCaveats(p *Plan, node *api.ImportSettings) {
	if r.Already {
		return
	}
	taken := slices.Concat(r.Imported, r.Known)
	launches := futureLaunches(p, taken)
	argumentChange := escapedChange
	if slices.ContainsFunc(p.Drivers, storedBySpark2) {
		argumentChange = unescapedChange
	}
	for _, d := range launches {
		r.addChanges("arguments", d, changedArguments(d, argumentChange))
		r.addChanges("properties", d, changedProperties(d))
	}
	r.Caveats = slices.Concat(r.Caveats, smallerHeap(launches), overLimit(taken, node), frameworkCaveats(r.framework, node),
		strayTasks(r.framework, p.without(r.Quarantine)))
}

// strayTasks names the running tasks that no migrated driver accounts for, such as those left by a rollback.
// It goes by the plan, because the report of a failed run lacks the drivers that the next run will import.
func strayTasks(f *Framework, p *Plan) (all []Caveat) {
	if f == nil {
		return nil
	}
	known := make(map[string]bool, len(p.Drivers))
	for _, d := range p.Drivers {
		known[d.TaskID] = d.State != "QUEUED" && d.State != "RETRYING"
	}
	for _, t := range f.Tasks {
		if !known[t.ID] && slices.Contains([]string{"TASK_STAGING", "TASK_STARTING", "TASK_RUNNING"}, t.State) {
			all = append(all, caveat("task", "the task %s belongs to no migrated driver, so the cluster kills it when it takes over. "+
				"To avoid this, let it finish before you migrate", printable(t.ID)))
		}
	}
	return all
}

// futureLaunches returns the drivers that the cluster may launch, for the first time or again.
func futureLaunches(p *Plan, taken []Line) (drivers []api.ImportDriver) {
	valid := make(map[string]bool, len(taken))
	for _, l := range taken {
		valid[l.ID] = !slices.ContainsFunc(l.Warnings, func(w string) bool { return strings.Contains(w, "cannot be launched again") })
	}
	for _, d := range p.Drivers {
		if valid[d.ID] && (d.State != string(fsm.DriverRunning) || d.Supervise) {
			drivers = append(drivers, d)
		}
	}
	return drivers
}

// requestedHeap returns the heap in MiB that a driver has asked for, and gets from the nodes; 0 if it is invalid.
func requestedHeap(d api.ImportDriver) int64 {
	bytes, err := sparkconf.DriverMemory.Get(sparkconf.View(d.Submission.SparkProperties))
	if err != nil {
		return 0
	}
	return sparkconf.MiB(bytes)
}

// storedBySpark2 reports whether a driver shows that the dispatcher was Spark 2's. ZooKeeper has no version, but
// Spark 3 stores a driver's memory with the overhead.
func storedBySpark2(d api.ImportDriver) bool {
	return d.MemoryMiB == requestedHeap(d) && d.Submission.SparkProperties[sparkconf.DriverOverhead.Name] != "0"
}

func (r *Report) addChanges(kind string, d api.ImportDriver, changes []string) {
	const most = 5
	if len(changes) == 0 {
		return
	}
	if len(changes) > most {
		changes = append(changes[:most], fmt.Sprintf("and %d more", len(changes)-most))
	}
	r.Caveats = append(r.Caveats, Caveat{Kind: kind, DriverID: d.ID,
		Message: fmt.Sprintf("%s gets different %s at its next launch: %s. If that matters, kill it and submit a corrected one",
			d.ID, kind, strings.Join(changes, "; "))})
}

func changedArguments(d api.ImportDriver, change func(string) string) (changes []string) {
	for i, a := range d.Submission.AppArgs {
		if how := change(a); how != "" {
			changes = append(changes, fmt.Sprintf("argument %d %s", i+1, how))
		}
	}
	return changes
}

// placeholder is a value that the nodes, like Spark 4, replace with an environment variable.
var placeholder = regexp.MustCompile(`^\{\{[A-Za-z_]\w*\}\}$`)

func changedProperties(d api.ImportDriver) (changes []string) {
	for key, value := range sparkconf.View(d.Submission.SparkProperties).All() {
		var how string
		switch {
		case key == sparkconf.Jars.Name, key == sparkconf.Master.Name, key == sparkconf.DeployMode.Name: // Spark omits them
		case placeholder.MatchString(value):
			how = "will be replaced by the environment variable that it names, if that is set"
		case key == sparkconf.AppName.Name: // a word of its own, after --name
			how = escapedChange(value)
		default:
			how = escapedChange(key + "=" + value)
		}
		if how != "" {
			changes = append(changes, wording.Truncate(key)+" "+how)
		}
	}
	return changes
}

func smallerHeap(drivers []api.ImportDriver) []Caveat {
	smaller := slices.DeleteFunc(slices.Clone(drivers), func(d api.ImportDriver) bool { return requestedHeap(d) >= d.MemoryMiB })
	if len(smaller) == 0 {
		return nil
	}
	return []Caveat{caveat("heap", "%s will get a smaller heap at the next launch, such as %d MiB instead of %d MiB, because Spark's "+
		"dispatcher added the memory overhead to it. If a driver needs the extra memory, kill it and submit it with a higher %s",
		wording.Count(float64(len(smaller)), "driver"), requestedHeap(smaller[0]), smaller[0].MemoryMiB, sparkconf.DriverMemory.Name)}
}

func overLimit(taken []Line, node *api.ImportSettings) []Caveat {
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

// frameworkCaveats compares the framework with what a node subscribes as. f is nil if Mesos has not answered.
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
			"which has %s, %s and %s", setting("principal", f.Principal), setting("role", f.Roles...), setting("user", f.User))}
	}
	compare := func(kind string, theirs []string, ours, advice string) {
		if !slices.Equal(theirs, []string{ours}) {
			all = append(all, caveat(kind, "the framework has %s, but node %s has %s. %s",
				setting(kind, theirs...), node.Node, setting(kind, ours), advice))
		}
	}
	compare("principal", []string{f.Principal}, node.Principal,
		"Mesos does not let a framework change it; use the old dispatcher's "+sparkconf.Principal.Name+" on every node")
	compare("role", f.Roles, node.Role,
		"Drivers will get only the reservations and quota of the nodes' role; check "+sparkconf.Role.Name+" on every node")
	compare("user", []string{f.User}, node.User,
		"Mesos does not let a framework change it; run every node as the framework's user")
	return all
}

// setting describes the values of a setting, as in: the role "a".
func setting(name string, values ...string) string {
	switch {
	case len(values) != 1:
		return fmt.Sprintf("the %ss %q", name, values)
	case values[0] == "":
		return "no " + name
	}
	return fmt.Sprintf("the %s %q", name, values[0])
}
