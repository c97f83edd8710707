package typed

import (
	"bytes"
	"strconv"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestALateCopyOfACommandIsNotExecutedAfterAnOvertakenOne(t *testing.T) {
	m := newTally(nil)
	for i, head := range []EntryHead{
		{Sequence: 1, AckedBelow: 1}, {Sequence: 3, AckedBelow: 2}, {Sequence: 2, AckedBelow: 1}, {Sequence: 1, AckedBelow: 1},
	} {
		head.SessionID = "w"
		send(t, m, uint64(i+1), head, 1)
	}
	send(t, m, 5, EntryHead{}, 1) // not a command without a client session
	if sum, results := m.value.(*tally).Sum, m.Sessions["w"].CachedResponses; sum != 3 || len(results) != 2 {
		t.Errorf("%d commands were executed and %d results are kept, want 3 and 2", sum, len(results))
	}
}

func TestAllNodesForgetTheSameWritersOfASharedEntry(t *testing.T) {
	apply := func() []byte {
		m := newTally(nil)
		for i := range maxSessions + 5 {
			send(t, m, 1, EntryHead{SessionID: strconv.Itoa(i)}, 1)
		}
		return assert.Must(m.Snapshot())
	}
	if first, second := apply(), apply(); !bytes.Equal(first, second) {
		t.Error("the same log has given two states")
	}
}

func TestACommandIsForgottenExactlyIfItMayHaveBeenExecuted(t *testing.T) {
	for _, c := range []struct {
		since, number uint64
		forgotten     bool
	}{{5, 3, false}, {4, 3, true}, {5, 2, true}} {
		m := newTally(nil)
		w := &clientSession{EvictionWatermark: 5, AckedBelow: 3}
		got := m.applyCommand(w, &logEntry{EntryHead: EntryHead{SinceIndex: c.since, Sequence: c.number}, Command: new(1)}, new(execution))
		if got.Expired != c.forgotten {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}

func TestTheSessionThatWasActiveLongestAgoIsEvicted(t *testing.T) {
	m := newTally(nil)
	for i := range uint64(maxSessions) {
		m.touchSession(strconv.FormatUint(i, 10), &execution{stepInputs: stepInputs{EntryInfo: EntryInfo{Index: i + 1}}})
	}
	m.touchSession("0", &execution{stepInputs: stepInputs{EntryInfo: EntryInfo{Index: maxSessions + 1}}})
	assert.Equal(t, "sessions at the limit", len(m.Sessions), maxSessions)
	further := m.touchSession("new", &execution{stepInputs: stepInputs{EntryInfo: EntryInfo{Index: maxSessions + 2}}})
	assert.Equal(t, "the watermark of a further session", further.EvictionWatermark, 2)
	assert.Equal(t, "sessions afterward", len(m.Sessions), maxSessions)
	assert.Equal(t, "the idle one is evicted", m.Sessions["1"] == nil, true)
	earlier := m.touchSession("0", &execution{stepInputs: stepInputs{EntryInfo: EntryInfo{Index: maxSessions + 3}}})
	assert.Equal(t, "the watermark of an earlier session", earlier.EvictionWatermark, 0)
}

func TestCachedResponsesKeepTheirNumbersAcrossGapsAndAcknowledgments(t *testing.T) {
	var cache responseCache
	for _, seq := range []uint64{5, 6, 7, 1, 2, 9} {
		cache.runFor(seq, 2).add(Response{Result: []byte(strconv.FormatUint(seq, 10))})
	}
	for _, c := range []struct {
		below uint64
		want  string
	}{{0, "-12--567-9-"}, {2, "--2--567-9-"}, {6, "------67-9-"}, {8, "---------9-"}} {
		cache.dropBelow(c.below)
		got := []byte("-----------")
		for seq := range got {
			if r := cache.find(uint64(seq)); r != nil {
				got[seq] = r.result[0]
			}
		}
		assert.Equal(t, "responses", string(got), c.want)
	}
}
