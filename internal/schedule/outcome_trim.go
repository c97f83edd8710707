package schedule

import (
	"slices"
)

// MaxRecordBytes limits the size of an encoded record.
const MaxRecordBytes = 4096

// recentTimes is the number of latest times that TrimAndEncode keeps as long as it keeps failures, so that old failures
// cannot displace the present.
const recentTimes = 32

// The ranks of TrimAndEncode, which say which times it does not drop yet.
const (
	spareImportant = iota // the failed, flagged, recent and pending times
	sparePending          // only the pending times; any higher rank spares none
)

// TrimAndEncode drops times and spans from r until its encoding fits into MaxRecordBytes, and returns the encoding. pending
// has the sorted times that are waiting for their runs, which will need their entries' rules. The result is part of the
// replicated state, so all nodes must drop the same entries.
//
// The oldest entries go first, except for those that the current rank spares. The rank rises only when nothing else is left to drop.
func (r *Record) TrimAndEncode(pending []int64) []byte {
	data := r.encode()
	for rank := spareImportant; len(data) > MaxRecordBytes; data = r.encode() {
		// Drop several times before encoding again: one for every 8 bytes of excess.
		batch, i := 1+(len(data)-MaxRecordBytes)/8, 0
		toDrop, firstRecent := batch, len(r.Times)-recentTimes
		r.Times = slices.DeleteFunc(r.Times, func(t Time) bool {
			// i is the position of t, counted from 1.
			i++
			afterOldestSpan := len(r.Spans) > 0 && r.Spans[0].ToMs < t.Ms // that span has to go first
			if toDrop == 0 || afterOldestSpan {
				return false
			}
			_, isPending := slices.BinarySearch(pending, t.Ms)
			important := t.Outcome == Failed || t.Flags != 0 || i > firstRecent
			if (rank <= sparePending && isPending) || (rank == spareImportant && important) {
				return false
			}
			toDrop--
			if t.Outcome != Unknown {
				r.forget(Span{Rule: r.rules[t.rule], ToMs: t.Ms, PhaseMs: t.Ms})
			}
			return true
		})
		switch {
		case toDrop < batch: // some times were dropped, which may be enough
		case len(r.Spans) > 0:
			r.forget(r.Spans[0])
			r.Spans = r.Spans[1:]
		default:
			rank++
		}
	}
	return data
}

// forget extends r.Forgotten to the end of s, which is being dropped.
func (r *Record) forget(s Span) {
	if f := &r.Forgotten; s.ToMs > f.ToMs {
		f.ToMs = s.ToMs
		if !IsExtraRun(s.PhaseMs) { // an extra run says nothing about the phase
			f.Rule, f.PhaseMs = s.Rule, s.PhaseMs
		}
	}
}
