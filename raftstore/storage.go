package raftstore

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
)

// logKind is a raftstore.LogStore.
type logKind string

// The log stores, as node.json names them.
const (
	xWAL  logKind = "wal"
	xBolt logKind = "bolt"
)

const (
	votesFile   = "votes.db"
	segmentSize = 16 << 20 // of the WAL; files are preallocated at this size
)

var logPaths = map[logKind]string{xWAL: "wal", xBolt: "log.db"}

// storage is what a node keeps on disk besides its snapshots: the log, and term
// and vote.
type storage struct {
	log   *checkedLog
	crypt *encryptedLog // beneath log; nil in format 1
	votes *votes
	end   func() error // closes the log
	// sealed means that the log accepts no appends until it is copied; see walSegments.
	sealed bool
}

func (s *storage) close() error { return errors.Join(s.end(), s.votes.close()) }

// check reads the whole log. raft does the same at startup, but panics on damage.
func (s *storage) check() error {
	first, err := s.log.FirstIndex()
	if err != nil {
		return err
	}
	last, err := s.log.LastIndex()
	if err != nil {
		return err
	}
	for i := max(first, 1); i <= last; i++ {
		if err := s.log.GetLog(i, new(raft.Log)); err != nil {
			return err
		}
	}
	return nil
}

// openChecked opens the log and the votes at startup, and makes sure that every entry is readable and
// encrypted with the first key, and that more can be appended.
func (d *dataDir) openChecked(want logKind, log *slog.Logger) (*storage, error) {
	s, err := d.openStorage(want, log)
	if err != nil {
		return nil, err
	}
	if err := s.check(); err != nil {
		return nil, errors.Join(err, s.close())
	}
	switch {
	case s.crypt != nil && s.crypt.old.Load():
		log.Info("raftstore: encrypting the log with the first key", "file", d.keys.file)
	case s.sealed:
		log.Info("raftstore: rewriting the log, because the node stopped just when it was closing one of its files")
	default:
		return s, nil
	}
	other := xWAL
	if want == xWAL {
		other = xBolt
	}
	for _, kind := range []logKind{other, want} { // a log can't be copied onto itself
		if s, err = d.convert(s, kind, log); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// openStorage opens the log and the votes. If one of them is missing, the node
// has lost data, and that is recorded.
func (d *dataDir) openStorage(want logKind, log *slog.Logger) (*storage, error) {
	if d.meta.Format == 1 {
		return d.openFormat1(want, log)
	}
	if d.meta.Log == "" {
		if err := d.update(func(m *nodeMeta) { m.Log = want }); err != nil {
			return nil, err
		}
	}
	if err := d.dropOtherLogs(); err != nil {
		return nil, fmt.Errorf("raftstore: %w", err)
	}
	if d.meta.standing() == member && (!d.has(logPaths[d.meta.Log]) || !d.has(votesFile)) {
		if err := d.forget(log, "its log or its votes are missing"); err != nil {
			return nil, err
		}
	}
	votes, err := openVotes(filepath.Join(d.path, votesFile))
	if err != nil {
		return nil, err
	}
	s, err := d.openLog(d.meta.Log)
	if err != nil {
		return nil, errors.Join(err, votes.close())
	}
	s.votes = votes
	if last, err := s.log.LastIndex(); err != nil || last > 0 && !votes.rec.found && d.meta.standing() == member {
		if err = cmp.Or(err, d.forget(log, "its votes are missing")); err != nil {
			return nil, errors.Join(err, s.close())
		}
	}
	if d.meta.Log == want {
		return d.synced(s)
	}
	return d.convert(s, want, log)
}

// synced makes sure that newly created files stay in the directory. If it fails, it closes them.
func (d *dataDir) synced(s *storage) (*storage, error) {
	if err := syncDir(d.path); err != nil {
		return nil, errors.Join(err, s.close())
	}
	return s, nil
}

func (d *dataDir) has(name string) bool {
	_, err := os.Stat(filepath.Join(d.path, name))
	return !errors.Is(err, fs.ErrNotExist)
}

// openLog opens a log in format 2, in which every entry has a checksum.
func (d *dataDir) openLog(kind logKind) (*storage, error) {
	path := filepath.Join(d.path, logPaths[kind])
	crypt := &encryptedLog{keys: d.keys}
	s := &checkedLog{LogStore: crypt, path: path, checksums: d.hasCluster, whole: true}
	if kind == xBolt {
		bolt, err := openBolt(path)
		if err != nil {
			return nil, err
		}
		crypt.LogStore = bolt
		return &storage{log: s, crypt: crypt, end: bolt.Close}, nil
	}
	w, err := openWALLog(path, &d.patience)
	if err != nil {
		return nil, err
	}
	crypt.LogStore = w
	return &storage{log: s, crypt: crypt, end: w.Close, sealed: w.segments.sealed}, nil
}
