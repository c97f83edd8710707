package raftstore

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/hashicorp/raft"
)

// The kind of an entry is the first byte of raft's Log.Extensions. The numbers
// are part of the log format. An entry without extensions is a command.
const (
	entryCommand byte = iota // a command for the machine, or one of raft's own entries
	// entryTick is an empty entry that a new leader commits to learn that everything
	// before it is applied. raft's own no-op and barrier entries won't do: they
	// never reach the state machine, so they would leave gaps in its position.
	entryTick
	entryMetadata // see metadata.go
	entryShared   // several commands; see commands.go
	// entryEncrypted is only used on disk; see cryptlog.go.
	entryEncrypted
	entryPart    // a part of a state to restore; see restore.go
	entryRestore // replaces the state with the parts before it
)

// The kind is followed by a checksum of everything that matters in the entry. The
// leader adds it, and it is checked whenever the entry is stored or read from disk.
const checksumLen = 1 + 4

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func entryKind(l *raft.Log) byte {
	if len(l.Extensions) == 0 {
		return entryCommand
	}
	return l.Extensions[0]
}

func addChecksum(l *raft.Log) {
	kind := entryKind(l)
	l.Extensions = binary.BigEndian.AppendUint32([]byte{kind}, checksum(l, kind))
}

func checksum(l *raft.Log, kind byte) uint32 {
	return crc32.Update(crc32.Checksum(identity(l, kind), castagnoli), castagnoli, l.Data)
}

// identity returns the fields of an entry, other than its data, that checksums and encryption protect.
func identity(l *raft.Log, kind byte) []byte {
	b := make([]byte, 0, 18)
	b = binary.BigEndian.AppendUint64(b, l.Index)
	b = binary.BigEndian.AppendUint64(b, l.Term)
	return append(b, byte(l.Type), kind)
}

// verifyChecksum returns nil for an entry without a checksum.
func verifyChecksum(l *raft.Log) error {
	if len(l.Extensions) == checksumLen && binary.BigEndian.Uint32(l.Extensions[1:]) != checksum(l, l.Extensions[0]) {
		return errBroken
	}
	return nil
}
