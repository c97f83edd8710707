package storage

import (
	"errors"
	"io/fs"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// overtakenLog fails one read, as a log does if a write overtakes it.
type overtakenLog struct {
	raft.LogStore
	err error
}

func (o *overtakenLog) GetLog(index uint64, l *raft.Log) error {
	if err := o.err; err != nil {
		o.err = nil
		return err
	}
	return o.LogStore.GetLog(index, l)
}

func TestAReadThatAWriteOvertakesIsNotDamage(t *testing.T) {
	store := raft.NewInmemStore()
	assert.NoError(t, store.StoreLog(entry(5)))
	for _, cause := range []error{raft.ErrLogNotFound, fs.ErrClosed} {
		for index, want := range map[uint64]error{4: raft.ErrLogNotFound, 5: nil} {
			log := &ChecksumLog{LogStore: &overtakenLog{store, cause}}
			if err := log.GetLog(index, new(raft.Log)); !errors.Is(err, want) || isDamage(err) {
				t.Errorf("entry %d after %q: got %v, want %v", index, cause, err, want)
			}
		}
	}
}

func TestAReadDoesNotChangeTheResultOfAnEarlierOne(t *testing.T) {
	for _, kind := range []LogKind{WAL, Bolt} {
		n := newMember(t, kind, "", 1024)
		var l raft.Log
		assert.NoError(t, errors.Join(n.append(1, 2, 2, 10), n.Files.Log.GetLog(1, &l)))
		earlier := l
		assert.NoError(t, n.Files.Log.GetLog(2, &l))
		if err := format.VerifyChecksum(&earlier); err != nil {
			t.Errorf("%s: entry 1 has become %q", kind, earlier.Data)
		}
	}
}

// The log has many segments or pages, and is read meanwhile.
func TestDeletionsRemoveExactlyTheirRange(t *testing.T) {
	for _, kind := range []LogKind{WAL, Bolt} {
		n := newMember(t, kind, "", 1024)
		dice := rand.New(rand.NewPCG(1, 0))
		want := logRange{1, 1}
		for round := range 10 {
			for range 40 {
				assert.NoError(t, n.append(1, want.last+1, want.last+3, dice.IntN(800)))
				want.last += 3
			}
			was := want
			want = logRange{was.first + dice.Uint64N(60), was.last - dice.Uint64N(40)}
			var reader sync.WaitGroup
			reader.Go(func() {
				for i := was.first; i <= was.last; i++ {
					if err := n.Log.GetLog(i, new(raft.Log)); isDamage(err) {
						t.Error(err)
					}
				}
			})
			err := errors.Join(n.Log.DeleteRange(want.last+1, was.last), n.Log.DeleteRange(was.first, want.first-1))
			reader.Wait()
			assert.NoError(t, err)
			for i := was.first; i <= was.last; i++ {
				if err := n.Log.GetLog(i, new(raft.Log)); (err == nil) != (i >= want.first && i <= want.last) {
					t.Fatalf("%s, round %d: entry %d of %v: %v", kind, round, i, want, err)
				}
			}
			assert.NoError(t, errors.Join(n.snapshot(1, want.first, "n1"), n.restart()))
		}
	}
}

func TestAChangedEntryIsNeitherStoredNorRead(t *testing.T) {
	for name, change := range map[string]func(*raft.Log){
		"index": func(l *raft.Log) { l.Index++ },
		"term":  func(l *raft.Log) { l.Term++ },
		"type":  func(l *raft.Log) { l.Type = raft.LogNoop },
		"kind":  func(l *raft.Log) { l.Extensions[0] = format.EntryNoOp },
		"data":  func(l *raft.Log) { l.Data[0]++ },
	} {
		log, l := &ChecksumLog{LogStore: raft.NewInmemStore(), checksumsRequired: true}, entry(1)
		format.AddChecksum(l)
		change(l)
		if err := log.StoreLog(l); !errors.Is(err, errs.ErrChecksum) || extent(log).last != 0 {
			t.Errorf("storing another %s: got %v, want ErrChecksum and an empty log", name, err)
		}
		assert.NoError(t, log.LogStore.StoreLog(l))
		if err := log.GetLog(l.Index, new(raft.Log)); !isDamage(err) {
			t.Errorf("reading another %s: got %v, want a DamagedError", name, err)
		}
	}
}

func TestAnEntryThatIsMissingMisplacedOrWithoutItsChecksumIsDamage(t *testing.T) {
	store := raft.NewInmemStore() // it keeps the pointers
	log := (&Dir{Keys: keyring(t, "")}).lowerLayers(logPaths[Bolt], emptyLog{store}).Log
	entries := []*raft.Log{entry(1), entry(3), entry(4), entry(5)}
	assert.NoError(t, log.StoreLogs(entries))
	*entries[1] = *entries[0]
	entries[2].Extensions = nil
	entries[3].Extensions = []byte{format.EntryEncrypted}
	for index := uint64(2); index <= 5; index++ {
		if err := log.GetLog(index, new(raft.Log)); !isDamage(err) || strings.Contains(err.Error(), "runtime error") {
			t.Errorf("entry %d: got %v, want a DamagedError", index, err)
		}
	}
}

func TestALogWithImpossibleEndsIsDamage(t *testing.T) {
	for _, ends := range []logRange{{3, 2}, {0, 1}} {
		files := LogFiles{Log: &ChecksumLog{LogStore: logWithEnds{raft.NewInmemStore(), ends}}}
		if err := files.Check(); !isDamage(err) {
			t.Errorf("with the entries %v: got %v, want a DamagedError", ends, err)
		}
	}
}

type logWithEnds struct {
	raft.LogStore
	ends logRange
}

func (l logWithEnds) FirstIndex() (uint64, error) { return l.ends.first, nil }
func (l logWithEnds) LastIndex() (uint64, error)  { return l.ends.last, nil }
