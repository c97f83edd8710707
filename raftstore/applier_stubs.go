package raftstore

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/workaround"
)

// load returns an entry from raft's queue with its data. If that cannot be read, it halts the applier.
func (a *applier) load(queued *raft.Log) *raft.Log {
	entry, err := workaround.ResolveStub(a.log, queued)
	if err != nil {
		a.halt(fmt.Errorf("raftstore: cannot read the committed log entry %d: %w; restart the node", a.show(queued.Index), err))
	}
	return entry
}
