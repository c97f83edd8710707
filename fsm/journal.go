package fsm

import (
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// The journal shows operators what has happened to the cluster recently. It is part of the replicated state,
// so it is the same on every node and outlives any one of them.

// ClusterEvent is an entry of the journal. It must not be changed.
type ClusterEvent = fsmpb.ClusterEvent

// The limits of the journal. They are part of the log's contract.
const (
	maxJournal = 256 // entries
	// mergeWindowMs is the interval, in log time, within which similar events are merged into one entry, so that a bulk
	// operation or a flapping node doesn't push everything else out.
	mergeWindowMs = 300_000
	maxEventText  = 500  // bytes per field
	maxChangeText = 2000 // bytes of ClusterEvent.Change
)

// Journal visits the cluster's recent events, latest first.
func (v *View) Journal(visit func(*ClusterEvent) bool) {
	for _, e := range slices.Backward(v.scalars.journal) {
		if v.reader.seesEvent(e) && !visit(e) {
			return
		}
	}
}

// applyRecordEvent adds an event that no other command implies, such as an election, to the journal.
func applyRecordEvent(t *txn, c *fsmpb.RecordEvent) *fsmpb.Result {
	if c.Event.GetWhat() == "" {
		return refuse(CodeMalformed, "event that does not say what happened")
	}
	if r := t.changePause(c.Event); r != nil {
		return r
	}
	t.publishEvent(c.Event)
	return ok()
}

// recordEvent is appendEvent behind a gate, for commands that are older than the journal. It does nothing until all
// members support the journal, so that their states stay identical.
func (t *txn) recordEvent(e *ClusterEvent) {
	if t.set >= commandset.SetSince {
		t.appendEvent(e)
	}
}

// publishEvent adds an event to the journal and emits a change, for commands that emit no other change.
func (t *txn) publishEvent(e *ClusterEvent) {
	e = t.appendEvent(e)
	t.emit(Change{Kind: ChangeJournal, ID: e.Node, Event: e.What, Queue: e.Job.GetQueue(), Owner: e.Job.GetUser()})
}

// appendEvent adds a clipped copy of an event to the journal, and returns that entry. Recent similar entries are merged
// into it, and a full journal evicts one entry.
func (t *txn) appendEvent(e *ClusterEvent) *ClusterEvent {
	clipText := func(s string) string { return fsmpb.Clip(s, maxEventText) }
	change, formerQueue := fsmpb.Clip(e.Change, maxChangeText), e.FormerQueue
	detailed := t.set >= commandset.JournalChangesSince
	e = &ClusterEvent{
		What: clipText(e.What), Node: clipText(e.Node), Subject: clipText(e.Subject), User: clipText(e.User),
		Message: clipText(e.Message), Job: t.ownerOfEvent(e),
		Count: 1, FirstMs: t.timeMs, LastMs: t.timeMs, ClockMs: t.logMs(),
	}
	if detailed {
		e.Change = change
	}
	if t.set >= commandset.SeparateQueuesSince {
		e.FormerQueue = formerQueue
	}
	// Views share the old slice and its entries, so build a new one.
	journal := make([]*ClusterEvent, 0, len(t.scalars.journal)+1)
	for _, old := range t.scalars.journal {
		similar := old.What == e.What && old.Node == e.Node && old.User == e.User && e.ClockMs-old.ClockMs < mergeWindowMs
		keptApart := detailed && (isAdministrative(e) || isAdministrative(old))
		if similar && !keptApart && !t.differInReaders(old.Job, e.Job) {
			e.Count += old.Count
			e.FirstMs = old.FirstMs
		} else {
			journal = append(journal, old)
		}
	}
	journal = append(journal, e)
	if detailed && len(journal) > maxJournal {
		i := evictionIndex(journal)
		journal = slices.Delete(journal, i, i+1)
	}
	// Before commandset.JournalChangesSince, a full journal always evicts its oldest entry.
	t.scalars.journal = journal[max(len(journal)-maxJournal, 0):]
	return e
}

// isAdministrative reports whether an entry records an administrative change. From commandset.JournalChangesSince on,
// such entries are never merged.
func isAdministrative(e *ClusterEvent) bool {
	switch e.What {
	case fsmpb.JournalQuotaSet, fsmpb.JournalTokenCreated, fsmpb.JournalTokenRevoked, fsmpb.JournalNodeAdded, fsmpb.JournalNodeRemoved,
		fsmpb.JournalHostAdmitted,
		fsmpb.JournalScheduleSet, fsmpb.JournalSchedulePaused, fsmpb.JournalScheduleResumed, fsmpb.JournalScheduleDeleted,
		fsmpb.JournalScheduleGiven,
		fsmpb.JournalBackfillCancelled, fsmpb.JournalFrameworkReset, fsmpb.JournalSnapshotRestored, fsmpb.JournalClusterRetired,
		fsmpb.JournalClusterReinstated,
		fsmpb.JournalWebhookSet, fsmpb.JournalWebhookRemoved,
		fsmpb.JournalAgentPaused, fsmpb.JournalAgentResumed:
		return true
	}
	return e.Change != ""
}

// evictionIndex returns the index of the entry that a full journal evicts. That is the oldest entry, unless one user's
// administrative changes fill more than half of the journal. Then it is the oldest of that user's most frequent kind,
// so that a script displaces its own entries rather than those of others.
func evictionIndex(journal []*ClusterEvent) int {
	type kind struct{ user, what string }
	byUser, byKind := map[string]int{}, map[kind]int{}
	for _, e := range journal {
		if isAdministrative(e) {
			byUser[e.User]++
			byKind[kind{e.User, e.What}]++
		}
	}
	index, maxCount := 0, 0
	for i, e := range journal {
		if n := byKind[kind{e.User, e.What}]; n > maxCount && byUser[e.User] > maxJournal/2 {
			index, maxCount = i, n
		}
	}
	return index
}

// recordFrameworkEvent adds a change in the connection to Mesos to the journal. Call it after updating the
// framework.
func (t *txn) recordFrameworkEvent(c *fsmpb.FrameworkEvent) {
	switch fw := t.scalars.framework; {
	case fw.State == FrameworkSubscribed && c.Master != "": // otherwise, Mesos doesn't know the framework yet
		t.recordEvent(&ClusterEvent{What: fsmpb.JournalMesosConnected, Message: c.Master})
	case fw.State == FrameworkDisconnected && fw.Master != "":
		t.recordEvent(&ClusterEvent{What: fsmpb.JournalMesosDisconnected, Message: c.Message})
	case fw.State == FrameworkRemoved, fw.State == FrameworkTornDown:
		t.recordEvent(&ClusterEvent{What: fsmpb.JournalFrameworkRemoved, Message: c.Message})
	}
}
