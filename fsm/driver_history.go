package fsm

import (
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
)

// makeRoomInHistory deletes older records if the history has no room for a driver that is ending. Schedules trim their own runs.
func (t *txn) makeRoomInHistory(d *Driver) {
	switch {
	case d.hasRetention():
		if t.records.kept.Len() >= maxKept {
			_, oldest, _ := t.records.kept.PopMin()
			t.forget(oldest)
		}
	case !d.scheduled() && !t.trimOriginal(d):
		t.trim()
	}
}

// forgetAtOnce is the maximum number of records that one entry deletes: Apply
// must not block for as long as deleting 100,000 would take.
const forgetAtOnce = 1000

// trim makes room for one more finished driver. Like upstream, it deletes a tenth
// of the limit at once, oldest first: with a limit of 20, 25 finished drivers
// leave 19. For large limits, it is less than a tenth.
func (t *txn) trim() {
	if limit := int(t.scalars.policy.RetainedDrivers); t.records.finished.Len() >= limit {
		t.forgetFinished(min(max(limit/10, 1), forgetAtOnce))
	}
}

// forgetExcess deletes finished drivers beyond a lowered limit, a few with every entry.
func (t *txn) forgetExcess() {
	if excess := t.records.finished.Len() - max(int(t.scalars.policy.RetainedDrivers), 1); excess > 0 {
		t.forgetFinished(min(excess, forgetAtOnce))
	}
}

// forgetFinished deletes the n drivers that finished first, or all if there are fewer.
func (t *txn) forgetFinished(n int) {
	for ; n > 0 && t.records.finished.Len() > 0; n-- {
		_, old, _ := t.records.finished.PopMin()
		t.forget(old)
	}
}

// forget deletes a driver that has already been removed from the index for its state.
func (t *txn) forget(d *Driver) {
	if d.Deadline() != 0 {
		t.records.deadlines.Delete(d)
	}
	if _, found := t.records.bySeq.Delete(d.Seq); found {
		t.releaseFiles(d.User, d.Files)
	}
	t.records.foreign.Delete(d.ID)
	t.keepOrigin(d.Origin, NumberSubmitDriver, d.ID)
	if t.set >= commandset.DriverOutcomesSince || d.NamedRun != nil {
		t.keepOutcome(d)
	}
}
