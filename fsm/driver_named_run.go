package fsm

import (
	"encoding/binary"
	"math"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
)

// A named run is a piece of work that a client has named, so that it can ask for it any number of times. Only its
// latest driver may be live. The cluster knows a run for as long as it has the record or the outcome of one of its drivers.

const (
	namedRunKeyLength = 16
	// maxGenerations is how many generations a driver counts for. It is more than one, so that a delayed request of
	// an earlier generation does not make a retry repeat the success.
	maxGenerations = 8
	// namedRunOverhead is the memory of an entry in trees.namedRuns, in bytes.
	namedRunOverhead = 100
)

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

// joinRun answers a submission with its run's latest driver. It returns nil if the run needs a new one.
func (t *txn) joinRun(c *fsmpb.SubmitDriver) *fsmpb.Result {
	run := c.NamedRun
	if len(run.Key) != namedRunKeyLength || len(run.Generations) != 1 {
		return refuse(CodeMalformed, "a named run needs a key of %d bytes and one generation", namedRunKeyLength)
	}
	d := t.records.latestOfRun(run)
	if d == nil {
		return nil
	}
	counts := slices.Contains(d.NamedRun.GetGenerations(), run.Generations[0])
	switch {
	case d.State == DriverFinished && counts:
		return &fsmpb.Result{Code: uint32(CodeSucceeded), DriverId: d.ID}
	case d.State.Terminal():
		return nil
	case d.State == DriverKilling: // it may yet succeed, so the client must ask again
		return &fsmpb.Result{Code: uint32(CodeKillingRunning), DriverId: d.ID}
	case !counts && c.Supersede && d.User == c.User: // and not an operator's resubmission, which this user may not kill
		applyKillDriver(t, &fsmpb.KillDriver{DriverId: d.ID, Reason: "superseded by another generation of its run", User: c.User})
		return &fsmpb.Result{Code: uint32(CodeKillingRunning), DriverId: d.ID}
	case !counts: // or a retry would repeat the success that this client is about to see
		generations := slices.Concat(d.NamedRun.GetGenerations(), run.Generations)
		next := *d
		next.NamedRun = &fsmpb.NamedRun{Key: run.Key, Generations: generations[max(len(generations)-maxGenerations, 0):]}
		t.updateSilently(d, &next)
	}
	return &fsmpb.Result{Code: uint32(CodeAttached), DriverId: d.ID}
}

// continueRun puts a resubmission into the run of the driver that it repeats, so that a retry of the task finds it.
// It returns a refusal if that run has a live driver.
func (t *txn) continueRun(c *fsmpb.SubmitDriver, old *Driver) *fsmpb.Result {
	latest := t.records.latestOfRun(old.NamedRun)
	if !latest.State.Terminal() {
		return refuse(CodeConflict, "a named run has one driver at a time, and %s has not ended; "+
			"wait for it with 'status --wait', or stop it with 'kill --wait'", latest.ID)
	}
	c.NamedRun = latest.NamedRun
	return nil
}

// markRetried keeps a selection of failed drivers from resubmitting the one before d in its run. Unlike a resubmission, d does not
// push that driver out of the history, because nobody may have looked at its failure yet.
func (t *txn) markRetried(d *Driver) {
	if previous := t.records.latestOfRun(d.NamedRun); previous != nil {
		if record, kept := t.records.driver(previous.ID); kept {
			t.markResubmitted(record, d)
		}
	}
}
