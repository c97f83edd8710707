package format

import (
	"encoding/binary"

	"github.com/hashicorp/raft"
)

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
