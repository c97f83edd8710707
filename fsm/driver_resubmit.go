package fsm

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/namedrun"
)

// This file handles the three kinds of submission that relate to earlier drivers. A resubmission repeats a driver. A
// replacement kills the user's drivers of the same name, and waits for them to end. A named run starts a driver only if
// the run has none that is live, or that has succeeded for the requested generation. Each decides in the same entry
// that queues the new driver, so no other request can come between the decision and its effect.

// resubmit handles a submission that repeats the driver c.Repeats. If that driver was a run of a schedule, so is the
// new one. With c.Once, a driver that has been resubmitted already is not repeated again, and the result names its
// resubmission.
func (t *txn) resubmit(c *fsmpb.SubmitDriver) *fsmpb.Result {
	old, found := t.records.driver(c.Repeats)
	if found {
		if r := t.records.checkResubmissionUser(old, c); r != nil {
			return r
		}
	}
	switch {
	case c.Once && !found:
		return refuse(CodeNotFound, "driver %s is no longer kept, so it is unknown whether it has been resubmitted", clip(c.Repeats))
	case c.Once && old.ResubmittedAs != "":
		return &fsmpb.Result{Code: uint32(CodeUnchanged), DriverId: old.ResubmittedAs}
	case found && old.NamedRun != nil:
		run, refusal := t.continueRun(old)
		if refusal != nil {
			return refusal
		}
		c.NamedRun = run
	}
	switch {
	case found && old.Exclusive:
		return t.resubmitExclusive(c, old)
	case !found || old.Run.Schedule == "":
		return t.submit(c, Run{})
	}
	s, found := t.records.schedules.Get(old.Run.Schedule)
	if !found || old.Run.Detached {
		run := old.Run
		run.Held, run.Uncertain, run.Detached = false, false, true
		return t.submit(c, run)
	}
	if c.Once && slices.Contains(s.WaitingMs(fsmpb.WaitBackfill), old.Run.TimeMs) {
		return refuse(CodeConflict, "a backfill of schedule '%s' is about to repeat this run; wait for it, or cancel it", s.Name)
	}
	run := t.runOf(s, old.Run.TimeMs, fsmpb.RunAgain)
	if old.Run.Cron != "" {
		run.Cron, run.Timezone = old.Run.Cron, old.Run.Timezone
	}
	if slices.Equal(c.Spec, s.Driver.Spec) {
		c.Spec = s.Driver.Spec // equal already, but this makes the runs share their bytes
	}
	return t.rerun(s, c, run)
}

// maxResubmissions limits how far one entry follows a chain of resubmissions.
const maxResubmissions = 1000

// linkResubmission links d, which is not stored yet, with the drivers that it repeats. Afterward, d is the only driver
// of its chain without ResubmittedAs, so a selection of failed drivers finds each piece of work once. repeats is the
// driver that the request named, if any.
func (t *txn) linkResubmission(d *Driver, repeats string) {
	if old, found := t.records.driver(repeats); found {
		d.ResubmissionOf = old.ID
		if latest := t.latestResubmission(old); latest != old {
			t.markResubmitted(latest, d)
		}
		t.markResubmitted(old, d)
	}
	if !d.scheduled() || d.Run.Kind == fsmpb.RunRegular {
		return
	}
	s, found := t.records.schedules.Get(d.Run.Schedule)
	if !found {
		return
	}
	ended := t.records.runsWhere(s, func(old *Driver) bool { return old.State.Terminal() })
	for _, old := range append(ended, t.records.keptFailuresOf(s.Name)...) {
		if old.Run.TimeMs == d.Run.TimeMs && old.ResubmittedAs == "" { // a backfill repeats these without naming them
			t.markResubmitted(old, d)
			d.ResubmissionOf = cmp.Or(d.ResubmissionOf, old.ID)
		}
	}
}

// latestResubmission follows the resubmissions of d as far as they are kept. It returns d if there are none.
func (t *txn) latestResubmission(d *Driver) *Driver {
	for range maxResubmissions {
		next, found := t.records.driver(d.ResubmittedAs)
		if !found {
			break
		}
		d = next
	}
	return d
}

// markResubmitted records in the stored driver old that successor has taken over its work.
func (t *txn) markResubmitted(old, successor *Driver) {
	next := *old
	next.ResubmittedAs = successor.ID
	t.updateSilently(old, &next)
}

// trimOriginal makes room in a full history for d, a resubmission that is ending, by deleting the driver that d
// repeats. It reports whether it deleted that driver. Deleting the oldest drivers instead would take them away from a
// selection that has yet to resubmit them.
func (t *txn) trimOriginal(d *Driver) bool {
	if d.ResubmissionOf == "" || t.records.finished.len() < int(t.scalars.policy.RetainedDrivers) {
		return false
	}
	old, found := t.records.driver(d.ResubmissionOf)
	// An unfinished driver has no FinishSeq, so remove below would not find it either.
	if !found || !old.State.Terminal() {
		return false
	}
	if found = t.records.finished.remove(old); found {
		t.forgetDriver(old)
	}
	return found
}

// Replacements. Here, a job is the set of one user's drivers that have the same name and have not ended, other than
// runs of schedules. A replacement kills all drivers of its job, and is held until it is the oldest one left. It keeps
// no list of its predecessors, so it doesn't matter how many other replacements have come and gone in between.

// jobEntry identifies a driver in trees.jobs.
type jobEntry struct {
	user, name string
	seq        uint64
}

func (d *Driver) jobEntry() jobEntry { return jobEntry{d.User, d.Name, d.Seq} }

// inJob reports whether d belongs in trees.jobs.
func (d *Driver) inJob() bool { return d.Run.Schedule == "" && !d.State.Terminal() }

// jobEntryBefore orders entries so that the drivers of a job are adjacent, oldest first.
func jobEntryBefore(a, b jobEntry) bool {
	switch {
	case a.user != b.user:
		return a.user < b.user
	case a.name != b.name:
		return a.name < b.name
	}
	return a.seq < b.seq
}

// job returns up to limit drivers of a job, oldest first.
func (t *trees) job(user, name string, limit int) (drivers []*Driver) {
	t.jobs.Ascend(jobEntry{user: user, name: name}, func(e jobEntry) bool {
		if e.user != user || e.name != name {
			return false
		}
		d, _ := t.bySeq.Get(e.seq)
		drivers = append(drivers, d)
		return len(drivers) < limit
	})
	return drivers
}

// Job returns up to limit of a user's unfinished drivers with a name, oldest first. The runs of schedules are not among them.
func (v *View) Job(user, name string, limit int) []*Driver {
	return slices.DeleteFunc(v.records.job(user, name, limit), func(d *Driver) bool { return !v.reader.sees(d.queueAndOwner()) })
}

// maxReplaced limits how many drivers one entry kills.
const maxReplaced = 1000

// Predecessors returns the drivers that must end before d can be launched, oldest first. There are none unless d
// is Replacing. SeenBy hides none of them.
func (v *View) Predecessors(d *Driver) []*Driver {
	if !d.Replacing {
		return nil
	}
	return slices.DeleteFunc(v.records.job(d.User, d.Name, maxReplaced), func(o *Driver) bool { return o.Seq >= d.Seq })
}

// replace queues a driver and kills the other drivers of its job. All checks come first, so a refused replacement kills
// nothing.
func (t *txn) replace(c *fsmpb.SubmitDriver) *fsmpb.Result {
	if c.Name == "" {
		return refuse(CodeMalformed, "a replacement needs a name")
	}
	old := t.records.job(c.User, c.Name, maxReplaced+1)
	d, refusal := t.acceptSubmission(c, Run{})
	if refusal = cmp.Or(refusal, t.checkReplacement(old, groupOf(c).pivot())); refusal != nil {
		return refusal
	}
	d.Exclusive, d.Replacing = true, len(old) > 0
	r := t.queueDriver(d, "")
	// Kill the newest first. releaseReplacement releases only the oldest driver of a job, so in this order no kill
	// modifies a driver that is still to come, and the pointers in old stay current.
	for _, o := range slices.Backward(old) {
		next := *o
		next.Exclusive = true
		t.updateSilently(o, &next)
		reason := "replaced by " + d.ID
		// The id would tell the readers of o what d is called.
		if owner := ownerOf(d); owner.Queue != ownerOf(o).Queue && t.records.isPrivate(owner) {
			reason = "replaced by a driver in a private queue"
		}
		applyKillDriver(t, &fsmpb.KillDriver{DriverId: o.ID, Reason: reason, User: c.User})
	}
	return r
}

// checkReplacement returns a refusal if the old drivers must not be killed for a driver with the accounts and the size
// of d, or else nil. In particular, a launched driver is not given up for one that its quotas would hold back even if
// nothing else ran.
func (t *txn) checkReplacement(old []*Driver, d *Driver) *fsmpb.Result {
	if len(old) > maxReplaced {
		return refuse(CodeConflict, "more than %d drivers have this name, which is too many to replace; kill them first", maxReplaced)
	}
	i := slices.IndexFunc(old, func(o *Driver) bool { return o.State.Active() && o.State != DriverKilling })
	if i < 0 {
		return nil
	}
	for _, a := range d.Accounts() {
		if limit := (Usage{}).Exceeds(t.records.quotaOf(a), d.requiredRoom()); limit != "" {
			return refuse(CodeConflict, "%s was not replaced, because %s would keep the new driver from starting; "+
				"ask an operator to lift it, or change the submission", old[i].ID, limit.describe(a))
		}
	}
	return nil
}

// releaseReplacement lets a replacement be launched if the driver that has just ended was its last predecessor.
func (t *txn) releaseReplacement(ended *Driver) {
	if !ended.Exclusive {
		return
	}
	if oldest := t.records.job(ended.User, ended.Name, 1); len(oldest) > 0 && oldest[0].Replacing {
		next := *oldest[0]
		next.Replacing = false
		next.WaitingMs, next.ChangedMs = t.clockMs, t.timeMs
		t.updateDriver(oldest[0], &next, Change{Event: EventRelease})
	}
}

// resubmitExclusive repeats an Exclusive driver, unless its job has another one. It replaces nothing, because
// resubmitting yesterday's failures must not roll back today's deployment.
func (t *txn) resubmitExclusive(c *fsmpb.SubmitDriver, old *Driver) *fsmpb.Result {
	for _, e := range []jobEntry{old.jobEntry(), {user: c.User, name: c.Name}} { // they differ if an operator resubmits it
		if others := t.records.job(e.user, e.name, 1); len(others) > 0 {
			return refuse(CodeConflict, "only one driver of this name may run, and %s has not ended; "+
				"stop it with 'kill --wait' first, or use 'submit --replace'", others[0].ID)
		}
	}
	d, refusal := t.acceptSubmission(c, Run{})
	if refusal != nil {
		return refusal
	}
	d.Exclusive = true
	return t.queueDriver(d, old.ID)
}

// Named runs. A named run is a piece of work that a client has named, so that the client can ask for it any number of
// times. Only its latest driver may be live. A request also names a generation, and a success satisfies only the
// generations that its driver counts for. The cluster knows a run for as long as it has the record or the outcome of
// one of the run's drivers.

const (
	// namedRunKeyLength is the length of NamedRun.Key, a hash of the user and the name, in bytes.
	namedRunKeyLength = 16
	// maxGenerations is how many generations a driver counts for. It is more than one, so that a delayed request of
	// an earlier generation does not make a retry repeat the success.
	maxGenerations = 8
	// namedRunOverhead is the memory of an entry in trees.namedRuns, in bytes.
	namedRunOverhead = 100
)

// namedRunEntry returns a key for trees.namedRuns: the run's key followed by a driver's Seq. Seq is big-endian, so that
// the drivers of a run are adjacent and in order of acceptance.
func namedRunEntry(run *fsmpb.NamedRun, seq uint64) string {
	return string(binary.BigEndian.AppendUint64(slices.Clip(run.GetKey()), seq))
}

func (t *trees) indexNamedRun(d *Driver)   { t.namedRuns.Set(namedRunEntry(d.NamedRun, d.Seq), d.ID) }
func (t *trees) unindexNamedRun(d *Driver) { t.namedRuns.Delete(namedRunEntry(d.NamedRun, d.Seq)) }

// latestOfRun returns the record or the outcome of a run's latest driver, or nil.
func (t *trees) latestOfRun(run *fsmpb.NamedRun) (latest *Driver) {
	t.namedRuns.Descend(namedRunEntry(run, math.MaxUint64), func(entry, id string) bool {
		if !strings.HasPrefix(entry, string(run.Key)) {
			return false
		}
		if latest, _ = t.driver(id); latest == nil {
			latest, _ = t.outcome(id)
		}
		return false
	})
	return latest
}

// IsRetry reports whether the submission c with this request id would be answered with an earlier driver: that of the same request,
// or a live or successful one of its named run.
func (s *State) IsRetry(id RequestID, c *fsmpb.SubmitDriver) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.findRequest(id) != nil {
		return true
	}
	if len(c.NamedRun.GetGenerations()) == 0 {
		return false
	}
	d := s.records.latestOfRun(c.NamedRun)
	switch {
	case d == nil:
		return false
	case slices.Contains(d.NamedRun.GetGenerations(), c.NamedRun.Generations[0]):
		return d.State == DriverFinished || !d.State.Terminal()
	}
	return !d.State.Terminal() && !c.Supersede
}

// joinRun returns the result of a submission that its named run's latest driver makes unnecessary, or must wait for. It
// returns nil if the run needs a new driver, which may have any job.
//
// With CodeAttached, CodeSucceeded and CodeOtherJob, the message lists the parts in which the jobs differ, separated by
// commas. Messages are cached, so a repeated request gets the same list.
func (t *txn) joinRun(c *fsmpb.SubmitDriver) *fsmpb.Result {
	run := c.NamedRun
	if len(run.Key) != namedRunKeyLength || len(run.Generations) != 1 {
		return refuse(CodeMalformed, "a named run needs a key of %d bytes and one generation", namedRunKeyLength)
	}
	if proto.Size(run) > maxText {
		return refuse(CodeMalformed, "the name, generation and fingerprint of a run are too long")
	}
	d := t.records.latestOfRun(run)
	if d == nil {
		return nil
	}
	sameGeneration := slices.Contains(d.NamedRun.GetGenerations(), run.Generations[0])
	succeeded := d.State == DriverFinished && sameGeneration
	// The users differ if an operator has resubmitted the driver, and then this user may not kill it.
	supersedes := !sameGeneration && c.Supersede && d.User == c.User
	parts := namedrun.Differences(d.NamedRun.GetJob(), run.Job)
	differences := strings.Join(parts, ",")
	switch {
	case d.State.Terminal() && !succeeded:
		return nil
	case d.State == DriverKilling: // it may yet succeed, so the client must ask again
		return &fsmpb.Result{Code: uint32(CodeKillingRunning), DriverId: d.ID}
	case differences != "" && c.RequireSameJob,
		namedrun.OtherProgram(parts) && !supersedes && t.set >= commandset.OtherProgramSince:
		return &fsmpb.Result{Code: uint32(CodeOtherJob), DriverId: d.ID, Message: differences}
	case succeeded:
		return &fsmpb.Result{Code: uint32(CodeSucceeded), DriverId: d.ID, Message: differences}
	case supersedes:
		applyKillDriver(t, &fsmpb.KillDriver{DriverId: d.ID, Reason: "superseded by another generation of its run", User: c.User})
		return &fsmpb.Result{Code: uint32(CodeKillingRunning), DriverId: d.ID}
	// Make the live driver count for this generation too. Otherwise, a retry would repeat the success that this client
	// is about to see.
	case !sameGeneration:
		generations := slices.Concat(d.NamedRun.GetGenerations(), run.Generations)
		next := *d
		next.NamedRun = proto.CloneOf(d.NamedRun)
		next.NamedRun.Generations = generations[max(len(generations)-maxGenerations, 0):]
		t.updateSilently(d, &next)
	}
	return &fsmpb.Result{Code: uint32(CodeAttached), DriverId: d.ID, Message: differences}
}

// continueRun returns the named run for a resubmission of old, so that the client finds the new driver when it asks for
// the run again. It returns a refusal if that run has a live driver.
func (t *txn) continueRun(old *Driver) (*fsmpb.NamedRun, *fsmpb.Result) {
	latest := t.records.latestOfRun(old.NamedRun)
	if !latest.State.Terminal() {
		return nil, refuse(CodeConflict, "a named run has one driver at a time, and %s has not ended; "+
			"wait for it with 'status --wait', or stop it with 'kill --wait'", latest.ID)
	}
	run := proto.CloneOf(latest.NamedRun)
	run.Job, run.Generation = old.NamedRun.Job, old.NamedRun.Generation // the latest driver may have had others
	return run, nil
}

// markRetried marks the previous driver of d's named run as resubmitted, so that a selection of failed drivers does not
// repeat it. It leaves d.ResubmissionOf empty, so that d does not push that driver out of the history (see
// trimOriginal): nobody may have looked at its failure yet.
func (t *txn) markRetried(d *Driver) {
	if previous := t.records.latestOfRun(d.NamedRun); previous != nil {
		if record, kept := t.records.driver(previous.ID); kept {
			t.markResubmitted(record, d)
		}
	}
}
