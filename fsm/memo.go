package fsm

import (
	"slices"

	"github.com/tidwall/btree"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// A memo is an encoded message that is kept for a limited time after the records that it describes are gone, such as
// the outcome of a deleted driver. It is immutable once it is in a table.
type memo struct {
	key, value string
	seq        uint64 // the memo's key in memos.byAge; snapshots keep only the order
	clockMs    int64  // log time when it was added

	// These are copied from the value of an outcome, so that a search need not decode it.
	submittedMs int64
	driverSeq   uint64 // 0 unless it is a driver's
	state       uint8  // an index of DriverStates
}

// newMemo returns the memo for a message and its encoding.
func newMemo(key string, value proto.Message, encoded []byte, clockMs int64) *memo {
	m := &memo{key: key, value: string(encoded), clockMs: clockMs}
	switch p := value.(type) {
	case *fsmpb.Driver:
		m.submittedMs, m.driverSeq = p.SubmittedMs, p.Seq
		m.state = uint8(max(slices.Index(DriverStates, DriverState(p.State)), 0))
	case *fsmpb.App:
		m.submittedMs = p.RegisteredMs
	}
	return m
}

// memoTable identifies a table of memos. Snapshots contain these numbers.
type memoTable uint32

const (
	driverOutcomes   memoTable = iota // by driver id
	namedRunOutcomes                  // by driver id; a separate table, so that other drivers cannot evict them
	requestAnswers                    // by fsmpb.Answer.Id
	tokenUsers                        // by the name of a deleted token
	dailyUsage                        // by day, queue and user; see usage_totals.go
	appOutcomes                       // see keepAppOutcome
	memoTables                        // the number of tables
)

// outcomeTables share the limits of the history. Before commandset.HistorySince, memoLimits applied to them too.
var outcomeTables = []memoTable{driverOutcomes, namedRunOutcomes, appOutcomes}

// memoLimits has the maximum age, in log time, and the maximum size of each table. A full table evicts its oldest memos
// before they expire. The limits decide what the state contains, so changing one needs a new command set.
var memoLimits = [memoTables]struct {
	ageMs int64
	bytes int
}{
	driverOutcomes:   {7 * dayMs, 32 << 20},
	namedRunOutcomes: {7 * dayMs, 32 << 20},
	requestAnswers:   {dayMs, 8 << 20},
	tokenUsers:       {365 * dayMs, 1 << 20},
	// An update makes a memo new again, and can come until its day is UsageDays old. So the table has room for twice that many
	// days, each of which is limited to maxUsageBytesPerDay.
	dailyUsage: {UsageDays * dayMs, 128 << 20},
}

// memoOverhead estimates the memory that a memo needs in the trees, in bytes. It is a constant rather than a
// measurement, because all nodes must evict the same memos.
const memoOverhead = 160

// size returns the bytes that m counts for against the limit of its table.
func (m *memo) size(table memoTable) int {
	size := len(m.key) + len(m.value) + memoOverhead
	if table == namedRunOutcomes {
		size += namedRunOverhead
	}
	return size
}

// memos is one table. Its two trees hold the same memos.
type memos struct {
	byKey orderedMap[string, *memo]
	byAge orderedMap[uint64, *memo] // oldest first
	bytes int                       // the sum of memo.size
}

func newMemos() (tables [memoTables]memos) {
	for i := range tables {
		tables[i] = memos{byKey: btree.NewMap[string, *memo](treeDegree), byAge: btree.NewMap[uint64, *memo](treeDegree)}
	}
	return tables
}

// copyMemos returns a copy-on-write copy of the tables, for a View.
func copyMemos(tables [memoTables]memos) [memoTables]memos {
	for i, m := range tables {
		tables[i] = memos{byKey: asMap(m.byKey).IsoCopy(), byAge: asMap(m.byAge).IsoCopy(), bytes: m.bytes}
	}
	return tables
}

// keepMemo encodes a message and adds it to a table. The bytes go into snapshots, so the encoding must be
// deterministic.
func (t *txn) keepMemo(table memoTable, key string, value proto.Message) {
	encoded, _ := proto.MarshalOptions{Deterministic: true}.Marshal(value) // fails only for invalid UTF-8, which the state lacks
	t.records.addMemo(table, newMemo(key, value, encoded, t.scalars.clockMs))
}

// decode decodes the memo's value.
func (m *memo) decode(into proto.Message) {
	_ = unmarshalOptions.Unmarshal([]byte(m.value), into) // keepMemo has encoded it, or restoreMemos has checked it
}

// addMemo makes m the newest memo of a table, replacing any memo with the same key. The outcome of a driver of a named
// run is also indexed in namedRuns, so that the run stays known for as long as the memo exists.
func (t *trees) addMemo(table memoTable, m *memo) {
	t.deleteMemo(table, m.key)
	tab := &t.memos[table]
	newest, _, _ := tab.byAge.Max()
	m.seq = newest + 1
	tab.byKey.Set(m.key, m)
	tab.byAge.Set(m.seq, m)
	tab.bytes += m.size(table)
	if m.driverSeq != 0 {
		t.outcomesBySeq.Set(m)
	}
	if table == namedRunOutcomes {
		t.indexNamedRun(decodeOutcome(m))
	}
}

// deleteMemo undoes addMemo. It does nothing if the table lacks the key.
func (t *trees) deleteMemo(table memoTable, key string) {
	tab := &t.memos[table]
	m, found := tab.byKey.Get(key) // unlike Delete, Get copies no nodes of the tree
	if !found {
		return
	}
	tab.byKey.Delete(key)
	tab.byAge.Delete(m.seq)
	tab.bytes -= m.size(table)
	if m.driverSeq != 0 {
		t.outcomesBySeq.Delete(m)
	}
	if table == namedRunOutcomes {
		t.unindexNamedRun(decodeOutcome(m))
	}
}

// forgetMemos evicts the oldest memos until each table is within its size limit. It also deletes expired memos, but
// stops after maxRecordsPerEntry of a table, and leaves the rest to later entries.
func (t *txn) forgetMemos() {
	if t.keepsHistory() {
		t.forgetOutcomes()
	}
	for table := range memoTables {
		if t.keepsHistory() && slices.Contains(outcomeTables, table) {
			continue
		}
		tab, limit := &t.records.memos[table], memoLimits[table]
		for n := 0; tab.bytes > 0; n++ {
			_, oldest, _ := tab.byAge.Min()
			expired := t.scalars.clockMs-oldest.clockMs > limit.ageMs
			if tab.bytes <= limit.bytes && (!expired || n >= maxRecordsPerEntry) {
				break
			}
			t.records.deleteMemo(table, oldest.key)
		}
	}
}
