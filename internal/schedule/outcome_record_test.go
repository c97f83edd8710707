package schedule

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

const startMs, hourMs, dayMs = 1_800_000_000_000, 3_600_000, 24 * hourMs

var nightly = Rule{"0 2 * * *", "Europe/Berlin"}

func TestARecordHoldsAYearOfATroubledNightlyJob(t *testing.T) {
	r := &Record{}
	for day := range int64(366) {
		if ms := startMs + day*dayMs; day%2 == 0 {
			r.Add(Span{nightly, ms, ms + 1234, ms, Paused})
		} else {
			r.Put(ms, nightly).Outcome = Failed
		}
	}
	if r = DecodeRecord(r.TrimAndEncode(nil)); len(r.Times)+len(r.Spans) != 366 {
		t.Errorf("got %d times and %d spans, want 366 in all", len(r.Times), len(r.Spans))
	}
}

func TestAFullRecordForgetsOldTimesAndFailuresLast(t *testing.T) {
	for seed := range uint64(10) {
		dice, r, ms := rand.New(rand.NewPCG(seed, 0)), &Record{}, int64(startMs)
		want := map[int64]Outcome{}
		r.Put(1, nightly)
		for i := range 2000 {
			ms += 1 + dice.Int64N(dayMs)
			if want[ms] = Outcome(1 + dice.IntN(7)); want[ms] == Missed {
				r.Add(Span{nightly, ms, ms, ms, Missed})
			} else {
				r.Put(ms, nightly).Outcome = want[ms]
			}
			if i%50 == 49 {
				data := r.TrimAndEncode([]int64{1})
				if r = DecodeRecord(data); len(data) > MaxRecordBytes {
					t.Fatalf("seed %d: got %d bytes, want at most %d", seed, len(data), MaxRecordBytes)
				}
			}
		}
		if r.Forgotten.ToMs == 0 || r.Rule(1) != nightly {
			t.Fatalf("seed %d: forgot up to %d, and the pending time has the rule %v; want a full record that keeps it", seed, r.Forgotten.ToMs, r.Rule(1))
		}
		for ms, o := range want {
			if ms <= r.Forgotten.ToMs && o != Failed {
				o = Unknown
			}
			if got, _ := r.Lookup(ms); got != o {
				t.Fatalf("seed %d: %d is %s, want %s", seed, ms, got, o)
			}
		}
	}
}

func TestTruncatedRecordsAndHugeRulesStillFit(t *testing.T) {
	r := &Record{Forgotten: Span{Rule: Rule{Cron: strings.Repeat("1,", MaxRecordBytes)}}}
	r.MarkUncertain(startMs, nightly)
	data := r.TrimAndEncode(nil)
	for n := range len(data) + 1 {
		if got := len(DecodeRecord(data[:n]).TrimAndEncode(nil)); got > len(data) || got > MaxRecordBytes {
			t.Errorf("the first %d bytes became %d, want at most %d", n, got, min(len(data), MaxRecordBytes))
		}
	}
}

func TestWithdrawingKeepsATimeThatNeedsAttention(t *testing.T) {
	r := &Record{}
	r.Put(1000, nightly)
	r.Put(2000, nightly).Flags = Failing
	r.Withdraw([]int64{1000, 2000})
	assert.Equal(t, "times", len(r.Times), 1)
	assert.Equal(t, "flags", r.Get(2000).Flags, Failing)
}

func TestARecordFullOfFailuresKeepsThePresentAndThePending(t *testing.T) {
	const last = startMs + MaxRecordBytes*dayMs
	r := &Record{}
	r.Put(1000, nightly)
	for ms := int64(startMs); ms < last; ms += dayMs {
		r.Put(ms, nightly).Outcome = Failed
	}
	r.Put(last, nightly).Outcome = Succeeded
	r = DecodeRecord(r.TrimAndEncode([]int64{1000}))
	assert.Equal(t, "the rule of the pending time", r.Rule(1000), nightly)
	assert.Equal(t, "the oldest failure", r.Get(startMs).Outcome, Unknown)
	assert.Equal(t, "the latest failure", r.Get(last-dayMs).Outcome, Failed)
	assert.Equal(t, "the latest time", r.Get(last).Outcome, Succeeded)
}

func TestAFullRecordKeepsAFlaggedTimeAndFitsEvenIfAllArePending(t *testing.T) {
	r, pending := &Record{}, []int64(nil)
	for i := range int64(MaxRecordBytes) {
		pending = append(pending, startMs+i*dayMs)
		r.Put(pending[i], nightly).Outcome = Succeeded
	}
	r.MarkUncertain(startMs, nightly)
	all := *r
	all.Times = slices.Clone(r.Times)
	assert.Equal(t, "the flags", DecodeRecord(r.TrimAndEncode(nil)).Get(startMs).Flags, Undecided)
	assert.Equal(t, "it fits", len(all.TrimAndEncode(pending)) <= MaxRecordBytes, true)
}

func TestDroppingAnOldFailureDoesNotBringForgottenTimesBack(t *testing.T) {
	r := &Record{Forgotten: Span{ToMs: 2000}}
	r.forget(Span{ToMs: 1000})
	assert.Equal(t, "forgotten until", r.Forgotten.ToMs, 2000)
}
