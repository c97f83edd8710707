package format

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// The kind of an entry is the first byte of raft's Log.Extensions. The numbers
// are part of the log format. An entry without extensions is a command.
const (
	EntryCommand byte = iota // a command for the machine, or one of raft's own entries
	// EntryNoOp is an entry that a new leader commits to learn that everything
	// before it is applied. raft's own no-op and barrier entries won't do: they
	// never reach the state machine, so they would leave gaps in its position.
	// Its data, if any, is a new offset as a uvarint; see offset.go.
	EntryNoOp
	EntryMetadata      // see metadata.go
	EntryProposalBatch // several commands; see raftstore/propose_batch.go
	// EntryEncrypted is only used on disk; see storage/log_encrypt.go.
	EntryEncrypted
	EntryRestoreChunk // a part of a state to restore; see raftstore/restore.go
	EntryRestore      // replaces the state with the parts before it; see restore.go
	// EntryMetadata2 replaces EntryMetadata in data format 2, so that releases up to 0.6.0 stop at it.
	EntryMetadata2
)

// ExtensionsLen is the length of the extensions of an entry with a checksum.
// The kind is followed by a checksum of everything that matters in the entry. The
// leader adds it, and it is checked whenever the entry is stored or read from disk.
const ExtensionsLen = 1 + 4

// Castagnoli is the table for all CRC-32 checksums.
var Castagnoli = crc32.MakeTable(crc32.Castagnoli)

// EntryKind returns one of the Entry constants.
func EntryKind(l *raft.Log) byte {
	if len(l.Extensions) == 0 {
		return EntryCommand
	}
	return l.Extensions[0]
}

// AddChecksum sets an entry's checksum.
func AddChecksum(l *raft.Log) {
	kind := EntryKind(l)
	l.Extensions = binary.BigEndian.AppendUint32([]byte{kind}, checksum(l, kind))
}

func checksum(l *raft.Log, kind byte) uint32 {
	return crc32.Update(crc32.Checksum(EntryHeader(l, kind), Castagnoli), Castagnoli, l.Data)
}

// EntryHeader returns the fields of an entry, other than its data, that checksums and encryption protect.
func EntryHeader(l *raft.Log, kind byte) []byte {
	b := make([]byte, 0, 18)
	b = binary.BigEndian.AppendUint64(b, l.Index)
	b = binary.BigEndian.AppendUint64(b, l.Term)
	return append(b, byte(l.Type), kind)
}

// VerifyChecksum returns nil for an entry without a checksum.
func VerifyChecksum(l *raft.Log) error {
	if len(l.Extensions) == ExtensionsLen && binary.BigEndian.Uint32(l.Extensions[1:]) != checksum(l, l.Extensions[0]) {
		return errs.ErrChecksum
	}
	return nil
}

// NoOp returns an EntryNoOp that raises the offset, unless that is 0.
func NoOp(offset uint64) raft.Log {
	l := raft.Log{Extensions: []byte{EntryNoOp}}
	if offset > 0 {
		l.Data = binary.AppendUvarint(nil, offset)
	}
	return l
}

// Restore is the data of an EntryRestore, as three uvarints. Releases up to 0.6.0 neither write nor read it.
type Restore struct {
	Version    uint32 // the cluster's
	DataFormat uint32 // the cluster's, before the state was prepared
	Offset     uint64 // the new offset, or 0
}

// Entry returns the log entry for the restore.
func (r Restore) Entry() raft.Log {
	l := raft.Log{Extensions: []byte{EntryRestore}}
	for _, n := range []uint64{uint64(r.Version), uint64(r.DataFormat), r.Offset} {
		l.Data = binary.AppendUvarint(l.Data, n)
	}
	return l
}

// DecodeRestore reads the data of an EntryRestore, which may be empty.
func DecodeRestore(data []byte) Restore {
	next := func() uint64 {
		n, size := binary.Uvarint(data)
		data = data[max(size, 0):]
		return n
	}
	return Restore{Version: uint32(next()), DataFormat: max(uint32(next()), DataFormat1), Offset: next()}
}
