package storage

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"

	"github.com/hashicorp/raft"
)

// boltLog is the lowest layer of a log of the kind Bolt: a raft-boltdb file, and a watermark that follows each
// transaction. It allows only one writer at a time.
type boltLog struct {
	*boltStore
	watermark recordFile[boltWatermark]
}

// openBoltLog opens a log for writing, or creates it. It gives the file a random ID, which ties the watermark to it.
func openBoltLog(path string) (closableLog, error) {
	b, err := openBolt(path)
	if err != nil {
		return nil, err
	}
	if _, err := b.Get(fileIDKey); err != nil {
		_ = b.Set(fileIDKey, binary.BigEndian.AppendUint64(nil, rand.Uint64())) // on failure, the log gets no watermark
	}
	l := &boltLog{b, recordFile[boltWatermark]{path: path + boltWatermarkSuffix}}
	l.updateWatermark()
	return l, nil
}

func (l *boltLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

func (l *boltLog) StoreLogs(entries []*raft.Log) error {
	return l.commit(func() error { return l.BoltStore.StoreLogs(entries) })
}

func (l *boltLog) DeleteRange(first, last uint64) error {
	return l.commit(func() error { return l.BoltStore.DeleteRange(first, last) })
}

// commit runs a write transaction, and then updates the watermark.
func (l *boltLog) commit(write func() error) error {
	err := l.committer.run(write)
	l.updateWatermark()
	return err
}

// updateWatermark records where the log ends. The watermark must never be ahead of the disk, so nothing is recorded
// while the latest transaction may not be durable. A file without an ID gets no watermark.
func (l *boltLog) updateWatermark() {
	if watermark, err := l.currentWatermark(); err == nil && watermark.File != 0 && l.committer.synced {
		_ = l.watermark.write(watermark) // a watermark is allowed to lag
	}
}

func (l *boltLog) Close() error {
	l.watermark.close()
	return l.boltStore.Close()
}

// readBoltLog opens a log read-only, and compares it with its watermark. It returns nil and no error if the log has yet
// to be created.
//
// A file that is at the watermark's transaction, but ends with another entry, is damaged. A file at an earlier
// transaction is valid, but has lost its tail.
func readBoltLog(path string) (closableLog, error) {
	b, err := readBolt(path)
	if b == nil {
		return nil, err
	}
	want, hasWatermark := readRecord[boltWatermark](path + boltWatermarkSuffix)
	got, err := b.currentWatermark()
	if hasWatermark && err == nil && got.File == want.File && got.Transaction == want.Transaction && got != want {
		err = fmt.Errorf("it ends with entry %d instead of %d", got.LastIndex, want.LastIndex)
	}
	if err != nil {
		_ = b.Close() // err is the error to report
		return nil, damage(path, "the log", err)
	}
	lostTail := hasWatermark && got.File == want.File && got.Transaction < want.Transaction
	return readOnlyBoltLog{b, lostTail}, nil
}

// readOnlyBoltLog is the result of readBoltLog.
type readOnlyBoltLog struct {
	*boltStore
	lostTail bool // the file is older than its watermark
}
