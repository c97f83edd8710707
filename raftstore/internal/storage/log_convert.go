package storage

import (
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// convert copies log and votes into files of format 2 and the requested kind. The
// old files are used until node.json names the new ones.
func (d *Dir) convert(from *LogFiles, to LogKind, log *slog.Logger) (_ *LogFiles, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("raftstore: copy the log into another store: %w", errors.Join(err, from.Close()))
		}
	}()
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
	if d.meta.hasFormat1Files() {
		if next.Stable, err = d.copyVotes(from.Stable); err != nil {
			return nil, errors.Join(err, next.closeLog())
		}
	}
	err = durable.SyncDir(d.Path)
	if err == nil {
		err = d.Update(func(m *NodeInfo) {
			m.Format = max(m.Format, formatVersion)
			m.Log, m.Unconverted = to, false
		})
	}
	if err != nil {
		return nil, errors.Join(err, next.Close())
	}
	err = from.closeLog()
	if next.Stable != from.Stable {
		err = errors.Join(err, from.Stable.close())
	}
	if err = errors.Join(err, d.dropOtherLogs()); err != nil {
		log.Warn("raftstore: could not remove the old log", "error", err)
	}
	return next, nil
}

// copyVotes replaces what an interrupted conversion may have left.
func (d *Dir) copyVotes(from *StableStore) (*StableStore, error) {
	if err := d.remove(votesFile); err != nil {
		return nil, err
	}
	votes, err := d.openVotes(voteRecord{})
	if err != nil {
		return nil, err
	}
	if err := votes.write(from.rec); err != nil {
		return nil, errors.Join(err, votes.close())
	}
	return votes, nil
}

// reencrypt moves the log to the other store and back, because it can't be copied onto itself.
func (d *Dir) reencrypt(s *LogFiles, log *slog.Logger) (*LogFiles, error) {
	log.Info("raftstore: encrypting the log with the first key", "file", d.Keys.File)
	kind, other := d.meta.Log, WAL
	if kind == WAL {
		other = Bolt
	}
	s, err := d.convert(s, other, log)
	if err != nil {
		return nil, err
	}
	return d.convert(s, kind, log)
}

// dropOtherLogs removes what a conversion leaves behind, even if it was
// interrupted: the old log may not be encrypted.
func (d *Dir) dropOtherLogs() (err error) {
	for _, name := range []string{format1Log, format1Votes, logPaths[WAL], logPaths[Bolt]} {
		if name != logPaths[d.meta.Log] {
			err = errors.Join(err, d.remove(name))
		}
	}
	return err
}

// copyBatch is how many entries are copied at a time.
const copyBatch = 256

func copyLog(to, from *ChecksumLog, log *slog.Logger) error {
	first, err := from.FirstIndex()
	if err != nil {
		return err
	}
	last, err := from.LastIndex()
	if err != nil || last == 0 {
		return err
	}
	logged := time.Now()
	for at := first; at <= last; at += copyBatch {
		var batch []*raft.Log
		for i := at; i <= min(at+copyBatch-1, last); i++ {
			l := new(raft.Log)
			if err := from.GetLog(i, l); err != nil {
				return err
			}
			format.AddChecksum(l)
			batch = append(batch, l)
		}
		if err := to.StoreLogs(batch); err != nil {
			return err
		}
		if time.Since(logged) > time.Second {
			logged = time.Now()
			log.Info("raftstore: copying the log into another store", "entry", at, "of", last)
		}
	}
	return nil
}
