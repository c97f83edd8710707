package outcome

import (
	"bytes"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// logModel says what a Log must hold. It knows nothing of segments, except how much has been written to the open one.
type logModel struct {
	stored   []Record // every record that Add has accepted, oldest first
	first    uint64   // the highest argument of DropBefore
	unsynced int      // how many records at the end of stored a crash may damage
	tailSize int      // 0 if no segment is open
}

// get returns the latest record for an index.
func (m *logModel) get(index uint64) (found Record, ok bool) {
	for _, r := range m.stored {
		if r.Index == index && index >= m.first {
			found, ok = r, true
		}
	}
	found.Led = ok && slices.ContainsFunc(m.stored, func(r Record) bool { return r.Led && r.Version == found.Version && r.Index >= index })
	return found, ok
}

func (m *logModel) lastIndex() (last uint64) {
	for _, r := range m.stored {
		if r.Index >= m.first {
			last = max(last, r.Index)
		}
	}
	return last
}

func (m *logModel) add(r Record) (conflicting *Record) {
	known, ok := m.get(r.Index)
	same := bytes.Equal(known.Outcomes, r.Outcomes)
	switch {
	case !ok, known.Term != r.Term: // another entry
	case r.Version < known.Version && (same || !known.Led): // the lowest version counts
	case !same:
		return &known
	case r.Version == known.Version && r.Led && !known.Led:
	default:
		return nil
	}
	m.stored = append(m.stored, r)
	m.unsynced++
	m.tailSize += encodedSize(r)
	return nil
}

func encodedSize(r Record) int { return headerSize + len(r.Outcomes) }

// summary identifies a record of this test, whose different outcomes all have different lengths.
func summary(r *Record) string {
	if r == nil {
		return "none"
	}
	return fmt.Sprintf("{index %d, term %d, version %d, led %t, %d bytes}", r.Index, r.Term, r.Version, r.Led, len(r.Outcomes))
}

// logTrial does the same to a Log and to its model.
type logTrial struct {
	*rand.Rand
	t     *testing.T
	dir   string
	log   *Log
	model logModel
	lists []List
}

func (x *logTrial) add() {
	m := &x.model
	next := max(m.lastIndex()+1, m.first)
	r := Record{Index: next, Term: 1, Version: 1 + x.Uint32N(2), Led: x.IntN(8) == 0, Outcomes: x.lists[x.IntN(len(x.lists))]}
	switch x.IntN(8) {
	case 0: // leaves a gap
		r.Index += x.Uint64N(4)
	case 1: // a recovery reuses an index
		r.Index = m.first + x.Uint64N(next-m.first+1)
		r.Term = 2
	case 2, 3: // fills a gap, repeats a record or contradicts it
		r.Index = m.first + x.Uint64N(next-m.first+1)
		if known, ok := m.get(r.Index); ok && x.IntN(2) == 0 {
			r.Outcomes = known.Outcomes
		}
	}
	assert.Equal(x.t, "the conflict with "+summary(&r), summary(x.log.Add(r)), summary(m.add(r)))
}

func (x *logTrial) sync() {
	x.log.Sync()
	x.model.unsynced = 0
	if x.model.tailSize >= segmentSize {
		x.model.tailSize = 0
	}
}

// drop often picks a point near the end, where it meets the last index of a segment.
func (x *logTrial) drop() {
	m := &x.model
	kept := max(m.lastIndex()+1, m.first) - m.first
	if x.IntN(3) == 0 {
		m.first += kept - min(kept, x.Uint64N(3))
	} else {
		m.first += x.Uint64N(kept/2 + 1)
	}
	x.log.DropBefore(m.first)
	x.checkOldestFile()
	// A record that is lost from the files might be dropped before the next restart would miss it.
	restarted := assert.Must(Open(x.dir, slog.New(slog.DiscardHandler)))
	restarted.Close()
	restarted.DropBefore(m.first)
	x.checkGet(restarted)
}

// reopen may first cut off a part of what has not been synced.
func (x *logTrial) reopen() {
	m := &x.model
	x.log.Close()
	if m.unsynced > 0 && x.IntN(2) == 0 {
		intact := len(m.stored) - 1 - x.IntN(m.unsynced)
		for _, r := range m.stored[intact:] {
			m.tailSize -= encodedSize(r)
		}
		files := x.files()
		assert.NoError(x.t, os.Truncate(files[len(files)-1], int64(m.tailSize+x.IntN(encodedSize(m.stored[intact])))))
		m.stored = m.stored[:intact]
	}
	m.unsynced, m.tailSize = 0, 0
	x.log = openLog(x.t, x.dir)
	x.log.DropBefore(m.first) // the files may still have some of the dropped records
	x.checkOldestFile()
}

// files returns the paths of the segments, oldest first.
func (x *logTrial) files() []string {
	files := assert.Must(filepath.Glob(filepath.Join(x.dir, segmentPrefix+"*")))
	slices.SortStableFunc(files, func(a, b string) int { return len(a) - len(b) })
	return files
}

// checkOldestFile looks no further, because DropBefore deletes segments only in their order.
func (x *logTrial) checkOldestFile() {
	files := x.files()
	if len(files) == 0 || (len(files) == 1 && x.model.tailSize > 0) {
		return
	}
	if !slices.ContainsFunc(Decode(assert.Must(os.ReadFile(files[0]))), func(r Record) bool { return r.Index >= x.model.first }) {
		x.t.Errorf("%s has no record from index %d on, want it deleted", filepath.Base(files[0]), x.model.first)
	}
}

func (x *logTrial) checkOpenFile() {
	if x.model.tailSize > 0 {
		files := x.files()
		assert.Equal(x.t, "the size of the newest file", assert.Must(os.Stat(files[len(files)-1])).Size(), int64(x.model.tailSize))
	}
}

func (x *logTrial) checkGet(l *Log) {
	m := &x.model
	assert.Equal(x.t, "LastIndex", l.LastIndex(), m.lastIndex())
	for index := m.first - 1; index <= m.lastIndex()+1; index++ {
		want, known := m.get(index)
		for term := uint64(1); term <= 2; term++ {
			got, ok := l.Get(index, term)
			assert.Equal(x.t, fmt.Sprintf("whether Get(%d, %d) finds a record", index, term), ok, known && want.Term == term)
			if ok {
				assert.Equal(x.t, "the result of Get", summary(&got), summary(&want))
			}
		}
	}
}

func (x *logTrial) checkEncode() {
	m := &x.model
	after := m.first - 1 + x.Uint64N(5)
	last := after + x.Uint64N(10)
	var want []byte
	wantEnd := last
	for index := after + 1; index <= wantEnd; index++ {
		if r, ok := m.get(index); ok && len(want) >= PageSize {
			wantEnd = index - 1
		} else if ok {
			want = r.AppendTo(want)
		}
	}
	if got, end := x.log.Encode(after, last); !bytes.Equal(got, want) || end != wantEnd {
		x.t.Errorf("Encode(%d, %d): %d bytes up to index %d, want the model's %d up to %d", after, last, len(got), end, len(want), wantEnd)
	}
}

func TestALogAgreesWithItsModelThroughDropsRestartsAndTornWrites(t *testing.T) {
	small := []List{listOf(book), listOf(book, Command{Refused: true})}
	large := listOf(Command{Messages: Messages(strings.Repeat("8 bytes.", segmentSize/8/5))})
	for seed := range uint64(12) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			x := &logTrial{Rand: rand.New(rand.NewPCG(seed, 0)), t: t, dir: t.TempDir(), model: logModel{first: 1}, lists: small}
			x.log = openLog(t, x.dir)
			// Restarts end most segments. With every third seed, they are rare, and segments fill up instead.
			restarts := 12
			if seed%3 == 0 {
				x.lists = []List{small[0], large}
				restarts = 2
			}
			for step := range 200 {
				switch n := x.IntN(100); {
				case n < restarts:
					x.reopen()
				case n < restarts+8:
					x.drop()
				case n < restarts+28:
					x.sync()
				default:
					x.add()
				}
				x.checkOpenFile()
				x.checkGet(x.log)
				x.checkEncode()
				if t.Failed() {
					t.Fatalf("the log differs from its model after step %d", step)
				}
			}
		})
	}
}
