package fsm

import (
	"cmp"
	"regexp"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// This file decides who sees the drivers, applications and schedules of a private queue. View.SeenBy returns a view that
// lacks them, so code that reads such a view needs no check of its own. Privacy follows the queue's current settings, and
// therefore also covers the jobs from before they were made.

// JobOwner says whose driver, application or schedule something concerns. It must not be changed.
type JobOwner = fsmpb.JobOwner

// reader is a user who may not see some queues.
type reader struct {
	user   string
	hidden map[string]bool // the private queues that don't allow the user
	whole  *View
}

// SeenBy returns v without the drivers, applications, executors, schedules and journal entries of the private queues that
// a client may not see. Operators see everything, and users always see their own jobs. An empty user is a client without
// credentials. Amounts are not secret, so Counts, Usage and the like still cover all jobs.
func (v *View) SeenBy(user string, role Role) *View {
	v = v.Whole()
	if role.Includes(RoleOperate) {
		return v
	}
	hidden := map[string]bool{}
	for q := range v.Quotas {
		if q.User != "" { // the queues come first
			break
		}
		if q.Private && !allows(q, user) {
			hidden[q.Queue] = true
		}
	}
	if len(hidden) == 0 {
		return v
	}
	return &View{records: v.records, scalars: v.scalars, reader: &reader{user, hidden, v}}
}

// Whole undoes SeenBy. It is for totals, and for whatever else shows no more of a job than its id and its queue.
func (v *View) Whole() *View {
	if v.reader == nil {
		return v
	}
	return v.reader.whole
}

// ShowsChange reports whether the client that SeenBy has made v for may see a change.
func (v *View) ShowsChange(c *Change) bool { return v.reader.sees(c.Queue, c.Owner) }

// sees reports whether r may see a job. A nil reader sees everything.
func (r *reader) sees(queue, owner string) bool { return r == nil || !r.hidden[queue] || r.owns(owner) }

// owns reports whether a job with this owner is r's. Jobs that were submitted without credentials are nobody's.
func (r *reader) owns(owner string) bool { return owner != "" && owner == r.user }

// seesEvent reports whether r may see a journal entry. Older entries don't say whose job they concern, so it might be a
// private one.
func (r *reader) seesEvent(e *ClusterEvent) bool {
	if e.Job != nil || r == nil {
		return r.sees(e.Job.GetQueue(), e.Job.GetUser()) && r.sees(e.FormerQueue, e.Job.GetUser())
	}
	_, concernsJob := journalSubjects[e.What]
	return !concernsJob || (e.What == fsmpb.JournalFrameworkYielded && e.Subject == "") // the dispatcher's own framework
}

// job is a record that can be private.
type job interface {
	queueAndOwner() (queue, owner string)
}

func (d *Driver) queueAndOwner() (queue, owner string) { return cmp.Or(d.Queue, defaultQueue), d.User }

func (a *App) queueAndOwner() (queue, owner string) {
	return a.Owner.GetQueue(), cmp.Or(a.Owner.GetUser(), a.RegisteredBy)
}

func (s *Schedule) queueAndOwner() (queue, owner string) {
	return cmp.Or(s.Driver.GetQueue(), defaultQueue), s.Driver.GetUser()
}

// ifShown passes on the result of a lookup, unless v hides that job.
func ifShown[J job](v *View, j J, found bool) (J, bool) {
	if found && !v.reader.sees(j.queueAndOwner()) {
		var none J
		return none, false
	}
	return j, found
}

// onlyShown returns a visitor that skips the jobs that v hides.
func onlyShown[J job](v *View, visit func(J) bool) func(J) bool {
	if v.reader == nil {
		return visit
	}
	return func(j J) bool { return !v.reader.sees(j.queueAndOwner()) || visit(j) }
}

// hidesApp reports whether v hides the application with this id, and so its executors.
func (v *View) hidesApp(id string) bool {
	if v.reader == nil {
		return false
	}
	_, shown := v.App(id)
	return !shown
}

// journalSubjects has the kinds of journal entry whose subject is a job, with the kind of that job.
var journalSubjects = map[string]ChangeKind{
	fsmpb.JournalDriverKilled: ChangeDriver,

	fsmpb.JournalAppStopped: ChangeApp, fsmpb.JournalHostExcluded: ChangeApp, fsmpb.JournalHostAdmitted: ChangeApp,
	fsmpb.JournalPreempted:        ChangeApp,
	fsmpb.JournalFrameworkYielded: ChangeApp, // unless the dispatcher's own framework has yielded

	fsmpb.JournalScheduleSet: ChangeSchedule, fsmpb.JournalSchedulePaused: ChangeSchedule, fsmpb.JournalScheduleResumed: ChangeSchedule,
	fsmpb.JournalScheduleDeleted: ChangeSchedule, fsmpb.JournalScheduleGiven: ChangeSchedule, fsmpb.JournalBackfillCancelled: ChangeSchedule,
	fsmpb.JournalRunsMissed: ChangeSchedule,
}

// findJob returns the driver, application or schedule with this id, or nil.
func (t *trees) findJob(kind ChangeKind, id string) job {
	switch kind {
	case ChangeDriver:
		return foundJob(t.driver(id))
	case ChangeApp, ChangeExecutor:
		return foundJob(t.apps.Get(id))
	case ChangeSchedule:
		return foundJob(t.schedules.Get(id))
	default:
		return nil
	}
}

// foundJob turns the result of a lookup into a job, or nil.
func foundJob[J job](j J, found bool) job {
	if !found {
		return nil
	}
	return j
}

// jobOfChange returns the job that c concerns, or nil.
func (t *trees) jobOfChange(c *Change) job {
	switch {
	case c.Driver != nil:
		return c.Driver
	case c.App != nil:
		return c.App
	}
	return t.findJob(c.Kind, c.ID)
}

// ownerOfEvent returns ClusterEvent.Job for a new journal entry, which outlives its subject.
func (t *txn) ownerOfEvent(e *ClusterEvent) *JobOwner {
	kind, concernsJob := journalSubjects[e.What]
	if !concernsJob || t.set < commandset.SeparateQueuesSince {
		return nil
	}
	return cmp.Or(e.Job, ownerOf(t.records.findJob(kind, e.Subject)))
}

// ownerOf returns the queue and the owner of j, or nil if j is nil.
func ownerOf(j job) *JobOwner {
	if j == nil {
		return nil
	}
	queue, user := j.queueAndOwner()
	return &JobOwner{Queue: queue, User: user}
}

// isPrivate reports whether a job is in a private queue. owner may be nil.
func (t *trees) isPrivate(owner *JobOwner) bool {
	return owner != nil && t.quotaOf(Account{Queue: owner.Queue}).GetPrivate()
}

// differInReaders reports whether somebody may see one of two jobs but not the other. Either may be nil.
func (t *txn) differInReaders(a, b *JobOwner) bool {
	return a.GetQueue() != b.GetQueue() && (t.records.isPrivate(a) || t.records.isPrivate(b))
}

// derivedID matches the IDs that the Spark plug-in makes from an application's name, and captures that part.
var derivedID = regexp.MustCompile(`^(.+)-[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)

// checkIDHidesName refuses a new application in a private queue if its ID is derived from its name, because IDs are not
// secret. The plug-in cannot know the queue's settings. Since release 0.8.0, it recognizes this refusal by "'id': ", and
// tries "spark-UUID". Only the order of the log can ensure that no earlier try has registered the first ID, so the host
// must leave this check to Apply.
func (t *trees) checkIDHidesName(c *fsmpb.HostApp) *fsmpb.Result {
	queue := c.Queue
	if d, _ := t.driverOfFramework(c.App.FrameworkId); d != nil {
		queue, _ = d.queueAndOwner()
	}
	if !t.isPrivate(&JobOwner{Queue: queue}) {
		return nil
	}
	if match := derivedID.FindStringSubmatch(c.App.AppId); match == nil || match[1] == "spark" {
		return nil
	}
	return refuse(CodeMalformed, "'id': everybody can see it, so in a private queue it cannot be NAME-UUID; use spark-UUID, "+
		"or upgrade the Spark plug-in")
}
