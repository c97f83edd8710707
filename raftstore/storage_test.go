package raftstore

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"
)

func writeText(text string) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := io.WriteString(w, text)
		return err
	}
}

// If a byte of a snapshot is lost or changed in transit, both storing and reading
// it fail.
func TestDamagedStreamsAreNoticed(t *testing.T) {
	for _, c := range []*metadata{nil, {Cluster: "c", Version: 2, Voteless: []string{"n4"}}} {
		var whole bytes.Buffer
		if err := writeStream(&whole, c, writeText("some state")); err != nil {
			t.Fatal(err)
		}
		read := func(b []byte) (string, error) {
			var check streamCheck
			for _, part := range bytes.SplitAfter(b, []byte("s")) { // in arbitrary pieces
				check.Write(part)
			}
			h, r, err := openStream(bytes.NewReader(b))
			if err != nil {
				return "", err
			}
			state, err := io.ReadAll(r)
			if stored := check.check(); (stored == nil) != (err == nil) {
				t.Errorf("% x: stored with %v, read with %v", b, stored, err)
			}
			if c != nil && err == nil && !h.metadata.equal(c) {
				t.Errorf("metadata %+v", h.metadata)
			}
			return string(state), err
		}
		if got, err := read(whole.Bytes()); err != nil || got != "some state" {
			t.Fatalf("%q, %v", got, err)
		}
		if c == nil {
			continue // format 1 has no checksum
		}
		for i := range whole.Len() {
			if i >= 8 && i < streamFixed {
				continue // index and term, which the store fills in
			}
			b := bytes.Clone(whole.Bytes())
			b[i] ^= 4
			if got, err := read(b); err == nil {
				t.Errorf("byte %d changed, and %q was read", i, got)
			}
			if _, err := read(whole.Bytes()[:i]); err == nil {
				t.Errorf("%d of %d bytes were taken for all", i, whole.Len())
			}
		}
	}
}

// entry returns an entry as raft creates it.
func entry(index uint64) *raft.Log {
	return &raft.Log{Index: index, Term: 3, Data: fmt.Appendf(nil, "command %d", index)}
}

func fill(t *testing.T, s *storage, first, last uint64) {
	t.Helper()
	for i := first; i <= last; i++ {
		if err := s.log.StoreLog(entry(i)); err != nil {
			t.Fatal(err)
		}
	}
}

// holds checks that the log has exactly these entries, and that the vote is the
// one cast by vote.
func holds(t *testing.T, s *storage, first, last uint64) {
	t.Helper()
	if f, _ := s.log.FirstIndex(); f != first {
		t.Errorf("first entry %d, want %d", f, first)
	}
	if l, _ := s.log.LastIndex(); l != last {
		t.Errorf("last entry %d, want %d", l, last)
	}
	for i := first; i <= last; i++ {
		var l raft.Log
		if err := s.log.GetLog(i, &l); err != nil || !bytes.Equal(l.Data, entry(i).Data) || l.Term != 3 {
			t.Fatalf("entry %d: %+v, %v", i, l, err)
		}
	}
	if r := s.votes.rec; r.term != 7 || r.voteTerm != 7 || string(r.candidate) != "n2" {
		t.Errorf("vote %+v", r)
	}
}

func vote(t *testing.T, s *storage) {
	t.Helper()
	if err := errors.Join(s.votes.SetUint64([]byte(keyTerm), 7), s.votes.SetUint64([]byte(keyVoteTerm), 7)); err != nil {
		t.Fatal(err)
	}
	if _, err := s.votes.GetUint64([]byte(keyVoteTerm)); err == nil {
		t.Error("half a vote shows")
	}
	if err := s.votes.Set([]byte(keyCandidate), []byte("n2")); err != nil {
		t.Fatal(err)
	}
}

// Flipping a bit in node.json may leave valid JSON, for example with a different
// log name.
func TestADamagedNodeFileIsNoticed(t *testing.T) {
	path := t.TempDir()
	open := func() (nodeMeta, error) {
		d, err := openDataDir(path, "n1", &keyring{})
		if err != nil {
			return nodeMeta{}, err
		}
		defer d.close()
		return d.meta, nil
	}
	want, err := open()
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
		var damaged *DamagedError
		if got, err := open(); err == nil && got != want || err != nil && !errors.As(err, &damaged) {
			t.Errorf("%s is taken for %+v, %v", bad, got, err)
		}
	}
}

// The directory of an earlier release stays unchanged until the cluster has an id,
// and is then converted. Later, the log can move to another store and back.
func TestLogMovesFromStoreToStore(t *testing.T) {
	path := filepath.Join(t.TempDir(), "n1")
	if err := os.Mkdir(path, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(path, metaFile), []byte(`{"format":1,"node_id":"n1"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(path, format1Log), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	d, err := openDataDir(path, "n1", &keyring{})
	if err != nil {
		t.Fatal(err)
	}
	defer d.close()
	open := func(kind LogStore, sealed bool) *storage {
		t.Helper()
		s, err := d.openStorage(kind, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		s.log.checksums, s.log.damaged = new(atomic.Bool), func(err error) { t.Error(err) }
		s.log.checksums.Store(sealed)
		return s
	}
	s := open(WAL, false)
	vote(t, s)
	fill(t, s, 1, 700)
	if err := s.log.DeleteRange(1, 400); err != nil {
		t.Fatal(err)
	}
	s.close()
	s = open(WAL, false)
	holds(t, s, 401, 700)
	s.close()
	if d.meta.Format != 1 || d.has("wal") {
		t.Fatalf("converted too early: %+v", d.meta)
	}
	if err := d.update(func(m *nodeMeta) { m.Cluster = "c" }); err != nil {
		t.Fatal(err)
	}
	last := uint64(700)
	for _, kind := range []LogStore{WAL, Bolt, WAL, WAL} {
		s = open(kind, true)
		holds(t, s, 401, last)
		fill(t, s, last+1, last+1)
		last++
		s.close()
		if d.meta.Log != kind || d.has(format1Log) || d.has(format1Votes) || d.has(logPaths[WAL]) != (kind == WAL) || d.has(logPaths[Bolt]) != (kind == Bolt) {
			t.Errorf("after %s: %+v", kind, d.meta)
		}
	}
	if d.meta.Forgot {
		t.Error("it believes that it has lost data")
	}
}

// No matter which byte of a log changes, an entry is either correct or refused.
func TestDamagedLogsGiveNothingWrong(t *testing.T) {
	for _, kind := range []LogStore{WAL, Bolt} {
		t.Run(string(kind), func(t *testing.T) {
			d, err := openDataDir(filepath.Join(t.TempDir(), "n1"), "n1", &keyring{})
			if err != nil {
				t.Fatal(err)
			}
			defer d.close()
			var damage error
			open := func() (*storage, error) {
				s, err := d.openStorage(kind, slog.New(slog.DiscardHandler))
				if err == nil {
					s.log.checksums, s.log.damaged = new(atomic.Bool), func(err error) { damage = err }
					s.log.checksums.Store(true)
				}
				return s, err
			}
			s, err := open()
			if err != nil {
				t.Fatal(err)
			}
			vote(t, s)
			fill(t, s, 1, 3)
			s.close()
			file := filepath.Join(d.path, logPaths[kind])
			if kind == WAL {
				segments, _ := filepath.Glob(filepath.Join(file, "*.wal"))
				file = segments[0]
			}
			good, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			at := bytes.Index(good, []byte("command 2"))
			for i := at - 30; i < at+20; i++ {
				bad := bytes.Clone(good)
				bad[i] ^= 1
				if err := os.WriteFile(file, bad, 0o600); err != nil {
					t.Fatal(err)
				}
				s, err := open()
				if err != nil {
					var damaged *DamagedError
					if !errors.As(err, &damaged) {
						t.Errorf("byte %d: %v", i, err)
					}
					continue
				}
				for n := uint64(1); n <= 3; n++ {
					damage = nil
					var l raft.Log
					if err := s.log.GetLog(n, &l); err == nil && !bytes.Equal(l.Data, entry(n).Data) {
						t.Errorf("byte %d: entry %d is %q", i, n, l.Data)
					} else if err != nil && !errors.Is(err, raft.ErrLogNotFound) && damage == nil {
						t.Errorf("byte %d: the node is not told of %v", i, err)
					}
				}
				s.close()
			}
		})
	}
}

// A node that dies while it removes an old snapshot starts again.
func TestAHalfRemovedSnapshotIsNoDamage(t *testing.T) {
	d, err := openDataDir(t.TempDir(), "n1", &keyring{})
	if err != nil {
		t.Fatal(err)
	}
	defer d.close()
	cfg := Config{Logger: slog.New(slog.DiscardHandler), SnapshotRetain: 1}
	cfg.Hooks.Disk = func(op DiskOp, write func() error) error {
		if op.Kind != "remove" {
			return write()
		}
		left, err := filepath.Glob(filepath.Join(d.path, snapshotsDir, "2-1-*", stateFile))
		if err != nil || len(left) != 1 {
			t.Fatalf("%q, %v", left, err)
		}
		return errors.Join(errors.New("power failure"), os.Remove(left[0]))
	}
	s, err := d.openSnapshots(cfg)
	if err != nil {
		t.Fatal(err)
	}
	_, trans := raft.NewInmemTransport("")
	defer trans.Close()
	for index := uint64(1); index <= 2; index++ {
		sink, err := s.Create(1, index, 2, raft.Configuration{}, 1, trans)
		if err != nil {
			t.Fatal(err)
		}
		if err := writeStream(sink, &metadata{Cluster: "c"}, writeText("state")); err != nil {
			t.Fatal(err)
		}
		if err := sink.Close(); err != nil {
			t.Errorf("snapshot %d failed because of an old one: %v", index, err)
		}
	}
	cfg.Hooks = Hooks{}
	if s, err = d.openSnapshots(cfg); err != nil {
		t.Fatal(err)
	}
	if list, err := s.List(); err != nil || len(list) != 1 || list[0].Index != 2 {
		t.Errorf("%+v, %v", list, err)
	}
}

// raft believes that a snapshot failed, so the next start must not find it.
func TestAFailedSnapshotIsNotThere(t *testing.T) {
	d, err := openDataDir(t.TempDir(), "n1", &keyring{})
	if err != nil {
		t.Fatal(err)
	}
	defer d.close()
	s, err := d.openSnapshots(Config{Logger: slog.New(slog.DiscardHandler), SnapshotRetain: 2})
	if err != nil {
		t.Fatal(err)
	}
	_, trans := raft.NewInmemTransport("")
	defer trans.Close()
	sink, err := s.Create(1, 7, 2, raft.Configuration{}, 1, trans)
	if err != nil {
		t.Fatal(err)
	}
	if err := writeStream(sink, &metadata{Cluster: "c"}, writeText("state")); err != nil {
		t.Fatal(err)
	}
	inTheWay := filepath.Join(d.path, snapshotsDir, sink.ID()+".tmp", descriptionSum)
	if err := os.Mkdir(inTheWay, 0o700); err != nil { // the last file cannot be written
		t.Fatal(err)
	}
	if err := sink.Close(); err == nil {
		t.Error("no error")
	}
	if list, err := s.List(); err != nil || len(list) != 0 {
		t.Errorf("%+v, %v", list, err)
	}
}
