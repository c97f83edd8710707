package raftstore

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"
)

// convert copies log and votes into files of format 2 and the requested kind. The
// old files are used until node.json names the new ones.
func (d *dataDir) convert(from *storage, to logKind, log *slog.Logger) (_ *storage, err error) {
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
	for _, name := range []string{format1Log, format1Votes, logPaths[xWAL], logPaths[xBolt]} {
		if name != logPaths[d.meta.Log] {
			err = errors.Join(err, os.RemoveAll(filepath.Join(d.path, name)))
		}
	}
	return err
}

// copyBatch is how many entries are copied at a time.
const copyBatch = 256

func copyLog(to, from *checkedLog, log *slog.Logger) error {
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
			addChecksum(l)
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
