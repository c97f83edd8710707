// Package resultlog keeps checksums of the results of a node's latest log entries, so that they can be compared with
// those of another node, or of a replay.
package resultlog

import (
	"encoding/binary"
	"sort"
	"sync"
)

const (
	// retained is how many entries a Log keeps.
	retained = 1 << 16
	// recordSize is the size of an encoded record.
	recordSize = 16
)

// Log is safe for concurrent use. The zero value is empty.
type Log struct {
	mu      sync.Mutex
	records []record // by index
}

type record struct{ index, sum uint64 }

// Add records the checksum of an entry.
func (l *Log) Add(index, sum uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.records = append(l.records[max(0, len(l.records)-retained+1):], record{index, sum})
}

// Last returns the index of the latest entry, or 0.
func (l *Log) Last() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.records) == 0 {
		return 0
	}
	return l.records[len(l.records)-1].index
}

// after returns the records after an index. They never change, so the caller needs no lock.
func (l *Log) after(index uint64) []record {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.records[sort.Search(len(l.records), func(i int) bool { return l.records[i].index > index }):]
}

// Encode returns the checksums after an index, for Compare.
func (l *Log) Encode(after uint64) []byte {
	records := l.after(after)
	b := make([]byte, 0, recordSize*len(records))
	for _, r := range records {
		b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, r.index), r.sum)
	}
	return b
}

// Compare returns the indexes at which another Log has other checksums. Entries that only one of them has are ignored.
func (l *Log) Compare(encoded []byte) (differ []uint64) {
	if len(encoded) < recordSize {
		return nil
	}
	own := l.after(binary.BigEndian.Uint64(encoded) - 1)
	for len(own) > 0 && len(encoded) >= recordSize {
		mine, other := own[0], record{binary.BigEndian.Uint64(encoded), binary.BigEndian.Uint64(encoded[8:])}
		if mine.index == other.index && mine.sum != other.sum {
			differ = append(differ, mine.index)
		}
		if mine.index <= other.index {
			own = own[1:]
		}
		if other.index <= mine.index {
			encoded = encoded[recordSize:]
		}
	}
	return differ
}
