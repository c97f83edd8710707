package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/boltcheck"
)

// boltMark says where the log ended after a transaction. bbolt's pages have no checksums, so a flipped bit in a page's
// number can lead to an earlier version of that page, which is valid but lacks the latest entries.
type boltMark struct {
	File        uint64 // a random id, because an earlier release may replace the log and leave the mark
	Transaction uint64
	LastIndex   uint64
}

const boltMarkSuffix = ".mark"

// fileIDKey is the key of boltMark.File in the log's file.
var fileIDKey = []byte("file")

// readBoltLog opens a log without changing it. It returns nil if the log has yet to be created.
func readBoltLog(path string) (closableLog, error) {
	b, err := readBolt(path)
	if b == nil {
		return nil, err
	}
	want, marked := readMark[boltMark](path + boltMarkSuffix)
	got, err := b.currentMark()
	if marked && err == nil && got.File == want.File && got.Transaction == want.Transaction && got != want {
		err = fmt.Errorf("it ends with entry %d instead of %d", got.LastIndex, want.LastIndex)
	}
	if err != nil {
		_ = b.Close() // err is the error to report
		return nil, damage(path, "the log", err)
	}
	earlier := marked && got.File == want.File && got.Transaction < want.Transaction
	return foundBoltLog{b, earlier}, nil
}

// foundBoltLog is a log that is open for reading.
type foundBoltLog struct {
	*boltStore
	shortened bool // it is older than its mark
}

func (b *boltStore) currentMark() (mark boltMark, err error) {
	err = boltcheck.Recover(func() (err error) {
		if mark.File, err = b.GetUint64(fileIDKey); err != nil && !errors.Is(err, raftboltdb.ErrKeyNotFound) {
			return err
		}
		if mark.LastIndex, err = b.LastIndex(); err != nil {
			return err
		}
		mark.Transaction, err = boltcheck.Transaction(b.commits.path)
		return err
	})
	return mark, err
}

// boltLog is a log in a raft-boltdb file.
type boltLog struct {
	*boltStore
	mark markFile[boltMark]
}

// openBoltLog opens or creates a log for writing.
func openBoltLog(path string) (closableLog, error) {
	b, err := openBolt(path)
	if err != nil {
		return nil, err
	}
	if _, err := b.Get(fileIDKey); err != nil {
		_ = b.Set(fileIDKey, binary.BigEndian.AppendUint64(nil, rand.Uint64())) // on a full disk, the log does without a mark
	}
	l := &boltLog{b, markFile[boltMark]{path: path + boltMarkSuffix}}
	l.updateMark()
	return l, nil
}

func (l *boltLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

func (l *boltLog) StoreLogs(entries []*raft.Log) error {
	return l.commit(func() error { return l.BoltStore.StoreLogs(entries) })
}

func (l *boltLog) DeleteRange(first, last uint64) error {
	return l.commit(func() error { return l.BoltStore.DeleteRange(first, last) })
}

func (l *boltLog) commit(write func() error) error {
	err := l.commits.run(write)
	l.updateMark()
	return err
}

func (l *boltLog) updateMark() {
	if mark, err := l.currentMark(); err == nil && mark.File != 0 && l.commits.synced {
		_ = l.mark.write(mark) // a mark may be outdated
	}
}

func (l *boltLog) Close() error {
	l.mark.close()
	return l.boltStore.Close()
}
