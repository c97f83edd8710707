package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
)

// The journal shows operators what has happened to the cluster recently. It is part of the replicated state,
// so it is the same on every node and outlives any one of them.

// ClusterEvent is an entry of the journal. It must not be changed.
type ClusterEvent = fsmpb.ClusterEvent

// The kinds of journal entry, as they are shown to users. Later releases may add kinds without a new
// command set.
const (
	JournalLeaderElected        = "leader elected"
	JournalLeadershipHandedOver = "leadership handed over" // to Node, if a target was chosen
	JournalNodeStarted          = "node started"
	JournalNodeUnhealthy        = "node unhealthy"
	JournalNodeHealthy          = "node healthy again"
	JournalNodeAdded            = "node added"
	JournalNodeRemoved          = "node removed"
	JournalMesosConnected       = "Mesos connected"
	JournalMesosDisconnected    = "Mesos disconnected"
	JournalAgentLost            = "agent lost"
	JournalFrameworkRemoved     = "framework removed"
	JournalFrameworkReset       = "framework reset"
	JournalClusterRetired       = "cluster retired"
	JournalClusterReinstated    = "cluster reinstated"
	JournalQueueFull            = "queue full"
	JournalSnapshotSaved        = "snapshot saved"
	JournalSnapshotRestored     = "snapshot restored"
	JournalDriversImported      = "drivers imported"
	JournalDriverKilled         = "driver killed"
	JournalAppStopped           = "application stopped"
	JournalHostExcluded         = "host excluded"
	JournalHostAdmitted         = "host admitted"
	JournalTokenCreated         = "token created"
	JournalTokenRevoked         = "token revoked"
	JournalScheduleSet          = "schedule set"
	JournalSchedulePaused       = "schedule paused"
	JournalScheduleResumed      = "schedule resumed"
	JournalScheduleDeleted      = "schedule deleted"
	JournalScheduleGiven        = "schedule given" // to another user
	JournalBackfillCancelled    = "backfill cancelled"
	JournalRunsMissed           = "runs missed" // runs of a schedule
	JournalQuotaSet             = "quota set"
	JournalPreempted            = "executor preempted"
	JournalFrameworkYielded     = "framework yielded" // to another cluster
)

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
		if !visit(e) {
			return
		}
	}
}

// applyRecordEvent adds an event that no other command implies, such as an election, to the journal.
func applyRecordEvent(t *txn, c *fsmpb.RecordEvent) *fsmpb.Result {
	if c.Event.GetWhat() == "" {
		return refuse(CodeMalformed, "event that does not say what happened")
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
	t.emit(Change{Kind: ChangeJournal, ID: e.Node, Event: e.What})
}

// appendEvent adds a clipped copy of an event to the journal, and returns that entry. Recent similar entries are merged
// into it, and a full journal evicts one entry.
func (t *txn) appendEvent(e *ClusterEvent) *ClusterEvent {
	text := func(s string) string { return Clip(s, maxEventText) }
	change, detailed := Clip(e.Change, maxChangeText), t.set >= commandset.JournalChangesSince
	e = &ClusterEvent{
		What: text(e.What), Node: text(e.Node), Subject: text(e.Subject), User: text(e.User), Message: text(e.Message),
		Count: 1, FirstMs: t.timeMs, LastMs: t.timeMs, ClockMs: t.logMs(),
	}
	if detailed {
		e.Change = change
	}
	// Views share the old slice and its entries, so build a new one.
	journal := make([]*ClusterEvent, 0, len(t.scalars.journal)+1)
	for _, old := range t.scalars.journal {
		similar := old.What == e.What && old.Node == e.Node && old.User == e.User && e.ClockMs-old.ClockMs < mergeWindowMs
		if similar && (!detailed || (!isAdministrative(e) && !isAdministrative(old))) {
			e.Count, e.FirstMs = e.Count+old.Count, old.FirstMs
		} else {
			journal = append(journal, old)
		}
	}
	journal = append(journal, e)
	if detailed && len(journal) > maxJournal {
		i := evictionIndex(journal)
		journal = slices.Delete(journal, i, i+1)
	}
	t.scalars.journal = journal[max(len(journal)-maxJournal, 0):]
	return e
}

// isAdministrative reports whether an entry records an administrative change. From commandset.JournalChangesSince on,
// such entries are never merged.
func isAdministrative(e *ClusterEvent) bool {
	switch e.What {
	case JournalQuotaSet, JournalTokenCreated, JournalTokenRevoked, JournalNodeAdded, JournalNodeRemoved, JournalHostAdmitted,
		JournalScheduleSet, JournalSchedulePaused, JournalScheduleResumed, JournalScheduleDeleted, JournalScheduleGiven,
		JournalBackfillCancelled, JournalFrameworkReset, JournalSnapshotRestored, JournalClusterRetired, JournalClusterReinstated:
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
		t.recordEvent(&ClusterEvent{What: JournalMesosConnected, Message: c.Master})
	case fw.State == FrameworkDisconnected && fw.Master != "":
		t.recordEvent(&ClusterEvent{What: JournalMesosDisconnected, Message: c.Message})
	case fw.State == FrameworkRemoved, fw.State == FrameworkTornDown:
		t.recordEvent(&ClusterEvent{What: JournalFrameworkRemoved, Message: c.Message})
	}
}

// The functions below build ClusterEvent.Change. Their texts are stored in the state, so rewording one needs a new
// command set.

// setting is a name and a value as the journal shows them. The value is empty if it is not set.
type setting struct{ name, value string }

// changedSettings describes the differences between before and after, which must list the same settings in the same order.
func changedSettings(before, after []setting) (changes []string) {
	for i, s := range after {
		switch prev := before[i].value; prev {
		case s.value:
		case "":
			changes = append(changes, s.name+" "+s.value)
		default:
			changes = append(changes, fmt.Sprintf("%s %s (was %s)", s.name, cmp.Or(s.value, "none"), prev))
		}
	}
	return changes
}

// amountText formats a number with its unit. Like memoryText and durationText, it returns "" for 0, which means "not set".
func amountText(n float64, unit string) string {
	if n == 0 {
		return ""
	}
	return strconv.FormatFloat(n, 'f', -1, 64) + unit
}

func memoryText(mib int64) string {
	if mib%1024 == 0 {
		return amountText(float64(mib/1024), " GiB")
	}
	return amountText(float64(mib), " MiB")
}

// durationText formats milliseconds as a time.Duration, or as a plain number if they would overflow one.
func durationText(ms int64) string {
	if d := time.Duration(ms) * time.Millisecond; ms != 0 && d.Milliseconds() == ms {
		return d.String()
	}
	return amountText(float64(ms), "ms")
}

// quotaChange describes how q differs from old, which may be nil.
func quotaChange(old, q *Quota) string {
	settings := func(q *Quota) []setting {
		return []setting{
			{"running", amountText(float64(q.GetRunning()), "")}, {"cores", amountText(q.GetCores(), "")},
			{"total cores", amountText(q.GetTotalCores(), "")}, {"total memory", memoryText(q.GetTotalMemMib())},
			{"guaranteed cores", amountText(q.GetGuaranteedCores(), "")}, {"guaranteed memory", memoryText(q.GetGuaranteedMemMib())},
		}
	}
	changes := changedSettings(settings(old), settings(q))
	switch {
	case q.Firm && !old.GetFirm():
		changes = append(changes, "firm")
	case !q.Firm && old.GetFirm():
		changes = append(changes, "no longer firm")
	}
	switch {
	case q.Paused && !old.GetPaused():
		changes = append(changes, "paused")
	case !q.Paused && old.GetPaused():
		changes = append(changes, "resumed")
	case q.Note != old.GetNote():
		changes = append(changes, "note changed")
	}
	return strings.Join(append(changes, accessChanges(old.GetAllowedUsers(), q.AllowedUsers)...), ", ")
}

// accessChanges describes the change between two sorted lists of allowed users. It names only the users that differ,
// because the lists can be long.
func accessChanges(before, after []string) (changes []string) {
	switch {
	case slices.Equal(before, after):
		return nil
	case len(after) == 0:
		return []string{"open to everybody"}
	case len(before) == 0:
		return []string{"restricted to " + strings.Join(after, " ")}
	}
	add := func(verb string, users, except []string) {
		users = slices.DeleteFunc(slices.Clone(users), func(user string) bool {
			_, found := slices.BinarySearch(except, user)
			return found
		})
		if len(users) > 0 {
			changes = append(changes, verb+strings.Join(users, " "))
		}
	}
	add("now allows ", after, before)
	add("no longer allows ", before, after)
	return changes
}

// tokenChange describes a new token, apart from its name and role.
func tokenChange(k *Token, validMs int64) string {
	var changes []string
	if k.User != "" && k.User != k.Name {
		changes = append(changes, "user "+k.User)
	}
	if validMs > 0 {
		changes = append(changes, "valid for "+durationText(validMs))
	}
	return strings.Join(changes, ", ")
}

// scheduleChange describes how s differs from old, which may be nil. This package cannot interpret the schedule's
// submission, so the proposer describes any change to that in the argument submission.
func scheduleChange(old, s *Schedule, submission string) string {
	settings := func(s *Schedule) []setting {
		return []setting{
			{"cron", s.Cron}, {"time zone", s.Timezone}, {"overlap", s.Overlap}, {"catch-up", durationText(s.CatchUpMs)},
			{"jitter", durationText(s.JitterMs)}, {"keep", amountText(float64(s.Keep), "")}, {"owner", s.Driver.GetUser()},
		}
	}
	changes := changedSettings(settings(cmp.Or(old, &Schedule{})), settings(s))
	if submission != "" || (old != nil && !slices.Equal(old.Driver.Spec, s.Driver.Spec)) {
		changes = append(changes, cmp.Or(submission, "submission changed"))
	}
	return strings.Join(changes, ", ")
}
