package sim

import (
	"encoding/binary"
	"log/slog"
	"path/filepath"
	"strings"
	"time"

	"go.etcd.io/bbolt"
)

// Two leaders or a lost entry need several faults in a row. So the rules that prevent them are checked directly, from
// the nodes' log messages.

// elections is what has happened since the cluster was founded or recovered. World.mu guards it.
type elections struct {
	leaders map[uint64]*Host // by term
	voted   map[*Host]uint64 // the latest term in which a candidate has counted the host's vote
	// forgotten is the term in which the cluster was last sound before a voter lost its data.
	forgotten map[*Host]uint64
}

func newElections() elections {
	return elections{make(map[uint64]*Host), make(map[*Host]uint64), make(map[*Host]uint64)}
}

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
		h.locked(func() { damaged = h.damaged })
		if damaged && strings.Contains(values["why"].String(), "votes are missing") { // a flipped bit can rename the vote's key
			h.loseData()
		}
		if h.Intact() {
			w.Failf("%s is intact, but believes that it has lost data: %v", h, values["why"])
		}
	}
}

func (w *World) checkWinner(h *Host, term uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if other := w.elections.leaders[term]; other != nil {
		w.Failf("both %s and %s have won term %d", other, h, term)
	}
	w.elections.leaders[term] = h
}

// maxVoteAge is how long a vote may take to be counted.
const maxVoteAge = 3 * time.Second

// checkVoter is called when a candidate counts a vote, or with term 0 a pre-vote.
func (w *World) checkVoter(id string, term uint64) {
	for _, h := range w.Hosts() {
		if h.ID != id {
			continue
		}
		var mayBeOld bool // from before the host lost its data
		h.locked(func() { mayBeOld = time.Since(h.emptied) < maxVoteAge })
		if mayBeOld {
			return
		}
		if p := h.Process(); p != nil && strings.Contains(p.Store.Status().Waiting, "catching up") {
			w.Failf("%s takes part in an election before it has caught up", h)
		}
		h.locked(func() { w.elections.voted[h] = max(w.elections.voted[h], term) })
	}
}

// checkAdmission makes sure that a node which has lost its term will not follow a leader that it had helped to depose.
func (p *Process) checkAdmission() {
	if !p.opened.Load() {
		return
	}
	h, w := p.Host, p.Host.world
	_, term, _ := p.Store.Leader()
	h.locked(func() {
		if lost := w.elections.forgotten[h]; term < lost {
			w.Failf("%s was admitted in term %d, but had reached term %d before it lost its data", h, term, lost)
		}
	})
}

// checkVote makes sure that the host's latest vote has survived a power failure.
func (h *Host) checkVote() {
	var voted uint64
	var damaged bool
	h.locked(func() { voted, damaged = h.world.elections.voted[h], h.damaged })
	if voted == 0 || damaged {
		return
	}
	if stored, err := storedVote(h.DataDir()); stored < voted {
		h.world.Failf("%s has voted in term %d, but its disk has only the vote of term %d (%v)", h, voted, stored, err)
	}
}

// storedVote returns the term of the vote in a data directory. Unlike raftstore.Inspect, it repairs nothing.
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
