package fsm

import (
	"github.com/tidwall/btree"
	"google.golang.org/protobuf/proto"
)

// A memo is an encoded message that is kept for a limited time, after the records that it describes are gone.
type memo struct {
	key, value string
	seq        uint64 // orders the table; not stored
	clockMs    int64  // log time when it was added
}

// memoTable identifies a table of memos. Snapshots contain these numbers.
type memoTable uint32

const (
	driverOutcomes   memoTable = iota // by driver id
	namedRunOutcomes                  // likewise; apart, so that other drivers cannot push them out
	requestAnswers                    // by fsmpb.Answer.Id
	memoTables
)

// memoLimits are part of the log's contract. A table that is full drops its oldest memos early.
var memoLimits = [memoTables]struct {
	ageMs int64
	bytes int
}{
	driverOutcomes:   {7 * dayMs, 32 << 20},
	namedRunOutcomes: {7 * dayMs, 32 << 20},
	requestAnswers:   {dayMs, 8 << 20},
}

// memoOverhead is the memory that a memo needs in the trees, in bytes.
const memoOverhead = 160

func (m *memo) size(table memoTable) int {
	size := len(m.key) + len(m.value) + memoOverhead
	if table == namedRunOutcomes {
		size += namedRunOverhead
	}
	return size
}

// memos is one table.
type memos struct {
	byKey orderedMap[string, *memo]
	byAge orderedMap[uint64, *memo]
	bytes int
}

func newMemos() (tables [memoTables]memos) {
	for i := range tables {
		tables[i] = memos{byKey: btree.NewMap[string, *memo](treeDegree), byAge: btree.NewMap[uint64, *memo](treeDegree)}
	}
	return tables
}

func copyMemos(tables [memoTables]memos) [memoTables]memos {
	for i, m := range tables {
		tables[i] = memos{byKey: asMap(m.byKey).IsoCopy(), byAge: asMap(m.byAge).IsoCopy(), bytes: m.bytes}
	}
	return tables
}

// keepMemo adds a message to a table.
func (t *txn) keepMemo(table memoTable, key string, value proto.Message) {
	encoded, _ := proto.MarshalOptions{Deterministic: true}.Marshal(value) // the state has only valid UTF-8
	t.records.addMemo(table, &memo{key: key, value: string(encoded), clockMs: t.scalars.clockMs})
}

func (m *memo) decode(into proto.Message) {
	_ = decoding.Unmarshal([]byte(m.value), into) // keepMemo has encoded it, or restoreMemos has checked it
}

// addMemo makes m the newest memo of a table, in place of any with its key.
func (t *trees) addMemo(table memoTable, m *memo) {
	t.deleteMemo(table, m.key)
	in := &t.memos[table]
	newest, _, _ := in.byAge.Max()
	m.seq = newest + 1
	in.byKey.Set(m.key, m)
	in.byAge.Set(m.seq, m)
	in.bytes += m.size(table)
	if table == namedRunOutcomes {
		t.indexNamedRun(decodeOutcome(m))
	}
}

func (t *trees) deleteMemo(table memoTable, key string) {
	in := &t.memos[table]
	m, found := in.byKey.Get(key) // unlike Delete, it copies no nodes
	if !found {
		return
	}
	in.byKey.Delete(key)
	in.byAge.Delete(m.seq)
	in.bytes -= m.size(table)
	if table == namedRunOutcomes {
		t.unindexNamedRun(decodeOutcome(m))
	}
}

// forgetMemos deletes the memos for which there is no room, and some of those that have expired. Later entries delete the rest.
func (t *txn) forgetMemos() {
	for table := range memoTables {
		in, limit := &t.records.memos[table], memoLimits[table]
		for n := 0; in.bytes > 0; n++ {
			_, oldest, _ := in.byAge.Min()
			expired := t.scalars.clockMs-oldest.clockMs > limit.ageMs
			if in.bytes <= limit.bytes && (!expired || n >= forgetAtOnce) {
				break
			}
			t.records.deleteMemo(table, oldest.key)
		}
	}
}
