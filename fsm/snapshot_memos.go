package fsm

import (
	"encoding/binary"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// Readers refuse new kinds of records, and the header has no room for memos. So memos travel in batches, in
// Record.Memos of stand-ins that count as requests.

// memosPerRecord is the maximum size of a batch.
const memosPerRecord = 1000

// memoRecords returns the number of records that writeMemos writes.
func (t *trees) memoRecords() (n int) {
	for _, table := range t.memos {
		n += (table.byAge.Len() + memosPerRecord - 1) / memosPerRecord
	}
	return n
}

// writeMemos writes all tables of memos, each oldest first. restoreMemos adds them in the same order, which preserves
// the order of eviction.
func (t *trees) writeMemos(out *recordWriter) {
	seq := uint64(1 << 62) // beyond that of any request
	for table := range memoTables {
		batch := &fsmpb.Memos{Table: uint32(table)}
		left := t.memos[table].byAge.Len()
		t.memos[table].byAge.Scan(func(_ uint64, m *memo) bool {
			batch.Memos = append(batch.Memos, &fsmpb.Memo{Key: []byte(m.key), Value: []byte(m.value), ClockMs: m.clockMs})
			left--
			if left > 0 && len(batch.Memos) < memosPerRecord {
				return true
			}
			seq++
			written := out.put(&fsmpb.Record{Kind: standIn(seq), Memos: batch})
			batch.Memos = batch.Memos[:0]
			return written
		})
	}
}

// standIn returns the request that earlier releases see in a record whose real content they don't know. seq must be unique.
func standIn(seq uint64) *fsmpb.Record_Request {
	// The eight letters and the eight bytes of seq make an id of the length of a RequestID.
	return &fsmpb.Record_Request{Request: &fsmpb.Request{Id: binary.BigEndian.AppendUint64([]byte("stand-in"), seq), Seq: seq}}
}

// restoreMemos adds a batch of memos. It returns what is wrong with the batch, or "" if it is valid.
func (t *trees) restoreMemos(batch *fsmpb.Memos) string {
	table := memoTable(batch.Table)
	if table >= memoTables {
		return "" // written by a later release, whose backups the command line must accept
	}
	var value proto.Message
	switch table {
	case requestAnswers:
		value = new(fsmpb.Answer)
	case tokenUsers:
		value = new(Token)
	case dailyUsage:
		value = new(DailyUsage)
	case appOutcomes:
		value = new(fsmpb.App)
	default:
		value = new(fsmpb.Driver)
	}
	for _, m := range batch.Memos {
		if unmarshalOptions.Unmarshal(m.Value, value) != nil {
			return "an outcome or an answer cannot be decoded"
		}
		t.addMemo(table, newMemo(string(m.Key), value, m.Value, m.ClockMs))
	}
	return ""
}
