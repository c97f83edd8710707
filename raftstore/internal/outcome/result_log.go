package outcome

import (
	"encoding/binary"
	"sort"
	"sync"
)

// This file keeps checksums of the results of a node's latest log entries, so that they can be compared with
// those of another node, or of a replay. A mismatch shows that apply is not deterministic, and at which entry.

const (
	// maxRecords is how many of the latest entries a ResultLog keeps.
	maxRecords = 1 << 16
	// recordSize is the size in bytes of an encoded record: its index and its checksum, both big-endian.
	recordSize = 16
)

// ResultLog holds the checksums of the latest entries that have executed commands. It is safe for concurrent use. The zero
// value is empty.
type ResultLog struct {
	mu      sync.Mutex
	records []record // sorted by index; only ever appended to and trimmed at the front
}

// record is the checksum of all results of the log entry at index.
type record struct{ index, sum uint64 }

// Add records the checksum of the entry at index, which must be higher than all earlier ones. If the log is full, it
// drops the oldest record.
func (l *ResultLog) Add(index, sum uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.records = append(l.records[max(0, len(l.records)-maxRecords+1):], record{index, sum})
}

// Last returns the index of the latest record, or 0 if there is none.
func (l *ResultLog) Last() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.records) == 0 {
		return 0
	}
	return l.records[len(l.records)-1].index
}

// after returns the records with a higher index than the given one. Add never overwrites a record, so the caller can
// read them without the lock.
func (l *ResultLog) after(index uint64) []record {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.records[sort.Search(len(l.records), func(i int) bool { return l.records[i].index > index }):]
}

// Encode returns the records with a higher index than after, in the form that Compare takes.
func (l *ResultLog) Encode(after uint64) []byte {
	records := l.after(after)
	b := make([]byte, 0, recordSize*len(records))
	for _, r := range records {
		b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, r.index), r.sum)
	}
	return b
}

// Compare takes the result of another ResultLog's Encode, and returns the indexes at which the two logs have different
// checksums. Entries that only one of them has are ignored.
func (l *ResultLog) Compare(encoded []byte) (mismatches []uint64) {
	if len(encoded) < recordSize {
		return nil
	}
	local := l.after(binary.BigEndian.Uint64(encoded) - 1)
	// Both lists are sorted, so advance whichever is behind, or both if they are at the same index.
	for len(local) > 0 && len(encoded) >= recordSize {
		mine, other := local[0], record{binary.BigEndian.Uint64(encoded), binary.BigEndian.Uint64(encoded[8:])}
		if mine.index == other.index && mine.sum != other.sum {
			mismatches = append(mismatches, mine.index)
		}
		if mine.index <= other.index {
			local = local[1:]
		}
		if other.index <= mine.index {
			encoded = encoded[recordSize:]
		}
	}
	return mismatches
}
