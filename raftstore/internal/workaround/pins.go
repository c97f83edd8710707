package workaround

import (
	"sync"
	"time"
)

// pins keeps the entries that follow a snapshot while a follower installs it. raft would compact them away, so a follower
// whose installation outlasts the leader's next snapshot would need one snapshot after another.
type pins struct {
	indexes sync.Map // its keys point to the last index of each such snapshot
}

// maxPinned keeps a follower that hangs from filling the leader's disk. raft would wait for hours if the snapshot is large.
const maxPinned = 5 * time.Minute

// pin keeps the entries from index on. After an installation, they stay for as long again, so that the follower can fetch them.
func (p *pins) pin(index uint64) (release func(installed bool)) {
	began := time.Now()
	p.indexes.Store(&index, nil)
	unpin := time.AfterFunc(maxPinned, func() { p.indexes.Delete(&index) })
	return func(installed bool) {
		if installed {
			unpin.Reset(time.Since(began))
		} else {
			unpin.Reset(0)
		}
	}
}

// limit returns how far a compaction that is meant to reach last may go.
func (p *pins) limit(last uint64) uint64 {
	for index := range p.indexes.Range {
		last = min(last, *index.(*uint64)-1)
	}
	return last
}
