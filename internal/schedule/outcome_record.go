package schedule

import (
	"cmp"
	"slices"
)

// This file records what has become of each of a schedule's times, in a compact form that is part of the replicated
// state. A "time" is an instant for which the schedule has a run, in Unix milliseconds.
//
// The state machine cannot evaluate cron expressions, because nodes may have different time zone data. So an outage or
// a pause is stored as a Span with its expression, and readers work out the times in it. A time whose run is waiting or
// running keeps its previous outcome here, so that cancelling a rerun loses nothing.

// UncertainReason is the reason of a run that ends as Uncertain.
const UncertainReason = "it may have run after the restored backup was made, and Mesos does not have it"

// Outcome is the result of a scheduled time. The values are stored in three bits, so there can be no further ones.
type Outcome uint8

// The outcomes. Package api describes them.
const (
	Unknown Outcome = iota
	Succeeded
	Failed
	Killed
	Skipped
	Missed
	Paused
	Uncertain
)

// String returns the outcome's name in lower case.
func (o Outcome) String() string {
	return [...]string{"unknown", "succeeded", "failed", "killed", "skipped", "missed", "paused", "uncertain"}[o]
}

// Missing reports whether the work of a time is known not to have been done: o is Failed, Killed, Skipped, Missed or
// Paused.
func (o Outcome) Missing() bool { return o >= Failed && o <= Paused }

// Ran reports whether o is the end of a run: Succeeded, Failed or Killed.
func (o Outcome) Ran() bool { return o >= Succeeded && o <= Killed }

// IsExtraRun reports whether ms is the time of an extra run, which somebody has started by hand. Scheduled times are
// whole seconds, and those of extra runs are not.
func IsExtraRun(ms int64) bool { return ms%1000 != 0 }

// Flags say why a time needs attention. Dismissing them leaves its outcome as it is. The values are stored.
type Flags uint8

// The flags.
const (
	Failing        Flags = 1 << iota // a run outside a backfill has failed or, with queue-all, was killed
	BackfillFailed                   // the run of a backfill has failed or was killed
	Undecided                        // it is uncertain, and nobody has decided whether to run it
)

// Rule is the cron expression, with its time zone, that a time came from. The time and its rule together determine the
// variables of the time's runs. The zero value stands for the schedule's current expression.
type Rule struct{ Cron, Timezone string }

// Time is the entry of one time in a Record.
type Time struct {
	Ms      int64
	rule    int32 // index in Record.rules
	Outcome Outcome
	Flags   Flags
}

// Span gives one outcome to all times of its Rule from FromMs to ToMs, inclusive, except for those whose own entry has
// an outcome.
type Span struct {
	Rule
	FromMs, ToMs int64
	PhaseMs      int64 // any one of the rule's times, from which those of an interval (@every) are counted
	Outcome      Outcome
}

// Record holds the outcomes of one schedule. The state stores it encoded: call DecodeRecord, change the record, and store
// the result of TrimAndEncode.
type Record struct {
	Times []Time // sorted by Ms
	Spans []Span // oldest first
	// Forgotten covers the times before the record began, and those that it has dropped. It takes precedence over Spans.
	Forgotten Span
	// Pause is the pause in progress, which has no end yet. Its FromMs is 0 if there is none.
	Pause Span

	rules []Rule // the distinct rules that Times refer to
}

// search returns the index in r.Times at which ms is, or would be inserted, and whether it is there.
func (r *Record) search(ms int64) (int, bool) {
	return slices.BinarySearchFunc(r.Times, ms, func(t Time, ms int64) int { return cmp.Compare(t.Ms, ms) })
}

// Get returns the entry of a time, or the zero value.
func (r *Record) Get(ms int64) Time {
	if i, found := r.search(ms); found {
		return r.Times[i]
	}
	return Time{}
}

// Rule returns the rule of a time that has an entry, or the zero value.
func (r *Record) Rule(ms int64) Rule {
	if i, found := r.search(ms); found {
		return r.rules[r.Times[i].rule]
	}
	return Rule{}
}

// Put returns the entry of a time for the caller to change, and adds one with the given rule if there is none. The
// pointer is valid until r.Times changes. An existing entry takes the rule only if it has no outcome yet, and the rule
// is not zero.
func (r *Record) Put(ms int64, rule Rule) *Time {
	i, found := r.search(ms)
	if !found {
		r.Times = slices.Insert(r.Times, i, Time{Ms: ms})
	}
	t := &r.Times[i]
	if !found || (t.Outcome == Unknown && rule != (Rule{})) {
		t.rule = int32(intern(&r.rules, rule))
	}
	return t
}

// SetRule sets the rule of a time even if it has an outcome. It is for a time that is run again under another rule.
func (r *Record) SetRule(ms int64, rule Rule) {
	r.Put(ms, rule).rule = int32(intern(&r.rules, rule))
}

// Withdraw removes the entries of times that will not run after all. times must be sorted. Entries that have an outcome
// or a flag are kept.
func (r *Record) Withdraw(times []int64) {
	r.Times = slices.DeleteFunc(r.Times, func(t Time) bool {
		_, found := slices.BinarySearch(times, t.Ms)
		return found && t.Outcome == Unknown && t.Flags == 0
	})
}

// intern returns the index of rule in *rules, and appends it first if it is new.
func intern(rules *[]Rule, rule Rule) int {
	if i := slices.Index(*rules, rule); i >= 0 {
		return i
	}
	*rules = append(*rules, rule)
	return len(*rules) - 1
}

// MarkUncertain records that a time may have run. rule is as for Put.
func (r *Record) MarkUncertain(ms int64, rule Rule) {
	t := r.Put(ms, rule)
	t.Outcome, t.Flags = Uncertain, Undecided
}

// Lookup returns the outcome and the rule of a scheduled time, from its entry or else from its span.
func (r *Record) Lookup(ms int64) (Outcome, Rule) {
	switch t := r.Get(ms); {
	case t.Outcome != Unknown:
		return t.Outcome, r.rules[t.rule]
	case ms <= r.Forgotten.ToMs:
		return Unknown, Rule{}
	}
	for _, s := range r.Spans {
		if s.FromMs <= ms && ms <= s.ToMs {
			return s.Outcome, s.Rule
		}
	}
	if r.Pause.FromMs != 0 && ms >= r.Pause.FromMs {
		return r.Pause.Outcome, r.Pause.Rule
	}
	return Unknown, Rule{}
}

// Add appends s to Spans, unless s is empty or its FromMs is 0.
func (r *Record) Add(s Span) {
	if s.FromMs != 0 && s.FromMs <= s.ToMs {
		r.Spans = append(r.Spans, s)
	}
}

// EndPause ends the pause in progress, if any, at atMs, and moves it to Spans.
func (r *Record) EndPause(atMs int64) {
	r.Pause.ToMs = atMs
	r.Add(r.Pause)
	r.Pause = Span{}
}

// SplitPause changes the outcome of the pause in progress, if any, to o for the times after atMs. The earlier part
// keeps its outcome, and moves to Spans.
func (r *Record) SplitPause(atMs int64, o Outcome) {
	if rest := r.Pause; rest.FromMs != 0 && rest.Outcome != o {
		r.EndPause(atMs)
		rest.FromMs = max(rest.FromMs, atMs+1)
		rest.Outcome = o
		r.Pause = rest
	}
}

// Flagged returns the latest times that have one of the flags in f, at most limit of them, in ascending order.
func (r *Record) Flagged(f Flags, limit int) (times []int64) {
	for _, t := range r.Times {
		if t.Flags&f != 0 {
			times = append(times, t.Ms)
		}
	}
	return times[max(len(times)-limit, 0):]
}

// Dismiss clears the flags in f for the times up to and including untilMs.
func (r *Record) Dismiss(f Flags, untilMs int64) {
	for i := 0; i < len(r.Times) && r.Times[i].Ms <= untilMs; i++ {
		r.Times[i].Flags &^= f
	}
}

// DismissAfter clears the flags in f for the times after ms.
func (r *Record) DismissAfter(f Flags, ms int64) {
	for i, _ := r.search(ms + 1); i < len(r.Times); i++ {
		r.Times[i].Flags &^= f
	}
}
