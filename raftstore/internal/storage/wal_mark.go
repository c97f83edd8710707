package storage

import "path/filepath"

// walMarkFile is in the log's directory, so that earlier releases delete it together with the log.
const walMarkFile = "mark"

// tailMark says that a segment exists, and how far it has been synced. That stays true if an earlier release continues
// the log, because raft-wal neither shortens a segment nor reuses its id.
type tailMark struct {
	Segment    uint64
	Start, End int64 // of the last write
	// AmbiguousUntil is the offset up to which commands may contain what looks like a batch.
	AmbiguousUntil int64
}

// tailMarker keeps the mark of the segment to which raft-wal appends.
type tailMarker struct {
	markFile[tailMark]
	mark tailMark
}

func newTailMarker(dir string) *tailMarker {
	return &tailMarker{markFile: markFile[tailMark]{path: filepath.Join(dir, walMarkFile)}}
}

// reset is called when a segment has been created or opened.
func (m *tailMarker) reset(mark tailMark) {
	m.mark = mark
	_ = m.writeDurably(mark) // a mark may be outdated
}

// beforeWrite makes sure that a torn write will not be mistaken for damage that complete writes follow.
func (m *tailMarker) beforeWrite(p frames, offset int64) error {
	if !p.hasLookalike(offset) {
		return nil
	}
	m.mark.AmbiguousUntil = max(m.mark.AmbiguousUntil, offset+int64(len(p)))
	return m.writeDurably(m.mark)
}

func (m *tailMarker) afterSync(start, end int64) {
	m.mark.Start, m.mark.End = start, end
	_ = m.write(m.mark) // a mark may be outdated
}
