package workaround

import (
	"bytes"
	"fmt"

	"github.com/hashicorp/raft"
)

// raft reads committed entries as fast as it can, and queues about 8,000 of them for the state machine, whatever their
// size. Making it wait would hold up its main goroutine. So it queues stubs, and each entry is read again in its turn.

// maxQueuedData is the size up to which an entry is queued whole. It limits the data in raft's queue to about 8 MiB.
const maxQueuedData = 1 << 10

// stubMark is the extensions of a stub. No entry has this kind, so a stub is never taken for an empty command.
var stubMark = []byte{0xff}

// stub drops the data of a large command that raft may be reading for its queue: one that is committed, but not queued yet.
// A leader may read the same entry for a follower at that moment, so Transport.prepare undoes this.
func (l *Log) stub(entry *raft.Log) {
	if entry.Type != raft.LogCommand || len(entry.Data) <= maxQueuedData || l.node.Raft == nil {
		return
	}
	if entry.Index > l.applied() && entry.Index <= l.node.Raft.CommitIndex() {
		entry.Data, entry.Extensions = nil, stubMark
	}
}

// ResolveStub returns the entry that a stub stands for, and any other entry as it is.
func ResolveStub(log raft.LogStore, queued *raft.Log) (*raft.Log, error) {
	if !bytes.Equal(queued.Extensions, stubMark) {
		return queued, nil
	}
	entry := new(raft.Log) // raft keeps the stub until its whole batch is applied
	if err := log.GetLog(queued.Index, entry); err != nil {
		return nil, err
	}
	if entry.Term != queued.Term {
		return nil, fmt.Errorf("its term has changed from %d to %d", queued.Term, entry.Term)
	}
	return entry, nil
}
