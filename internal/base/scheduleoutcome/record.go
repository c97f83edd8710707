// Package scheduleoutcome is a schedule's record of what has become of its times. Times are Unix milliseconds.
//
// The state machine cannot evaluate cron expressions, because nodes may have different time zone data. So an outage or a
// pause is stored as a span with its expression, and readers work out the times. A time that is waiting or running keeps
// its previous outcome here, so that cancelling a repeat loses nothing.
package scheduleoutcome

import (
	"cmp"
	"slices"
)

// UncertainReason is the reason of a run that ends as Uncertain.
const UncertainReason = "it may have run after the restored backup was made, and Mesos does not have it"

// Outcome is how a time has ended. The values are stored.
type Outcome uint8

// The outcomes. The package api describes them.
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

func (o Outcome) String() string {
	return [...]string{"unknown", "succeeded", "failed", "killed", "skipped", "missed", "paused", "uncertain"}[o]
}

// Missing reports whether the work of a time is known not to be done.
func (o Outcome) Missing() bool { return o >= Failed && o <= Paused }

// IsExtraRun reports whether a time is that of an extra run, which somebody has started by hand. Scheduled times are whole seconds.
func IsExtraRun(ms int64) bool { return ms%1000 != 0 }

// Flags say why a time needs attention. Dismissing them leaves its outcome as it is. The values are stored.
type Flags uint8

// The flags.
const (
	Failing        Flags = 1 << iota // a run outside a backfill has failed
	BackfillFailed                   // the run of a backfill has failed or was killed
	Undecided                        // it is uncertain, and nobody has decided whether to run it
)

// Rule is the expression that a time came from. Together, they determine the variables of its runs.
// The zero value stands for the schedule's current expression.
type Rule struct{ Cron, Timezone string }

// Time is the entry of one time.
type Time struct {
	Ms      int64
	rule    int32 // index in Record.rules
	Outcome Outcome
	Flags   Flags
}

// Span gives one outcome to all times of a rule from FromMs to ToMs, inclusive, that have none of their own.
type Span struct {
	Rule
	FromMs, ToMs int64
	PhaseMs      int64 // one of the times, which an interval (@every) needs
	Outcome      Outcome
}

// Record is the decoded record.
type Record struct {
	Times []Time // sorted
	Spans []Span // oldest first
	// Forgotten covers the times before the record began, and those that it has dropped. It takes precedence over Spans.
	Forgotten Span
	// Pause is the pause in progress, which has no end yet. Its FromMs is 0 if there is none.
	Pause Span

	rules []Rule
}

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

// Put returns the entry of a time, which is valid until the next call. A time that has an outcome keeps its rule.
func (r *Record) Put(ms int64, rule Rule) *Time {
	i, found := r.search(ms)
	if !found {
		r.Times = slices.Insert(r.Times, i, Time{Ms: ms})
	}
	t := &r.Times[i]
	if !found || t.Outcome == Unknown && rule != (Rule{}) {
		t.rule = int32(intern(&r.rules, rule))
	}
	return t
}

// SetRule replaces the rule of a time, because it has been repeated with another one.
func (r *Record) SetRule(ms int64, rule Rule) {
	r.Put(ms, rule).rule = int32(intern(&r.rules, rule))
}

// Withdraw removes the entries of those of the sorted times that have no outcome, because they will not run after all.
func (r *Record) Withdraw(times []int64) {
	r.Times = slices.DeleteFunc(r.Times, func(t Time) bool {
		_, found := slices.BinarySearch(times, t.Ms)
		return found && t.Outcome == Unknown && t.Flags == 0
	})
}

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

// Add adds a span, unless it is empty or has no beginning.
func (r *Record) Add(s Span) {
	if s.FromMs != 0 && s.FromMs <= s.ToMs {
		r.Spans = append(r.Spans, s)
	}
}

// EndPause ends the pause in progress, if any.
func (r *Record) EndPause(atMs int64) {
	r.Pause.ToMs = atMs
	r.Add(r.Pause)
	r.Pause = Span{}
}

// SplitPause gives another outcome to the times after atMs of the pause in progress, if any.
func (r *Record) SplitPause(atMs int64, o Outcome) {
	if rest := r.Pause; rest.FromMs != 0 && rest.Outcome != o {
		r.EndPause(atMs)
		rest.FromMs, rest.Outcome = max(rest.FromMs, atMs+1), o
		r.Pause = rest
	}
}

// Flagged returns the latest times that have a flag, in order, up to limit.
func (r *Record) Flagged(f Flags, limit int) (times []int64) {
	for _, t := range r.Times {
		if t.Flags&f != 0 {
			times = append(times, t.Ms)
		}
	}
	return times[max(len(times)-limit, 0):]
}

// Dismiss removes a flag from the times up to untilMs.
func (r *Record) Dismiss(f Flags, untilMs int64) {
	for i := 0; i < len(r.Times) && r.Times[i].Ms <= untilMs; i++ {
		r.Times[i].Flags &^= f
	}
}

// DismissAfter removes a flag from the times after ms.
func (r *Record) DismissAfter(f Flags, ms int64) {
	for i, _ := r.search(ms + 1); i < len(r.Times); i++ {
		r.Times[i].Flags &^= f
	}
}

// MaxBytes limits the size of an encoded record.
const MaxBytes = 4096

// recent is how many of the latest times are as important as failures, so that old failures cannot hide the present.
const recent = 32

// TrimAndEncode forgets times until the record fits into MaxBytes, and returns it encoded. The oldest go first, but failed and flagged
// ones only after the others. The very last are the pending times, which are sorted, because their runs still need the rule.
func (r *Record) TrimAndEncode(pending []int64) []byte {
	data := r.encode()
	for rank := 0; len(data) > MaxBytes; data = r.encode() {
		quota, i := 1+(len(data)-MaxBytes)/8, 0
		left, firstRecent := quota, len(r.Times)-recent
		r.Times = slices.DeleteFunc(r.Times, func(t Time) bool {
			if i++; left == 0 || len(r.Spans) > 0 && r.Spans[0].ToMs < t.Ms {
				return false
			}
			_, waits := slices.BinarySearch(pending, t.Ms)
			if rank < 2 && waits || rank < 1 && (t.Outcome == Failed || t.Flags != 0 || i > firstRecent) {
				return false
			}
			if left--; t.Outcome != Unknown {
				r.forget(Span{Rule: r.rules[t.rule], ToMs: t.Ms, PhaseMs: t.Ms})
			}
			return true
		})
		switch {
		case left < quota:
		case len(r.Spans) > 0:
			r.forget(r.Spans[0])
			r.Spans = r.Spans[1:]
		default:
			rank++
		}
	}
	return data
}

func (r *Record) forget(s Span) {
	if f := &r.Forgotten; s.ToMs > f.ToMs {
		if f.ToMs = s.ToMs; !IsExtraRun(s.PhaseMs) { // an extra run says nothing about the phase
			f.Rule, f.PhaseMs = s.Rule, s.PhaseMs
		}
	}
}
