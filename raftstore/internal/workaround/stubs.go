package workaround

import (
	"bytes"
	"fmt"

	"github.com/hashicorp/raft"
)

// Raft reads committed entries as fast as it can, and queues about 8,000 of them for the state machine, whatever their
// size. Making it wait would hold up its main goroutine. So for a large entry, it gets a stub without the data, and the
// applier reads the entry again in its turn. See "Replay" in ../../DESIGN.md.

// maxQueuedData is the size up to which an entry is queued whole. It limits the data in raft's queue to about 8 MiB.
const maxQueuedData = 1 << 10

// stubMagic marks a stub in raft.Log.Extensions. No real entry has this kind, so a stub is never taken for an empty
// command.
var stubMagic = []byte{0xff}

// replaceWithStub drops the data of a large command that raft may be reading for its queue, which is one that is committed
// but not queued yet. A leader may be reading the same entry for a follower instead, so Transport.prepare resolves stubs
// before it sends anything.
func (l *Log) replaceWithStub(entry *raft.Log) {
	if entry.Type != raft.LogCommand || len(entry.Data) <= maxQueuedData || l.node.Raft == nil {
		return
	}
	if entry.Index > l.applied() && entry.Index <= l.node.Raft.CommitIndex() {
		entry.Data, entry.Extensions = nil, stubMagic
	}
}

// ResolveStub reads the entry that a stub stands for from log, which must be the storage's log and not a Log. It returns
// any other entry as it is.
func ResolveStub(log raft.LogStore, queued *raft.Log) (*raft.Log, error) {
	if !bytes.Equal(queued.Extensions, stubMagic) {
		return queued, nil
	}
	entry := new(raft.Log) // not in place, because raft keeps the stub until its whole batch is applied
	if err := log.GetLog(queued.Index, entry); err != nil {
		return nil, err
	}
	if entry.Term != queued.Term {
		return nil, fmt.Errorf("its term has changed from %d to %d", queued.Term, entry.Term)
	}
	return entry, nil
}
