package sim

import (
	"encoding/binary"
	"log/slog"
	"path/filepath"
	"strings"
	"time"

	"go.etcd.io/bbolt"
)

// It takes several faults in a row to get two leaders in one term, or to lose a committed entry, and a random search
// would rarely find such a sequence. So this file checks the rules that prevent this harm directly. It learns about
// votes and elections from the nodes' log messages.

// elections records the elections since the cluster was bootstrapped or recovered. World.mu guards it.
type elections struct {
	leaders map[uint64]*Host // by term
	voted   map[*Host]uint64 // the latest term in which a candidate has counted the host's vote
	// lostTerm has, for each host that has lost its data, the term in which the cluster was last healthy before that.
	lostTerm map[*Host]uint64
}

func newElections() elections {
	return elections{make(map[uint64]*Host), make(map[*Host]uint64), make(map[*Host]uint64)}
}

// checkMessage runs the checks that a log message of the process triggers. values has the message's attributes.
func (p *Process) checkMessage(message string, values map[string]slog.Value) {
	h, w := p.Host, p.Host.world
	switch message {
	case "raft: election won":
		w.checkWinner(h, values["term"].Uint64())
	case "raft: pre-vote granted":
		w.checkVoter(values["from"].String(), 0)
	case "raft: vote granted":
		w.checkVoter(values["from"].String(), values["term"].Uint64())
	case "raftstore: admitted to the cluster":
		p.checkAdmission()
	case "raftstore: this node has lost data; it stays out of the cluster until a leader admits it again":
		var damaged bool
		h.withLock(func() { damaged = h.damaged })
		if damaged && strings.Contains(values["why"].String(), "votes are missing") { // a flipped bit can rename the vote's key
			h.recordDataLoss()
		}
		if h.Intact() {
			w.Failf("%s is intact, but believes that it has lost data: %v", h, values["why"])
		}
	}
}

// checkWinner records that h has won term, and checks that the term had no winner yet.
func (w *World) checkWinner(h *Host, term uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if other := w.elections.leaders[term]; other != nil {
		w.Failf("both %s and %s have won term %d", other, h, term)
	}
	w.elections.leaders[term] = h
}

// maxVoteAge is how long a vote may be in flight before its candidate counts it.
const maxVoteAge = 3 * time.Second

// checkVoter is called when a candidate counts the vote of the node with this ID, or with term 0 its pre-vote. It
// checks that the voter is not still catching up after a loss of data, and records the vote for checkVoteDurable.
func (w *World) checkVoter(id string, term uint64) {
	for _, h := range w.Hosts() {
		if h.ID != id {
			continue
		}
		var mayBeOld bool // the vote may have been cast before the host lost its data
		h.withLock(func() { mayBeOld = time.Since(h.dataLostAt) < maxVoteAge })
		if mayBeOld {
			return
		}
		if p := h.Process(); p != nil && strings.Contains(p.Store.Status().Waiting, "catching up") {
			w.Failf("%s takes part in an election before it has caught up", h)
		}
		h.withLock(func() { w.elections.voted[h] = max(w.elections.voted[h], term) })
	}
}

// checkAdmission checks that a node which has lost its data is not admitted in a term lower than one that it had
// already reached. It would otherwise follow a leader that it had helped to depose.
func (p *Process) checkAdmission() {
	if !p.opened.Load() {
		return
	}
	h, w := p.Host, p.Host.world
	_, term, _ := p.Store.Leader()
	h.withLock(func() {
		if lost := w.elections.lostTerm[h]; term < lost {
			w.Failf("%s was admitted in term %d, but had reached term %d before it lost its data", h, term, lost)
		}
	})
}

// checkVoteDurable checks, after a power failure, that the host's latest counted vote is on its disk. A node that forgets its
// vote could vote twice in one term.
func (h *Host) checkVoteDurable() {
	var voted uint64
	var damaged bool
	h.withLock(func() { voted, damaged = h.world.elections.voted[h], h.damaged })
	if voted == 0 || damaged {
		return
	}
	if stored, err := storedVote(h.DataDir()); stored < voted {
		h.world.Failf("%s has voted in term %d, but its disk has only the vote of term %d (%v)", h, voted, stored, err)
	}
}

// storedVote returns the term of the vote in a data directory. It reads the file itself, because raftstore.Inspect
// would repair what it finds.
func storedVote(dir string) (term uint64, err error) {
	db, err := bbolt.Open(filepath.Join(dir, "votes.db"), 0, &bbolt.Options{ReadOnly: true})
	if err != nil {
		return 0, err
	}
	defer db.Close()
	err = db.View(func(tx *bbolt.Tx) error {
		const offset = 4 + 8 // after the checksum and the current term
		if record := tx.Bucket([]byte("conf")).Get([]byte("vote")); record != nil {
			term = binary.BigEndian.Uint64(record[offset:])
		}
		return nil
	})
	return term, err
}
