package storage

import (
	"errors"
	"path/filepath"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
)

// A log that has lost its end still looks complete, and checksums cannot reveal the loss. So each log has a watermark:
// a small file that says how far the log had been synced.
//
// The invariant is that a watermark is never ahead of its log, because it is only written after the log's sync. It is
// usually not synced itself, so it may lag or be missing after a power failure. A log that ends before its watermark
// has therefore lost durable entries, whereas one that ends after it is fine.

// walWatermarkFile is the name of a raft-wal log's watermark. The file is inside the log's directory, so that earlier
// releases delete it together with the log.
const walWatermarkFile = "mark"

// walWatermark says that a segment exists, and how far it has been synced. That stays true if an earlier release
// continues the log without updating the watermark, because raft-wal neither shortens a segment nor reuses its ID.
type walWatermark struct {
	Segment    uint64 // the ID of the tail
	Start, End int64  // the offsets of the last synced write
	// AmbiguousUntil is the offset up to which commands may contain bytes that look like a batch. checkTail does not
	// search for complete writes before it.
	AmbiguousUntil int64
}

// watermarkWriter maintains the watermark of the segment to which raft-wal appends.
type watermarkWriter struct {
	recordFile[walWatermark]
	current walWatermark
}

func newWatermarkWriter(dir string) *watermarkWriter {
	return &watermarkWriter{recordFile: recordFile[walWatermark]{path: filepath.Join(dir, walWatermarkFile)}}
}

// reset replaces the watermark after a tail has been created or opened.
func (w *watermarkWriter) reset(watermark walWatermark) {
	w.current = watermark
	_ = w.writeDurably(watermark) // a watermark is allowed to lag
}

// beforeWrite must be called before the batch p is written at offset. If p contains bytes that look like a batch, it
// first raises AmbiguousUntil durably. Otherwise, tearing p could look like damage that a complete write follows.
func (w *watermarkWriter) beforeWrite(p frames, offset int64) error {
	if !p.hasFalseBatchStart(offset) {
		return nil
	}
	w.current.AmbiguousUntil = max(w.current.AmbiguousUntil, offset+int64(len(p)))
	return w.writeDurably(w.current)
}

// afterSync advances the watermark to a write that has just been synced.
func (w *watermarkWriter) afterSync(start, end int64) {
	w.current.Start, w.current.End = start, end
	_ = w.write(w.current) // a watermark is allowed to lag
}

// boltWatermark says where a bbolt log ended after a transaction. bbolt's pages have no checksums, so a flipped bit in
// a page number can lead to an earlier version of that page, which is valid but lacks the latest entries.
type boltWatermark struct {
	File        uint64 // the log's random ID, because an earlier release may replace the log and leave the watermark
	Transaction uint64 // bbolt's transaction ID
	LastIndex   uint64
}

// boltWatermarkSuffix turns the name of a bbolt log into that of its watermark.
const boltWatermarkSuffix = ".mark"

// fileIDKey is the key under which a bbolt log stores its boltWatermark.File.
var fileIDKey = []byte("file")

// currentWatermark returns the watermark that describes the file as it reads now. Its File is 0 if the file has no ID.
func (b *boltStore) currentWatermark() (watermark boltWatermark, err error) {
	err = durable.RecoverBolt(func() (err error) {
		if watermark.File, err = b.GetUint64(fileIDKey); err != nil && !errors.Is(err, raftboltdb.ErrKeyNotFound) {
			return err
		}
		if watermark.LastIndex, err = b.LastIndex(); err != nil {
			return err
		}
		watermark.Transaction, err = durable.BoltTransaction(b.committer.path)
		return err
	})
	return watermark, err
}
