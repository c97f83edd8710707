package fsm

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
)

// A running cluster knows things that its older archive doesn't, and that must not be undone: who has lost access, and
// which work is over. This file carries them over into the restored state.

// keepFrom changes s, the state from an archive, by what the cluster has learned since. present is the state that s replaces.
// The caller must have exclusive access to s.
//
// From commandset.RestoreKeepsSince on, every node runs this at the restore itself, so that nothing that was committed
// during the preparation is missed. A change to the result therefore needs a gate.
func (s *State) keepFrom(present *View) {
	archivedMs := s.scalars.timeMs
	if max(s.scalars.set, present.scalars.set) >= commandset.HistorySince {
		archived, now := s.scalars.forgotten, present.Forgotten()
		s.scalars.forgotten = Forgotten{
			max(archived.DriverMs, now.DriverMs), max(archived.AppMs, now.AppMs), max(archived.LabelsMs, now.LabelsMs),
		}
	}
	s.scalars.set = max(s.scalars.set, present.scalars.set)
	s.records.followCommandSet(s.scalars.set)
	t := &txn{State: s, timeMs: present.scalars.timeMs, clockMs: s.scalars.clockMs, set: s.scalars.set}
	t.keepEnds(present)
	t.keepAppEnds(present)
	t.keepLaunchedRuns(present)
	t.keepMemos(present)
	t.retireKeys(present)
	t.keepScheduleOutcomes(present)
	t.keepTokens(present, archivedMs)
	t.keepQueueAccess(present)
	t.keepUsage(present)
	t.keepWebhooks(present)
	t.keepAgentExclusions(present)
	t.forgetMemos()
}

// keepAgentExclusions keeps the present exclusions and pauses, because a restore repairs no agent. The archive of a former cluster
// takes log time back, so they end that much earlier in it.
func (t *txn) keepAgentExclusions(present *View) {
	backMs := present.scalars.clockMs - t.scalars.clockMs
	t.scalars.agentExclusions = slices.Clone(present.scalars.agentExclusions)
	for i, x := range t.scalars.agentExclusions {
		if backMs > 0 && x.UntilMs != 0 {
			t.scalars.agentExclusions[i] = proto.CloneOf(x)
			t.scalars.agentExclusions[i].UntilMs = max(x.UntilMs-backMs, 1)
		}
	}
}

// keepAppEnds stops the archive's applications in client mode that have been stopped since. Otherwise, each would seem to have lost
// its driver or its framework, and be reported as failed.
func (t *txn) keepAppEnds(present *View) {
	for _, a := range valuesWhere(t.records.apps, func(a *App) bool { return a.InClientMode() && !a.Stopped }) {
		known, found := present.records.apps.Get(a.ID)
		isOver := found && known.Over()
		if m, kept := present.records.memos[appOutcomes].byKey.Get(appOutcomeKey(a)); kept {
			p := new(fsmpb.App)
			m.decode(p)
			known, isOver = appFromPB(p), true
		}
		if known == nil || known.Seq != a.Seq || (!isOver && !known.Stopped) {
			continue
		}
		t.stopApp(a, known.StopReason)
		if isOver {
			t.abandonApp(a.ID, known.StopReason)
		}
		if stopped, found := t.records.apps.Get(a.ID); found && isOver {
			next := *stopped
			next.StoppedMs, next.Spent = known.StoppedMs, known.Spent
			t.records.apps.Set(a.ID, &next)
		}
	}
}

// keepTokens replaces the archive's tokens with the present ones. It leaves out those that are older than the archive and yet not
// in it: the cluster was restored from an earlier archive, which has missed their revocation.
func (t *txn) keepTokens(present *View, archivedMs int64) {
	archived := t.View()
	for k := range archived.Tokens {
		t.records.tokens.Delete(string(k.Hash))
	}
	for k := range present.Tokens {
		if _, found := archived.records.tokens.Get(string(k.Hash)); found || k.CreatedMs >= archivedMs {
			t.records.tokens.Set(string(k.Hash), k)
		}
	}
	for _, k := range slices.Concat(slices.Collect(archived.Tokens), slices.Collect(present.Tokens)) {
		t.flagSchedulesOf(k)
	}
}

// keepWebhooks replaces the archive's webhooks with the present ones, so that no removed URL is called again, and no
// delivery is repeated or lost. It must follow keepEnds, whose failures the present webhooks have been told of.
func (t *txn) keepWebhooks(present *View) {
	for h := range t.View().Webhooks {
		t.records.webhooks.Delete(h.Queue)
	}
	for h := range present.Webhooks {
		t.records.webhooks.Set(h.Queue, h)
	}
}

// keepQueueAccess gives each queue that is restricted at present its present users and its present Unix user, unless the archive's
// are more recent. A queue that is private in either state is private. Limits and pauses are the archive's.
func (t *txn) keepQueueAccess(present *View) {
	for q := range present.Quotas {
		if len(q.AllowedUsers) == 0 {
			continue
		}
		key := quotaKey(q.Queue, "")
		next := &Quota{Queue: q.Queue, ChangedBy: q.ChangedBy}
		if archived, found := t.records.quotas.Get(key); found {
			next = proto.CloneOf(archived)
		}
		next.Private = next.Private || q.Private
		if q.ChangedMs >= next.ChangedMs || len(next.AllowedUsers) == 0 {
			next.AllowedUsers, next.StandIn = q.AllowedUsers, q.StandIn
			next.TaskUser = cmp.Or(q.TaskUser, next.TaskUser)
			next.ChangedMs = max(next.ChangedMs, q.ChangedMs)
		}
		if sizeWithoutUsers(withoutTime(next)) > maxText {
			next.Note, next.ChangedBy = "", ""
		}
		// The Unix user may have been another queue's, and two queues must not share one.
		for _, other := range valuesWhere(t.records.quotas, func(o *Quota) bool { return o.TaskUser != "" && o.TaskUser == next.TaskUser }) {
			other = proto.CloneOf(other)
			other.TaskUser = ""
			t.records.quotas.Set(quotaKey(other.Queue, ""), other)
		}
		t.records.quotas.Set(key, next)
	}
}

// keepEnds ends the archive's drivers that have ended since, and goes on killing those that are being killed. Drivers that were
// both submitted and ended since leave an outcome, like any whose record is deleted.
func (t *txn) keepEnds(present *View) {
	var later []*Driver // the present records or outcomes
	for _, d := range t.View().records.bySeq.Scan {
		known, found := present.records.driver(d.ID)
		if !found {
			known, found = present.records.outcome(d.ID)
		}
		switch {
		case !found || known.NextAttempt < d.NextAttempt: // the archive is the more recent one
		case !d.State.Terminal() && (known.State.Terminal() || known.State == DriverKilling):
			later = append(later, known)
		case d.State.Terminal() && d.ResubmittedAs == "" && present.hasSucceeded(known.ResubmittedAs):
			next := *d
			next.ResubmittedAs = known.ResubmittedAs
			t.updateSilently(d, &next)
		}
	}
	slices.SortStableFunc(later, func(a, b *Driver) int { return cmp.Compare(a.FinishedMs, b.FinishedMs) })
	for _, known := range later {
		if d, found := t.records.driver(known.ID); found && !d.State.Terminal() {
			t.catchUp(d, known, present)
		}
	}
	for _, d := range present.records.bySeq.Scan {
		if _, archived := t.records.driver(d.ID); !archived && d.State.Terminal() {
			withCost := *d // the archive lacks its applications
			_, withCost.Spent = present.Cost(d, present.scalars.timeMs)
			t.keepOutcome(&withCost)
			if t.findRequest(d.Origin.RequestID) == nil {
				t.keepOrigin(d.Origin, fsmpb.NumberSubmitDriver, d.ID)
			}
		}
	}
}

// keepLaunchedRuns adds the drivers of named runs that were submitted since the archive was made, and are running. Without its
// record, such a driver would go on during the pause, and a retry of its run would start beside it or repeat its success.
func (t *txn) keepLaunchedRuns(present *View) {
	if t.scalars.framework.ID != present.scalars.framework.ID {
		return
	}
	for _, d := range present.records.bySeq.Scan {
		if d.NamedRun == nil || !d.State.Active() {
			continue
		}
		_, taken := t.records.bySeq.Get(d.Seq)
		if latest := t.records.latestOfRun(d.NamedRun); taken || (latest != nil && (latest.Seq >= d.Seq || !latest.State.Terminal())) {
			continue // the archive has the driver, or is the more recent one
		}
		for _, hash := range d.Files {
			if _, archived := t.records.files.Get(fileKey(hash, d.User)); !archived {
				f, _ := present.File(hash, d.User)
				f.References = 0
				t.records.setFile(f)
			}
		}
		t.scalars.nextSeq = max(t.scalars.nextSeq, d.Seq+1)
		t.indexDriver(d.asRestored()) // the archive lacks its applications, whose framework ids must not be used again
	}
}

// retireKeys refuses further use of the idempotency key of each driver that has been launched, and that the restore forgets.
// The job may still run, or succeed unnoticed, so a retry must not start it again.
func (t *txn) retireKeys(present *View) {
	for _, d := range present.records.bySeq.Scan {
		if d.Origin.Fingerprint != 0 && len(d.Attempts) > 0 && t.findRequest(d.Origin.RequestID) == nil && !d.State.Terminal() {
			q := d.Origin.request(fsmpb.NumberSubmitDriver, "")
			q.code = CodeConflict
			q.message = "this key has started " + d.ID + ", which a restore has forgotten, and which may have run; " +
				"to run the job again, use a new key"
			t.appendRequest(q)
		}
	}
}

// hasSucceeded reports whether the driver with this id is known to have finished successfully.
func (v *View) hasSucceeded(id string) bool {
	d, found := v.records.driver(id)
	if !found {
		d, found = v.records.outcome(id)
	}
	return found && d.State == DriverFinished
}

// catchUp gives the archived driver d the state of known, which is its present record or outcome. The transitions in between
// were checked when they happened, so it fires no event, and only runs the hook of the new state.
func (t *txn) catchUp(d, known *Driver, present *View) {
	next := *d
	stopWaiting(&next, driverEvent{})
	next.State, next.Reason = known.State, known.Reason
	next.TimedOut = known.TimedOut
	if len(d.Attempts) == 0 && known.State.Terminal() && t.keepsHistory() { // the archive lacks its applications
		_, next.Spent = present.Cost(known, present.scalars.timeMs)
	}
	next.Attempts, next.NextAttempt = known.Attempts, known.NextAttempt
	next.AttemptsForgotten = known.NextAttempt - uint32(len(known.Attempts))
	next.Unconfirmed, next.Run.Uncertain = known.Unconfirmed, known.Run.Uncertain
	if present.hasSucceeded(known.ResubmittedAs) {
		next.ResubmittedAs = known.ResubmittedAs
	}
	then := *t
	then.timeMs = known.ChangedMs
	if e := (driverEvent{t: &then, stored: d}); known.State.Terminal() {
		endDriver(&next, e)
	} else {
		storeDriver(&next, e)
	}
}

// keepMemos adds what is left of the jobs and tokens that were deleted since the archive was made, so that neither the name
// of a run nor an idempotency key starts work again that is done.
func (t *txn) keepMemos(present *View) {
	for _, table := range [...]memoTable{driverOutcomes, namedRunOutcomes, appOutcomes, tokenUsers} {
		for _, m := range present.records.memos[table].byAge.Scan {
			_, hasRecord := t.records.driver(m.key)
			if old, found := t.records.memos[table].byKey.Get(m.key); !hasRecord && (!found || old.clockMs < m.clockMs) {
				t.records.addMemo(table, new(*m))
			}
		}
	}
	for _, a := range valuesWhere(present.records.apps, (*App).Over) {
		t.keepAppOutcome(a)
	}
	for _, q := range present.records.keyed.Scan {
		if _, ended := t.records.outcome(q.subject); (ended || q.code == CodeConflict) && t.findRequest(q.id) == nil {
			t.appendRequest(new(*q))
		}
	}
}

// keepScheduleOutcomes adds to the record of each schedule how the runs since the archive have ended.
func (t *txn) keepScheduleOutcomes(present *View) {
	for _, s := range t.View().allSchedules() {
		now, found := present.records.schedules.Get(s.Name)
		if !found {
			continue
		}
		next, known := *s, schedule.DecodeRecord(now.Outcomes)
		next.SuccessMs = max(s.SuccessMs, now.SuccessMs)
		unfinished := now.PendingMs() // a time that is being repeated still has the outcome of its earlier run
		for _, d := range present.records.runsWhere(now, func(d *Driver) bool { return !d.State.Terminal() }) {
			unfinished = append(unfinished, d.Run.TimeMs)
		}
		t.updateOutcomes(&next, func(r *schedule.Record) {
			for _, e := range known.Times {
				if e.Outcome.Ran() && r.Get(e.Ms).Outcome != schedule.Succeeded && !slices.Contains(unfinished, e.Ms) {
					r.SetRule(e.Ms, known.Rule(e.Ms))
					kept := r.Put(e.Ms, schedule.Rule{})
					kept.Outcome, kept.Flags = e.Outcome, e.Flags
				}
			}
			for _, ms := range unfinished {
				if o := r.Get(ms).Outcome; o == schedule.Failed || o == schedule.Killed {
					r.MarkUncertain(ms, schedule.Rule{})
				}
			}
		})
		t.setSchedule(&next)
	}
}
