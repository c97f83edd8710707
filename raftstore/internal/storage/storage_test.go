package storage

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// entry returns an entry as raft creates it.
func entry(index uint64) *raft.Log {
	return &raft.Log{Index: index, Term: 3, Data: fmt.Appendf(nil, "command %d", index)}
}

func fill(t *testing.T, s *LogFiles, first, last uint64) {
	t.Helper()
	for i := first; i <= last; i++ {
		if err := s.Log.StoreLog(entry(i)); err != nil {
			t.Fatal(err)
		}
	}
}

// holds checks that the log has exactly these entries, and that the vote is the
// one cast by vote.
func holds(t *testing.T, s *LogFiles, first, last uint64) {
	t.Helper()
	if f, _ := s.Log.FirstIndex(); f != first {
		t.Errorf("first entry %d, want %d", f, first)
	}
	if l, _ := s.Log.LastIndex(); l != last {
		t.Errorf("last entry %d, want %d", l, last)
	}
	for i := first; i <= last; i++ {
		var l raft.Log
		err := s.Log.GetLog(i, &l)
		assert.ErrorIs(t, fmt.Sprintf("reading entry %v", i), err, nil)
		if !bytes.Equal(l.Data, entry(i).Data) {
			t.Fatalf("the data of entry %v: got %q, want %q", i, l.Data, entry(i).Data)
		}
		assert.Equal(t, fmt.Sprintf("the term of entry %v", i), l.Term, 3)
	}
	r := s.Stable.rec
	assert.Equal(t, "the current term", r.term, 7)
	assert.Equal(t, "the term of the vote", r.voteTerm, 7)
	assert.Equal(t, "the candidate of the vote", string(r.candidate), "n2")
}

func vote(t *testing.T, s *LogFiles) {
	t.Helper()
	if err := errors.Join(s.Stable.SetUint64([]byte(keyTerm), 7), s.Stable.SetUint64([]byte(keyVoteTerm), 7)); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Stable.GetUint64([]byte(keyVoteTerm)); err == nil {
		t.Error("half a vote shows")
	}
	if err := s.Stable.Set([]byte(keyCandidate), []byte("n2")); err != nil {
		t.Fatal(err)
	}
}

// Flipping a bit in node.json may leave valid JSON, for example with a different
// log name.
func TestADamagedNodeFileIsNoticed(t *testing.T) {
	path := fastDir(t)
	open := func() (NodeInfo, error) {
		d, err := OpenDir(path, "n1", &Keyring{})
		if err != nil {
			return NodeInfo{}, err
		}
		defer d.Close()
		return d.meta, nil
	}
	_, err := open()
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(path, metaFile)
	good, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for bit := range 8 * len(good) {
		bad := bytes.Clone(good)
		bad[bit/8] ^= 1 << (bit % 8)
		if err := os.WriteFile(file, bad, 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := open(); !isDamage(err) {
			t.Errorf("%s is taken for %+v, %v", bad, got, err)
		}
	}
}

// A directory in format 1 is converted. Later, the log can move to another store and back.
func TestLogMovesFromStoreToStore(t *testing.T) {
	path := filepath.Join(fastDir(t), "n1")
	var entries []*raft.Log
	for i := range uint64(300) {
		entries = append(entries, entry(401+i))
	}
	writeFormat1(t, path, infoOfFirstRelease, entries, voteRecord{term: 7, voteTerm: 7, candidate: []byte("n2")})
	d, err := OpenDir(path, "n1", &Keyring{})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	open := func(kind LogKind) *LogFiles {
		t.Helper()
		s, err := d.openChecked(kind, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		s.Log.onDamage = func(err error) { t.Error(err) }
		return s
	}
	last := uint64(700)
	for _, kind := range []LogKind{WAL, Bolt, WAL, WAL} {
		s := open(kind)
		holds(t, s, 401, last)
		fill(t, s, last+1, last+1)
		last++
		s.Close()
		assert.Equal(t, fmt.Sprintf("the kind of log after the move to %v", kind), d.meta.Log, kind)
		assert.Equal(t, fmt.Sprintf("whether the log of format 1 exists after the move to %v", kind), d.hasFile(format1Log), false)
		assert.Equal(t, fmt.Sprintf("whether the votes of format 1 exist after the move to %v", kind), d.hasFile(format1Votes), false)
		assert.Equal(t, fmt.Sprintf("whether a WAL exists after the move to %v", kind), d.hasFile(logPaths[WAL]), kind == WAL)
		assert.Equal(t, fmt.Sprintf("whether a Bolt log exists after the move to %v", kind), d.hasFile(logPaths[Bolt]), kind == Bolt)
	}
	if d.meta.LostData {
		t.Error("it believes that it has lost data")
	}
}

// hasFile reports whether the directory may contain name. An error other than a missing file counts as yes.
func (d *Dir) hasFile(name string) bool {
	_, err := os.Stat(filepath.Join(d.Path, name))
	return !errors.Is(err, fs.ErrNotExist)
}
