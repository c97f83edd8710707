package fsm

// addDriver stores a new driver and emits its event.
func (t *txn) addDriver(d *Driver, event, taskID string) {
	t.indexDriver(d)
	t.emit(Change{Kind: ChangeDriver, ID: d.ID, Event: event, To: string(d.State), TaskID: taskID, Reason: d.Reason, Driver: d})
}

// updateDriver replaces old with next, a modified copy, and emits c. The caller sets only Event, TaskID and
// Reason. To change the driver's state, use fireDriver.
func (t *txn) updateDriver(old, next *Driver, c Change) {
	t.updateSilently(old, next)
	c.Kind, c.ID, c.From, c.To, c.Driver = ChangeDriver, next.ID, string(old.State), string(next.State), next
	t.emit(c)
}

// updateSilently is updateDriver without an event, so the leader does not wake up for the change. Tests fail
// unless silentFields in feed_events_test.go lists the fields that differ.
func (t *txn) updateSilently(old, next *Driver) {
	t.unindexDriver(old, next.State)
	t.indexDriver(next)
}

// indexDriver puts d into every index in which it belongs.
func (t *txn) indexDriver(d *Driver) {
	if _, replaced := t.records.bySeq.Set(d.Seq, d); !replaced {
		t.retainFiles(d.User, d.Files)
		if d.NamedRun != nil {
			t.records.indexNamedRun(d)
		}
	}
	t.indexOrigin(d.Origin, d.Seq)
	if numberIn(d.ID) != d.Seq {
		t.records.foreign.Set(d.ID, d)
	}
	if d.inJob() {
		t.records.jobs.Set(d.jobEntry())
	}
	switch {
	case d.State == DriverQueued:
		t.records.enqueue(d)
	case d.State == DriverRetrying:
		t.records.retrying.Set(d)
	case d.State.Active():
		if _, replaced := t.records.active.Set(d.ID, d); !replaced {
			t.records.charge(d.Accounts(), d.Usage(), 1)
		}
	case d.scheduled():
		t.records.endedRuns.Set(d.FinishSeq, d)
	case d.hasRetention():
		t.records.kept.Set(d.FinishSeq, d)
	default:
		t.records.finished.Set(d.FinishSeq, d)
	}
	if d.Deadline() != 0 {
		t.records.deadlines.Set(d)
	}
}

// unindexDriver removes d from the index for its state, unless its next version will overwrite it there.
func (t *txn) unindexDriver(d *Driver, next DriverState) {
	if d.Deadline() != 0 {
		t.records.deadlines.Delete(d)
	}
	if d.inJob() && next.Terminal() {
		t.records.jobs.Delete(d.jobEntry())
	}
	switch {
	case d.State == DriverQueued:
		t.records.dequeue(d)
	case d.State == DriverRetrying:
		t.records.retrying.Delete(d)
	case d.State.Active() && !next.Active():
		t.records.active.Delete(d.ID)
		t.records.charge(d.Accounts(), d.Usage(), -1)
	}
}
