package fsm

import (
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
)

// resubmit handles a submission that repeats an earlier driver. If that was a run, so is the new one.
func (t *txn) resubmit(c *fsmpb.SubmitDriver) *fsmpb.Result {
	old, found := t.records.driver(c.Repeats)
	switch {
	case c.Once && !found:
		return refuse(CodeNotFound, "driver %s is no longer kept, so it is unknown whether it has been resubmitted", clip(c.Repeats))
	case c.Once && old.ResubmittedAs != "":
		return &fsmpb.Result{Code: uint32(CodeUnchanged), DriverId: old.ResubmittedAs}
	case found && old.NamedRun != nil:
		if r := t.continueRun(c, old); r != nil {
			return r
		}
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
	if c.Once && s.Backfill != nil && slices.Contains(s.Backfill.WaitingMs, old.Run.TimeMs) {
		return refuse(CodeConflict, "a backfill of schedule '%s' is about to repeat this run; wait for it, or cancel it", s.Name)
	}
	run := t.runOf(s, old.Run.TimeMs, RunAgain)
	if old.Run.Cron != "" {
		run.Cron, run.Timezone = old.Run.Cron, old.Run.Timezone
	}
	if slices.Equal(c.Spec, s.Driver.Spec) {
		c.Spec = s.Driver.Spec
	}
	return t.rerun(s, c, run)
}

// maxResubmissions limits how many successive resubmissions one entry follows.
const maxResubmissions = 1000

// linkResubmission makes the new driver d the only one of its job that has not been resubmitted, so that a selection of
// failed drivers finds each job once. repeats is the driver that the request named, if any.
func (t *txn) linkResubmission(d *Driver, repeats string) {
	if old, found := t.records.driver(repeats); found {
		d.ResubmissionOf = old.ID
		if latest := t.latestResubmission(old); latest != old {
			t.markResubmitted(latest, d)
		}
		t.markResubmitted(old, d)
	}
	if !d.scheduled() || d.Run.Kind == RunRegular {
		return
	}
	s, found := t.records.schedules.Get(d.Run.Schedule)
	if !found {
		return
	}
	for _, id := range s.Runs { // a backfill repeats the earlier runs for its time without naming them
		if old, found := t.records.driver(id); found && old.Run.TimeMs == d.Run.TimeMs && old.State.Terminal() && old.ResubmittedAs == "" {
			t.markResubmitted(old, d)
			if d.ResubmissionOf == "" {
				d.ResubmissionOf = old.ID
			}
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

func (t *txn) markResubmitted(old, as *Driver) {
	next := *old
	next.ResubmittedAs = as.ID
	t.updateSilently(old, &next)
}

// trimOriginal makes room in a full history for a resubmission that has ended, by deleting the driver that it
// repeats. It reports whether it did. Deleting the oldest drivers instead would take them away from a selection
// that has yet to resubmit them.
func (t *txn) trimOriginal(d *Driver) bool {
	if d.ResubmissionOf == "" || t.records.finished.Len() < int(t.scalars.policy.RetainedDrivers) {
		return false
	}
	old, found := t.records.driver(d.ResubmissionOf)
	// An unfinished driver has no FinishSeq, so Delete below would not find it either.
	if !found || !old.State.Terminal() {
		return false
	}
	if _, found = t.records.finished.Delete(old.FinishSeq); found {
		t.forget(old)
	}
	return found
}
