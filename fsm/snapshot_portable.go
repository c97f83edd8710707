package fsm

import (
	"encoding/binary"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
)

// The command line of every release reads an archive with its own Restore, and then sends the file unchanged. So a
// snapshot must pass the checks of 0.3.0, which ignores unknown fields but refuses unknown kinds and states, and
// values beyond its limits. New data therefore goes in new fields. A record that 0.3.0 would refuse all the same
// travels in Record.actual, inside a stand-in of its kind that 0.3.0 accepts and counts.

// portableText is what 0.3.0 allows for the texts of a schedule, and for an encoded quota with its unknown fields.
const portableText = 4 << 10

// portableRecords builds the records of one snapshot that may need a stand-in.
type portableRecords struct {
	v     *View
	names int // how many have been tried for stand-ins
}

func (p *portableRecords) schedule(s *Schedule) *fsmpb.Record {
	rec := &fsmpb.Record{Kind: &fsmpb.Record_Schedule{Schedule: scheduleToPB(s)}}
	accepted := !strings.Contains(s.Name+"-", retrySuffix) && len(s.Cron)+len(s.Timezone)+len(s.User)+len(s.Note) <= portableText
	if accepted || p.v.scalars.set < commandset.PortableArchivesSince {
		return rec
	}
	standIn := &fsmpb.Schedule{Name: p.unusedName(), Cron: "@yearly", Overlap: OverlapForbid, Keep: 1, Paused: true, Driver: &fsmpb.SubmitDriver{}}
	return &fsmpb.Record{Kind: &fsmpb.Record_Schedule{Schedule: standIn}, Actual: rec}
}

func (p *portableRecords) quota(q *Quota) *fsmpb.Record {
	rec := &fsmpb.Record{Kind: &fsmpb.Record_Quota{Quota: q}}
	if proto.Size(q) <= portableText || p.v.scalars.set < commandset.PortableArchivesSince {
		return rec
	}
	return &fsmpb.Record{Kind: &fsmpb.Record_Quota{Quota: &Quota{Queue: p.unusedName()}}, Actual: rec}
}

// unusedName returns a name that no schedule, quota or other stand-in has, because 0.3.0 refuses duplicates.
func (p *portableRecords) unusedName() string {
	for {
		p.names++
		name := "stand-in-" + strconv.Itoa(p.names)
		if _, taken := p.v.Schedule(name); !taken && p.v.Quota(name, "") == nil {
			return name
		}
	}
}

// Earlier releases refuse new kinds of records, and the header has no room for memos. So these travel in batches, inside
// stand-ins that count as requests.

const memosPerRecord = 1000

// memoRecords returns the number of records that writeMemos writes.
func (t *trees) memoRecords() (n int) {
	for _, table := range t.memos {
		n += (table.byAge.Len() + memosPerRecord - 1) / memosPerRecord
	}
	return n
}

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
			standIn := &fsmpb.Request{Id: binary.BigEndian.AppendUint64([]byte("stand-in"), seq), Seq: seq}
			written := out.put(&fsmpb.Record{Kind: &fsmpb.Record_Request{Request: standIn}, Memos: batch})
			batch.Memos = batch.Memos[:0]
			return written
		})
	}
}

// restoreMemos returns what is wrong with a batch, or "" if it has added it.
func (t *trees) restoreMemos(batch *fsmpb.Memos) string {
	table := memoTable(batch.Table)
	if table >= memoTables {
		return "" // of a later release, whose backups the command line must accept
	}
	var value proto.Message = new(fsmpb.Driver)
	if table == requestAnswers {
		value = new(fsmpb.Answer)
	}
	for _, m := range batch.Memos {
		if decoding.Unmarshal(m.Value, value) != nil {
			return "an outcome or an answer cannot be decoded"
		}
		t.addMemo(table, &memo{key: string(m.Key), value: string(m.Value), clockMs: m.ClockMs})
	}
	return ""
}
