package storage

import (
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// At startup, a log is copied into a new store if it is in directory format 1, is not of the configured kind, or is not
// encrypted with the primary key. Each copy takes effect with a single update of node.json. Before that update, a crash
// leaves the old log in force, and after it the new one; dropOtherLogs removes the other at the next start.

// convert copies the log into a new store of the kind to, and switches to that store. A stable store in format 1 is
// converted too. convert takes ownership of from: the caller must not use or close it afterward, even after an error.
func (d *Dir) convert(from *LogFiles, to LogKind, log *slog.Logger) (_ *LogFiles, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("raftstore: copy the log into another store: %w", errors.Join(err, from.Close()))
		}
	}()
	// An interrupted conversion may have left a partial copy.
	if err := d.remove(logPaths[to]); err != nil {
		return nil, err
	}
	next, err := d.openLog(logPaths[to])
	if err != nil {
		return nil, err
	}
	if err := copyLog(next.Log, from.Log, log); err != nil {
		return nil, errors.Join(err, next.closeLog())
	}
	next.Stable = from.Stable
	// The new files must be durable before node.json names them.
	err = durable.SyncDir(d.Path)
	if err == nil {
		err = d.Update(func(m *NodeInfo) {
			m.Format = max(m.Format, format2)
			m.Log, m.Unconverted = to, false
		})
	}
	if err != nil {
		return nil, errors.Join(err, next.closeLog())
	}
	// The conversion is committed, so a failure to clean up is only worth a warning.
	if err = errors.Join(from.closeLog(), d.dropOtherLogs()); err != nil {
		log.Warn("raftstore: could not remove the old log", "error", err)
	}
	return next, nil
}

// reencrypt rewrites the log with the primary key. A log cannot be copied onto itself, so it is converted to the other
// kind of store and back.
func (d *Dir) reencrypt(files *LogFiles, log *slog.Logger) (*LogFiles, error) {
	log.Info("raftstore: encrypting the log with the first key", "file", d.Keys.File)
	kind := d.meta.Log
	other := WAL
	if kind == WAL {
		other = Bolt
	}
	files, err := d.convert(files, other, log)
	if err != nil {
		return nil, err
	}
	return d.convert(files, kind, log)
}

// dropOtherLogs removes the files of format 1, and any log that node.json does not name. A conversion leaves these
// behind, and they may not be encrypted.
func (d *Dir) dropOtherLogs() (err error) {
	for _, name := range []string{format1Log, format1Votes, logPaths[WAL], logPaths[Bolt]} {
		if name != logPaths[d.meta.Log] {
			err = errors.Join(err, d.remove(name))
		}
	}
	return err
}

// copyBatchSize is how many entries are copied at a time.
const copyBatchSize = 256

// copyLog appends all entries of from to the empty log to, and adds checksums to those that lack one. It logs its
// progress once a second.
func copyLog(to, from *ChecksumLog, log *slog.Logger) error {
	first, err := from.FirstIndex()
	if err != nil {
		return err
	}
	last, err := from.LastIndex()
	if err != nil || last == 0 {
		return err
	}
	lastLogged := time.Now()
	for at := first; at <= last; at += copyBatchSize {
		var entries []*raft.Log
		for i := at; i <= min(at+copyBatchSize-1, last); i++ {
			l := new(raft.Log)
			if err := from.GetLog(i, l); err != nil {
				return err
			}
			format.AddChecksum(l)
			entries = append(entries, l)
		}
		if err := to.StoreLogs(entries); err != nil {
			return err
		}
		if time.Since(lastLogged) > time.Second {
			lastLogged = time.Now()
			log.Info("raftstore: copying the log into another store", "entry", at, "of", last)
		}
	}
	return nil
}
