package blocks

import (
	"encoding/binary"
	"hash"
	"hash/adler32"
	"hash/crc32"
	"io"
)

// Verdict says where a shuffle block was corrupted. Its values are numbered like those of shufflewire.Cause.
type Verdict int

// The verdicts of Diagnose.
const (
	DiskIssue            Verdict = iota // the file does not match its writer's checksum
	NetworkIssue                        // the file is intact, but the reader received something else
	UnknownIssue                        // there is no checksum to compare with
	ChecksumPass                        // all three checksums agree
	UnsupportedAlgorithm                // the reader's algorithm is unknown
)

// Diagnose finds out where a shuffle block was corrupted. It compares three checksums: readerChecksum, which the client
// computed from the bytes that it received, the one that the block's writer stored, and that of the file's current
// contents. It returns an error only if the block itself cannot be found.
func (s *Store) Diagnose(loc *Location, id ShuffleID, algorithm string, readerChecksum int64) (Verdict, error) {
	var sum hash.Hash32
	switch algorithm {
	case "ADLER32":
		sum = adler32.New()
	case "CRC32":
		sum = crc32.NewIEEE()
	case "CRC32C":
		sum = crc32.New(crc32.MakeTable(crc32.Castagnoli))
	default:
		return UnsupportedAlgorithm, nil
	}
	block, err := s.Shuffle(loc, id.Shuffle, id.Map, id.Reduce, id.Reduce+1)
	if err != nil {
		return UnknownIssue, err
	}
	defer block.Close()
	writerChecksum, ok := s.storedChecksum(loc, id, algorithm)
	if !ok {
		return UnknownIssue, nil
	}
	if _, err := io.Copy(sum, io.NewSectionReader(block, 0, block.Len)); err != nil {
		return UnknownIssue, nil
	}
	switch {
	case int64(sum.Sum32()) != writerChecksum:
		return DiskIssue, nil
	case writerChecksum != readerChecksum:
		return NetworkIssue, nil
	}
	return ChecksumPass, nil
}

// storedChecksum returns the checksum that the map task stored for a block, or false if there is none. The checksum
// file has one big-endian 64-bit value for each reduce partition.
func (s *Store) storedChecksum(loc *Location, id ShuffleID, algorithm string) (int64, bool) {
	f, st, err := s.openFile(loc, shuffleFileName(id.Shuffle, id.Map, "checksum."+algorithm))
	if err != nil {
		return 0, false
	}
	defer f.release()
	var raw [8]byte
	n, _ := Block{file: f, Len: st.Size}.ReadAt(raw[:], 8*int64(id.Reduce))
	return int64(binary.BigEndian.Uint64(raw[:])), n == len(raw)
}
