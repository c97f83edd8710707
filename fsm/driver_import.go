package fsm

import (
	"cmp"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// An import takes over the drivers and the framework id of another dispatcher, such as Spark's, before this cluster
// first subscribes to Mesos. The state also keeps an import record of what the other dispatcher had stored; see
// View.ImportRecord.

// EventImport is the change that imports a driver from another dispatcher. It is
// not a lifecycle event: it only ever creates drivers.
const EventImport = "import"

// maxImportedAttempt is the highest attempt number that an imported driver can
// start with. At one attempt a minute, it takes two years to reach.
const maxImportedAttempt = 1 << 20

// applyImportDriver imports a single driver.
func applyImportDriver(t *txn, c *fsmpb.ImportDriver) *fsmpb.Result {
	code, message := t.importDriver(c)
	r := &fsmpb.Result{Code: uint32(code), Message: message}
	if !code.Refused() {
		r.DriverId = c.Driver.DriverId
	}
	return r
}

// applyImportDrivers imports each driver separately, so that a refused one
// doesn't block those after it.
func applyImportDrivers(t *txn, c *fsmpb.ImportDrivers) *fsmpb.Result {
	if c.LeftOut != nil && t.set >= commandset.ImportRecordSince {
		if r := t.recordLeftOut(c.LeftOut); Code(r.Code).Refused() {
			return r
		}
	}
	r := ok()
	for _, d := range c.Drivers {
		code, message := t.importDriver(d)
		r.Imports = append(r.Imports, &fsmpb.ImportResult{Code: uint32(code), Message: message})
	}
	return r
}

// importDriver imports a driver, and returns the code and the message of the result. Importing the same driver again
// changes nothing, so an interrupted import can be repeated. The first import also commits the other dispatcher's
// framework id.
//
// Imports are possible only until the framework first subscribes. After that, a driver that is unknown here may have
// finished and been forgotten, and importing it would run it again.
func (t *txn) importDriver(c *fsmpb.ImportDriver) (Code, string) {
	if reason := validateImport(c); reason != "" {
		return CodeMalformed, reason
	}
	if t.set >= commandset.ImportRecordSince && len(c.Digest) > maxImportDigest {
		return CodeMalformed, "digest is too long"
	}
	fw := t.scalars.framework
	if fw.ID != "" && fw.ID != c.FrameworkId {
		return CodeFrameworkID, fmt.Sprintf("framework %s is committed; %s is another one", fw.ID, c.FrameworkId)
	}
	if _, known := t.records.driver(c.Driver.DriverId); known {
		t.recordImport(importEntry(c)) // the import may have begun before an upgrade
		return CodeUnchanged, ""
	}
	if fw.State != FrameworkNew {
		return CodeConflict, fmt.Sprintf("driver %s is not known here and is not taken over: the framework is %s, "+
			"and since its first subscription the driver may have ended and been forgotten", c.Driver.DriverId, fw.State)
	}
	if e, found := t.records.imports.Get(c.Driver.DriverId); found && !e.LeftOut && fw.ID != "" {
		return CodeUnchanged, "" // it was killed and forgotten during the import
	}
	if fw.ID == "" {
		anyFinished := t.scalars.nextFinish > 1 // even if it has been deleted
		if t.records.bySeq.Len() > 0 || anyFinished {
			return CodeConflict, "drivers are taken over by a new cluster only, and this one has had drivers of its own"
		}
		t.scalars.framework.ID, t.scalars.framework.SinceMs = c.FrameworkId, t.timeMs
		t.emit(Change{Kind: ChangeFramework, ID: c.FrameworkId, Event: EventImport, From: string(fw.State), To: string(fw.State)})
	}
	d := t.importedDriver(c)
	t.scalars.nextSeq++
	t.addDriver(d, EventImport, c.TaskId)
	t.recordImport(importEntry(c))
	return CodeOK, ""
}

// validateImport returns the reason why a driver can't be imported, or "" if it can.
func validateImport(c *fsmpb.ImportDriver) string {
	switch {
	case c.FrameworkId == "" || len(c.FrameworkId) > maxText:
		return "import without a framework id, or with one that is too long"
	case c.Driver.GetDriverId() == "":
		return "import without a driver id"
	case validateSubmission(c.Driver) != "":
		return validateSubmission(c.Driver)
	}
	switch DriverState(c.State) {
	case DriverQueued:
		return ""
	case DriverRunning, DriverRetrying:
	default:
		return "a driver in state " + clip(c.State) + " cannot be taken over"
	}
	switch {
	case c.Attempt > maxImportedAttempt:
		return "number of the attempt is too large"
	case c.TaskId != TaskID(c.Driver.DriverId, c.Attempt):
		return "task id does not name the attempt"
	case len(c.AgentId)+len(c.AgentHost)+len(c.AppId) > maxText:
		return "names in the import are too long"
	case c.Retries < 0 || c.WaitS < 0:
		return "retries or wait is negative"
	case !validTime(c.LaunchedMs) || !validTime(c.NotBeforeMs):
		return "time of the attempt out of range"
	case c.Last != nil && !TaskState(c.Last.State).Known():
		return "last status has an unknown state"
	case c.Last != nil && len(c.Last.AgentId)+len(c.Last.ExecutorId)+len(c.Last.Uuid) > maxText:
		return "last status is too long"
	}
	return ""
}

// importedDriver builds the record of an imported driver from a command that validateImport has accepted. It stores nothing.
func (t *txn) importedDriver(c *fsmpb.ImportDriver) *Driver {
	d := t.newDriver(c.Driver, DriverState(c.State))
	d.ID, d.Seq = c.Driver.DriverId, t.scalars.nextSeq
	if t.set >= commandset.ImportedLimitsSince {
		d.TimeLimits = c.Driver.TimeLimits
	}
	// Limits are measured in log time, which the other dispatcher didn't have, so they count from now.
	if d.State == DriverQueued {
		if d.TimeLimits.GetQueueMs() > 0 {
			d.WaitingMs = t.clockMs
		}
		return d
	}
	d.Retries, d.WaitSeconds = c.Retries, c.WaitS
	d.NextAttempt = c.Attempt + 1
	last := t.importedAttempt(c, d)
	if d.State == DriverRunning && d.TimeLimits.GetRunMs() > 0 {
		last.StartedClockMs = t.clockMs
	}
	d.Attempts = []*Attempt{last}
	if c.Attempt > 0 {
		// Nothing is known about the earlier attempts except that they existed.
		first := &Attempt{TaskID: TaskID(d.ID, 0), LaunchedMs: d.SubmittedMs, EndedMs: d.SubmittedMs}
		d.Attempts = []*Attempt{first, last}
		d.AttemptsForgotten = c.Attempt - 1
	}
	if d.State == DriverRetrying {
		d.NotBeforeMs = c.NotBeforeMs
	}
	return d
}

// importedAttempt returns the latest attempt of an imported driver. The attempt of a running driver counts as started,
// so that eventOf never treats it as a launch that Mesos has dropped. Even if Mesos no longer knows the task, it may
// have run, and only a supervised driver may run again.
func (t *txn) importedAttempt(c *fsmpb.ImportDriver, d *Driver) *Attempt {
	a := &Attempt{
		Number: c.Attempt, TaskID: c.TaskId, AgentID: c.AgentId, AgentHost: c.AgentHost,
		FrameworkID: c.AppId, LaunchedMs: c.LaunchedMs, Last: c.Last,
	}
	a.LaunchedMs = cmp.Or(a.LaunchedMs, d.SubmittedMs)
	if a.Last != nil {
		a.Last.TaskId, a.Last.Message = a.TaskID, clip(a.Last.Message)
	}
	if d.State == DriverRetrying {
		a.EndedMs = t.timeMs
	} else {
		a.StartedMs = a.LaunchedMs
	}
	return a
}

// These limits keep the record of an import well within the header of a snapshot.
const (
	maxImportEntries = 100_000
	maxImportDigest  = 32 // bytes
)

// recordImport adds an entry to the import record, if an import is still possible and the record is not full. The entry of an
// imported driver never changes. That of a driver that was left out is replaced, because the driver may still be imported.
func (t *txn) recordImport(e *fsmpb.ImportEntry) {
	if t.set < commandset.ImportRecordSince || t.scalars.framework.State != FrameworkNew {
		return
	}
	if old, found := t.records.imports.Get(e.Id); old.GetLeftOut() || (!found && t.records.imports.Len() < maxImportEntries) {
		t.records.imports.Set(e.Id, e)
	}
}

// recordLeftOut adds to the import record the drivers that the other dispatcher has stored, but that are not imported.
// It returns a refusal if the list is malformed or belongs to another framework.
func (t *txn) recordLeftOut(c *fsmpb.ImportLeftOut) *fsmpb.Result {
	for _, e := range c.Entries {
		if e.Id == "" || len(e.Id) > maxDriverID || len(e.Digest) > maxImportDigest {
			return refuse(CodeMalformed, "a driver that is left out needs an id of 1 to %d bytes, and a digest of at most %d",
				maxDriverID, maxImportDigest)
		}
	}
	switch fw := t.scalars.framework; {
	case fw.ID != "" && fw.ID != c.FrameworkId:
		return refuse(CodeFrameworkID, "framework %s is committed; %s is another one", fw.ID, clip(c.FrameworkId))
	case fw.State != FrameworkNew:
		return &fsmpb.Result{Code: uint32(CodeUnchanged)}
	}
	for _, e := range c.Entries {
		if _, known := t.records.driver(e.Id); !known {
			t.recordImport(&fsmpb.ImportEntry{Id: e.Id, Digest: e.Digest, LeftOut: true})
		}
	}
	t.scalars.importWhole = c.Last
	return ok()
}

// importEntry returns the entry of the import record for an imported driver.
func importEntry(c *fsmpb.ImportDriver) *fsmpb.ImportEntry {
	return &fsmpb.ImportEntry{Id: c.Driver.DriverId, State: c.State, Attempt: c.Attempt, Digest: c.Digest}
}

// ImportRecord returns what another dispatcher had stored when its drivers were imported, ordered by id. The entries
// outlast the drivers, and must not be modified. whole reports whether every stored driver is sure to have one.
func (v *View) ImportRecord() (entries []*fsmpb.ImportEntry, whole bool) {
	for _, e := range v.records.imports.Scan {
		entries = append(entries, e)
	}
	return entries, v.scalars.importWhole && len(entries) < maxImportEntries
}

// RetainsAllDrivers reports whether no driver has ever been forgotten.
func (v *View) RetainsAllDrivers() bool { return uint64(v.records.bySeq.Len()) == v.scalars.nextSeq-1 }
