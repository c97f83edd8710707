package fsm

import (
	"bytes"
	"cmp"
	"iter"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/specpb"
)

// An outcome is the short record that remains of a driver, or of an application in client mode, after its full record was deleted.
// It is a memo with some fields of that record, and refers to no files. It has no specification, so nobody could tell any more
// what is secret in its texts. They must have been redacted before they entered the log.

// keepsHistory reports whether the rules of commandset.HistorySince apply. Once they do, an entry with a lower command set must
// not bring back the old limits, which would delete most of the history.
func (t *txn) keepsHistory() bool { return t.scalars.set >= commandset.HistorySince }

// Outcome returns what is left of a driver after its record was deleted: what lists show, its cost, and as much of its last
// attempt as explains its end. Its Spec only shows whether spark.master began with spark://.
func (v *View) Outcome(id string) (*Driver, bool) {
	if d, found := v.records.outcome(id); found && v.showsOutcome(d) {
		return d, true
	}
	return nil, false
}

// showsOutcome reports whether v's reader may see d. An older outcome has no queue, and might be from a private one.
func (v *View) showsOutcome(d *Driver) bool {
	return v.reader.sees(d.queueAndOwner()) && (d.Queue != "" || v.reader == nil || v.reader.owns(d.User))
}

// outcome decodes the outcome of a deleted driver. The result has only the fields that keepOutcome keeps.
func (t *trees) outcome(id string) (*Driver, bool) {
	for _, table := range [...]memoTable{driverOutcomes, namedRunOutcomes} {
		if m, found := t.memos[table].byKey.Get(id); found {
			return decodeOutcome(m), true
		}
	}
	return nil, false
}

// keepOutcome stores the outcome of a driver whose record is being deleted, or replaces an outcome. It truncates no text,
// because half a secret might not be recognized and redacted.
func (t *txn) keepOutcome(d *Driver) {
	p := &fsmpb.Driver{
		Seq: d.Seq, State: string(d.State), User: d.User, Reason: d.Reason, NextAttempt: d.NextAttempt,
		SubmittedMs: d.SubmittedMs, FinishedMs: d.FinishedMs, NamedRun: d.NamedRun, Spec: specpb.ForOutcome(d.Spec),
	}
	if t.set >= commandset.SeparateQueuesSince {
		p.Queue = cmp.Or(d.Queue, defaultQueue)
	}
	if a := d.Current(); a != nil && (a.Last != nil || t.keepsHistory()) {
		p.Attempts = []*fsmpb.Attempt{t.outcomeOfAttempt(a)}
	}
	if t.keepsHistory() {
		p.Name, p.MainClass = d.Name, d.MainClass
		p.Labels = d.Labels
		if labels, _ := specpb.Property(d.Spec, specpb.LabelsProperty); len(d.Labels) == 0 && len(bytes.TrimSpace(labels)) > 0 {
			t.scalars.forgotten.LabelsMs = max(t.scalars.forgotten.LabelsMs, d.SubmittedMs)
		}
		p.Cores, p.MemMib = d.Cores, d.MemMiB
		p.Priority, p.Supervise = d.Priority, d.Supervise
		p.Retries, p.TimedOut = d.Retries, d.TimedOut
		p.Schedule, p.ScheduledMs = d.Run.Schedule, d.Run.TimeMs
		p.RunKind = string(d.Run.Kind)
		p.RunDetached, p.RunUncertain = d.Run.Detached, d.Run.Uncertain
		p.ResubmissionOf, p.ResubmittedAs = d.ResubmissionOf, d.ResubmittedAs
		p.OwnCost, p.Spent = d.ownCost(d.FinishedMs), d.Spent
	}
	table := driverOutcomes
	if d.NamedRun != nil {
		table = namedRunOutcomes
	}
	t.keepMemo(table, d.ID, p)
}

// outcomeOfAttempt returns what an outcome keeps of the last attempt. A success needs no explanation.
func (t *txn) outcomeOfAttempt(a *Attempt) *fsmpb.Attempt {
	p := &fsmpb.Attempt{Number: a.Number}
	if a.Last != nil {
		p.Last = &Status{State: a.Last.State}
	}
	failed := a.Last != nil && TaskState(a.Last.State) != fsmpb.TaskFinished
	if failed || t.keepsHistory() {
		p.AgentId, p.AgentHost = a.AgentID, a.AgentHost
		p.StartedMs = a.StartedMs
	}
	if t.keepsHistory() {
		p.LaunchedMs, p.EndedMs = a.LaunchedMs, a.EndedMs
	}
	if failed {
		p.Last.Message = a.Last.Message
		p.Last.Reason, p.Last.HasReason = a.Last.Reason, a.Last.HasReason
		if a.Failure != nil {
			p.Failure = &Failure{Reason: a.Failure.Reason}
		}
	}
	return p
}

// decodeOutcome is the inverse of keepOutcome. It fills in the fields that were left out because they follow from others.
func decodeOutcome(m *memo) *Driver {
	p := new(fsmpb.Driver)
	m.decode(p)
	p.Id, p.ChangedMs = m.key, p.FinishedMs
	for _, a := range p.Attempts {
		a.TaskId = TaskID(p.Id, a.Number)
		if a.Last != nil {
			a.Last.TaskId = a.TaskId
		}
	}
	d := driverFromPB(p)
	d.IsOutcome = true
	return d
}

// keepAppOutcome stores the outcome of an application in client mode whose record is being deleted. In cluster mode, the
// outcome of the driver stands for the job.
func (t *txn) keepAppOutcome(a *App) {
	if !t.keepsHistory() || !a.Hosted() || a.Owner.GetTaskId() != "" {
		return
	}
	p := &fsmpb.App{
		Id: a.ID, Seq: a.Seq, Owner: a.Owner, RegisteredBy: a.RegisteredBy, RegisteredMs: a.RegisteredMs, StoppedMs: a.StoppedMs,
		Framework: &fsmpb.Framework{Id: a.Framework.ID}, Summary: a.Summary, Spent: a.Spent,
	}
	if a.Summary != nil { // earlier releases have not redacted the reason
		p.StopReason = a.StopReason
	}
	t.keepMemo(appOutcomes, appOutcomeKey(a), p)
}

// appOutcomeKey returns the key of an application's outcome. It includes Seq, because the id can be used again.
func appOutcomeKey(a *App) string { return a.ID + "/" + strconv.FormatUint(a.Seq, 10) }

// A Period selects jobs by when they were submitted or registered: from SinceMs on, and before UntilMs. 0 leaves an end open.
type Period struct{ SinceMs, UntilMs int64 }

// Contains reports whether a time lies in p.
func (p Period) Contains(ms int64) bool { return ms >= p.SinceMs && (p.UntilMs == 0 || ms < p.UntilMs) }

// A Search selects drivers by what can be tested without decoding an outcome.
type Search struct {
	Period
	States        []DriverState // empty: all
	Before, After uint64        // as for the methods of View with these names; set at most one
	// Texts lets History skip outcomes that cannot have all of these in their id, name, main class, user or labels, in any case.
	// The caller must still test what it visits.
	Texts []string
}

// wordFilter rules out most outcomes that lack a text, by searching their encoding. That is much faster than decoding them.
type wordFilter struct {
	words  [][]byte
	folded []byte // a buffer
}

// newWordFilter keeps only the ASCII letters and digits of texts, because labels are stored with their punctuation escaped.
func newWordFilter(texts []string) *wordFilter {
	words := bytes.FieldsFunc([]byte(strings.ToLower(strings.Join(texts, " "))), func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < '0' || r > '9')
	})
	return &wordFilter{words: words}
}

// passes reports whether m may contain all words.
func (f *wordFilter) passes(m *memo) bool {
	if len(f.words) == 0 {
		return true
	}
	f.folded = append(append(f.folded[:0], m.key...), m.value...)
	for i, b := range f.folded {
		if 'A' <= b && b <= 'Z' {
			f.folded[i] = b + 'a' - 'A'
		}
	}
	lacksWord := slices.ContainsFunc(f.words, func(word []byte) bool { return !bytes.Contains(f.folded, word) })
	// The dotted capital I and the Kelvin sign are the only other letters whose lower case is in ASCII.
	return !lacksWord || bytes.Contains(f.folded, []byte("\u0130")) || bytes.Contains(f.folded, []byte("\u212A"))
}

// selects reports whether s selects a driver with this time and state.
func (s *Search) selects(submittedMs int64, state DriverState) bool {
	return s.Contains(submittedMs) && (len(s.States) == 0 || slices.Contains(s.States, state))
}

// History visits the records and the outcomes that s selects, in the order of View.After if s.After is set, and otherwise in that
// of View.Before. Times of submission need not rise with Seq, so it passes over all others, but decodes none of them.
func (v *View) History(s Search, visit func(*Driver) bool) {
	forward := s.After > 0
	nextRecord, stop := iter.Pull(func(yield func(*Driver) bool) {
		step := func(d *Driver) bool { return !s.selects(d.SubmittedMs, d.State) || yield(d) }
		if forward {
			v.After(s.After, step)
		} else {
			v.Before(s.Before, step)
		}
	})
	defer stop()
	record, _ := nextRecord()
	more := true
	// visitRecords visits the records that precede the position seq.
	visitRecords := func(seq uint64) {
		for more && record != nil && (record.Seq < seq) == forward {
			more = visit(record)
			record, _ = nextRecord()
		}
	}
	words := newWordFilter(s.Texts)
	step := func(m *memo) bool {
		if m.driverSeq == s.After || !s.selects(m.submittedMs, DriverStates[m.state]) || !words.passes(m) {
			return true
		}
		visitRecords(m.driverSeq)
		if _, hasRecord := v.records.driver(m.key); more && !hasRecord { // an import can bring a record back
			d := decodeOutcome(m)
			more = !v.showsOutcome(d) || visit(d)
		}
		return more
	}
	if forward {
		v.records.outcomesBySeq.Ascend(&memo{driverSeq: s.After}, step)
		visitRecords(math.MaxUint64)
	} else {
		v.records.outcomesBySeq.Descend(&memo{driverSeq: cmp.Or(s.Before, math.MaxUint64)}, step)
		visitRecords(0)
	}
}

// acceptedBefore orders the outcomes of drivers by Seq. Only restores of several archives can give two of them the same.
func acceptedBefore(a, b *memo) bool {
	if a.driverSeq != b.driverSeq {
		return a.driverSeq < b.driverSeq
	}
	return a.key < b.key
}

// AppOutcomes visits the outcomes of the applications in a period, with their positions, beginning with the one that was deleted
// last. If before is not 0, it begins below that position. They have only the fields that keepAppOutcome keeps.
func (v *View) AppOutcomes(p Period, before uint64, visit func(position uint64, a *App) bool) {
	v.records.memos[appOutcomes].byAge.Descend(cmp.Or(before, math.MaxUint64)-1, func(position uint64, m *memo) bool {
		if !p.Contains(m.submittedMs) {
			return true
		}
		stored := new(fsmpb.App)
		m.decode(stored)
		a := appFromPB(stored)
		if record, found := v.records.apps.Get(a.ID); found && record.Seq == a.Seq { // a restore has brought it back
			return true
		}
		return !v.reader.sees(a.queueAndOwner()) || visit(position, a)
	})
}

// Forgotten says how far back the history is complete. Every driver that was submitted after DriverMs, and every application
// that was registered after AppMs, has a record or an outcome. 0 means that all have one. LabelsMs is when the latest driver was
// submitted whose outcome lacks its labels, as it does if the driver or its schedule dates from before commandset.HistorySince.
type Forgotten struct{ DriverMs, AppMs, LabelsMs int64 }

// Forgotten returns how far back the history is complete.
func (v *View) Forgotten() Forgotten { return v.records.forgotten(&v.scalars) }

// forgotten implements View.Forgotten. Earlier command sets have not noted what they dropped, and their outcomes lack most of what
// a search looks for. So their history reaches back only as far as the full records have consecutive numbers.
func (t *trees) forgotten(s *scalars) Forgotten {
	if s.set >= commandset.HistorySince {
		return s.forgotten
	}
	registered := map[uint64]int64{}
	for _, a := range t.apps.Scan {
		registered[a.Seq] = a.RegisteredMs
	}
	submitted := func(seq uint64) int64 {
		if d, found := t.bySeq.Get(seq); found {
			return d.SubmittedMs
		}
		return 0
	}
	return Forgotten{
		DriverMs: latestGap(s.nextSeq, s.timeMs, submitted),
		AppMs:    latestGap(s.nextAppSeq, s.timeMs, func(seq uint64) int64 { return registered[seq] }),
	}
}

// latestGap returns the time of the job that follows the highest missing number below next, or nowMs if none follows. It returns 0
// if no number is missing. timeOf returns 0 for a missing number.
func latestGap(next uint64, nowMs int64, timeOf func(seq uint64) int64) int64 {
	for seq, laterMs := next-1, nowMs; seq > 0; seq-- {
		ms := timeOf(seq)
		if ms == 0 {
			return laterMs
		}
		laterMs = ms
	}
	return 0
}
