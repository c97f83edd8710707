package raftstore

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// LogStore selects the storage of a node's log.
type LogStore string

// The log stores. A node that is started with a different one copies its log to it.
const (
	// WAL is hashicorp/raft-wal, which syncs once per append. The default.
	WAL LogStore = "wal"
	// Bolt is hashicorp/raft-boltdb, which syncs twice.
	Bolt LogStore = "bolt"
)

const (
	votesFile   = "votes.db"
	segmentSize = 16 << 20 // of the WAL; files are preallocated at this size
)

var logPaths = map[LogStore]string{WAL: "wal", Bolt: "log.db"}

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
	s.log.damaged = func(error) {} // the error is returned instead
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
func (d *dataDir) openChecked(want LogStore, log *slog.Logger) (*storage, error) {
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
	other := WAL
	if want == WAL {
		other = Bolt
	}
	for _, kind := range []LogStore{other, want} { // a log can't be copied onto itself
		if s, err = d.convert(s, kind, log); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// openStorage opens the log and the votes. If one of them is missing, the node
// has lost data, and that is recorded.
func (d *dataDir) openStorage(want LogStore, log *slog.Logger) (*storage, error) {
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

// openFormat1 opens a directory in format 1, and converts it once no member can still be running a release
// that needs that format.
func (d *dataDir) openFormat1(want LogStore, log *slog.Logger) (*storage, error) {
	if d.meta.Cluster == "" && !d.keys.empty() {
		return nil, fmt.Errorf("raftstore: %s has the format of an earlier release, which cannot be encrypted; "+
			"upgrade all nodes of the cluster before you give them keys", d.path)
	}
	path := filepath.Join(d.path, format1Log)
	had := d.has(format1Log)
	bolt, err := openBolt(path)
	if err != nil {
		return nil, err
	}
	s := &storage{log: &checkedLog{LogStore: bolt, path: path}, end: bolt.Close}
	if s.votes, err = d.openFormat1Votes(); err != nil {
		return nil, errors.Join(err, bolt.Close())
	}
	last, err := bolt.LastIndex()
	if err == nil && (!had || last > 0 && !s.votes.rec.found) {
		err = d.forget(log, "its log or its votes are missing")
	}
	if err != nil {
		return nil, errors.Join(err, s.close())
	}
	if d.meta.Cluster == "" {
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
func (d *dataDir) openLog(kind LogStore) (*storage, error) {
	path := filepath.Join(d.path, logPaths[kind])
	crypt := &encryptedLog{keys: d.keys}
	s := &checkedLog{LogStore: crypt, path: path, whole: true}
	if kind == Bolt {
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

// convert copies log and votes into files of format 2 and the requested kind. The
// old files are used until node.json names the new ones.
func (d *dataDir) convert(from *storage, to LogStore, log *slog.Logger) (_ *storage, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("raftstore: copy the log into another store: %w", errors.Join(err, from.close()))
		}
	}()
	if err := os.RemoveAll(filepath.Join(d.path, logPaths[to])); err != nil {
		return nil, err
	}
	next, err := d.openLog(to)
	if err != nil {
		return nil, err
	}
	if err := copyLog(next.log, from.log, log); err != nil {
		return nil, errors.Join(err, next.end())
	}
	next.votes = from.votes
	if d.meta.Format == 1 {
		if next.votes, err = openVotes(filepath.Join(d.path, votesFile)); err == nil {
			err = next.votes.write(from.votes.rec)
		}
	}
	if err == nil {
		err = syncDir(d.path)
	}
	if err == nil {
		err = d.update(func(m *nodeMeta) { m.Format, m.Log = formatVersion, to })
	}
	if err != nil {
		return nil, errors.Join(err, next.end())
	}
	err = from.end()
	if next.votes != from.votes {
		err = errors.Join(err, from.votes.close())
	}
	if err = errors.Join(err, d.dropOtherLogs()); err != nil {
		log.Warn("raftstore: could not remove the old log", "error", err)
	}
	return next, nil
}

// dropOtherLogs removes what a conversion leaves behind, even if it was
// interrupted: the old log may not be encrypted.
func (d *dataDir) dropOtherLogs() (err error) {
	for _, name := range []string{format1Log, format1Votes, logPaths[WAL], logPaths[Bolt]} {
		if name != logPaths[d.meta.Log] {
			err = errors.Join(err, os.RemoveAll(filepath.Join(d.path, name)))
		}
	}
	return err
}

// copyBatch is how many entries are copied at a time.
const copyBatch = 256

func copyLog(to, from *checkedLog, log *slog.Logger) error {
	var checksums atomic.Bool
	checksums.Store(true)
	to.checksums = &checksums
	from.damaged = func(error) {} // the error is returned instead
	first, err := from.FirstIndex()
	if err != nil {
		return err
	}
	last, err := from.LastIndex()
	if err != nil || last == 0 {
		return err
	}
	said := time.Now()
	for at := first; at <= last; at += copyBatch {
		var batch []*raft.Log
		for i := at; i <= min(at+copyBatch-1, last); i++ {
			l := new(raft.Log)
			if err := from.GetLog(i, l); err != nil {
				return err
			}
			batch = append(batch, l)
		}
		if err := to.StoreLogs(batch); err != nil {
			return err
		}
		if time.Since(said) > time.Second {
			said = time.Now()
			log.Info("raftstore: copying the log into another store", "entry", at, "of", last)
		}
	}
	return nil
}
