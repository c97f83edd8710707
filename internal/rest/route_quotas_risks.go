package rest

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// This file finds the jobs that fail because of a queue's allowed users or its Unix user.

// maxNamedJobs is how many jobs one warning names.
const maxNamedJobs = 30

// jobsAtRisk returns the warnings about the jobs that cannot run in v, the state after the change c, and the number of those
// jobs. finishSeq is the LastFinishSeq of a state before the change.
func (x *exchange) jobsAtRisk(v *fsm.View, c *api.QuotaChange, finishSeq uint64) (warnings []string, atRisk int) {
	var waiting, launched, schedules, mounting []string
	setsTaskUser := c.TaskUser != nil && *c.TaskUser != ""
	ruledOut := func(desc *launch.Description, err error) bool {
		return err == nil && x.srv.service.CheckContainer(v, desc) != nil
	}
	for _, d := range driversToCheck(v, finishSeq) {
		_, refusal := v.TaskUserOf(d)
		switch refused := refusal != nil && query.Queue(d) == c.Queue; {
		case refused && d.State.Active():
			launched = append(launched, nameWithOwner(d.ID, d.User))
		case refused:
			waiting = append(waiting, nameWithOwner(d.ID, d.User))
		case setsTaskUser && ruledOut(x.srv.service.Description(d)):
			mounting = append(mounting, nameWithOwner(d.ID, d.User))
		}
	}
	for s := range v.Schedules {
		switch {
		case queueOfSchedule(s) == c.Queue && v.CheckAccess(s.Driver.Queue, s.Driver.User) != nil:
			schedules = append(schedules, nameWithOwner(s.Name, s.Driver.User))
		case setsTaskUser && ruledOut(x.scheduleDescription(s)):
			mounting = append(mounting, "schedule "+nameWithOwner(s.Name, s.Driver.User))
		}
	}
	// warn takes a format with one %s, for the number of jobs.
	warn := func(jobs []string, noun, format, advice string) {
		if len(jobs) == 0 {
			return
		}
		warnings = append(warnings, fmt.Sprintf(format, wording.Count(float64(len(jobs)), noun))+": "+nameJobs(jobs)+"; "+advice)
		atRisk += len(jobs)
	}
	allow := "allow the owner with 'ha-dispatcher queue allow " + c.Queue + " --add USER'"
	const notMember = "because the queue has a Unix user, and the owner may not use this queue"
	warn(waiting, "waiting driver", "%s will fail, "+notMember, "to prevent that, "+allow+", and resubmit any that have failed by then")
	warn(launched, "running driver", "%s will fail if launched again, and may be refused a new Spark application, "+notMember,
		"to prevent that, "+allow)
	warn(schedules, "schedule", "the runs of %s will be skipped, because the owner may not use this queue",
		"move the schedule with 'ha-dispatcher schedule update NAME --queue QUEUE', use 'schedule give', or "+allow)
	warn(mounting, "job", "the next launch of %s will fail, because a queue's Unix user rules out secret files, images in the Mesos "+
		"containerizer, and Docker without that user's ids",
		"remove those settings, set "+sparkconf.DockerUsers.Name+"USER, or use --task-user none")
	if apps := appsOfOutsiders(v, c.Queue); len(apps) > 0 {
		warnings = append(warnings, "these applications keep running as the queue's Unix user, although their owners may not use "+
			"the queue: "+nameJobs(apps)+"; stop them with 'ha-dispatcher apps stop'")
	}
	return warnings, atRisk
}

// nameJobs lists up to maxNamedJobs jobs.
func nameJobs(jobs []string) string {
	if len(jobs) > maxNamedJobs {
		return fmt.Sprintf("%s and %d more", strings.Join(jobs[:maxNamedJobs], ", "), len(jobs)-maxNamedJobs)
	}
	return strings.Join(jobs, ", ")
}

// appsOfOutsiders names the live applications that have the Unix user of a queue which their owners may not use.
func appsOfOutsiders(v *fsm.View, queue string) (names []string) {
	for a := range v.Apps {
		if !a.Stopped && a.Owner.GetQueue() == queue && a.Owner.GetTaskUser() != "" && v.CheckAccess(queue, a.Owner.GetUser()) != nil {
			names = append(names, nameWithOwner(a.ID, a.Owner.GetUser()))
		}
	}
	return names
}

// driversToCheck returns the drivers that may be launched in v, and those that the leader has refused to launch since
// finishSeq. The leader may act on a change before the response to it is built.
func driversToCheck(v *fsm.View, finishSeq uint64) (drivers []*fsm.Driver) {
	for d := range v.Finished {
		if d.FinishSeq <= finishSeq {
			break
		}
		if d.State == fsm.DriverError {
			drivers = append(drivers, d)
		}
	}
	drivers = slices.Concat(drivers, slices.Collect(v.Waiting), slices.Collect(v.Retrying), slices.Collect(v.Active))
	return slices.DeleteFunc(drivers, func(d *fsm.Driver) bool { return d.State == fsm.DriverKilling })
}

// nameWithOwner names a job in a warning.
func nameWithOwner(id, user string) string { return id + " (" + cmp.Or(user, "no user") + ")" }
