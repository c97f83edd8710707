package storage

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"

	"github.com/hashicorp/raft"
)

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
