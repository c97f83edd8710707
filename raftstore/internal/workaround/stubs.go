package workaround

import (
	"bytes"
	"fmt"
	"runtime"

	"github.com/hashicorp/raft"
)

// raft reads committed entries as fast as it can, and queues about 8,000 of them for the state machine, whatever their
// size. Making it wait would hold up its main goroutine. So it queues stubs, and each entry is read again in its turn.

// maxQueuedData is the size up to which an entry is queued whole. It limits the data in raft's queue to about 8 MiB.
const maxQueuedData = 1 << 10

// stubMark is the extensions of a stub. No entry has this kind, so a stub is never taken for an empty command.
var stubMark = []byte{0xff}

// StubbingLog is a Log that gives raft stubs for its queue. The state machine must pass each entry through Unstub.
type StubbingLog struct{ *Log }

var _ raft.MonotonicLogStore = StubbingLog{}

// GetLog reads an entry, or its stub.
func (l StubbingLog) GetLog(index uint64, entry *raft.Log) error {
	err := l.Log.GetLog(index, entry)
	if err == nil && entry.Type == raft.LogCommand && len(entry.Data) > maxQueuedData && readsForQueue() {
		entry.Data, entry.Extensions = nil, stubMark
	}
	return err
}

// readsForQueue reports whether the caller of GetLog fills raft's queue. Only the stack can tell, because a leader may
// read the same entry for a follower at the same moment. Any caller that is not recognized gets the whole entry.
func readsForQueue() bool {
	var caller [1]uintptr
	runtime.Callers(3, caller[:]) // skips Callers, this function and GetLog
	frame, _ := runtime.CallersFrames(caller[:]).Next()
	return frame.Function == "github.com/hashicorp/raft.(*Raft).processLogs"
}

// Unstub returns the entry that a stub stands for, and any other entry as it is.
func Unstub(log raft.LogStore, queued *raft.Log) (*raft.Log, error) {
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
