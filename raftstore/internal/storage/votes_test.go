package storage

import (
	"errors"
	"testing"
)

// The node stops between raft's two steps. The new term with the old candidate would be a vote that it never cast.
func TestHalfAVoteIsNotSaved(t *testing.T) {
	d := &Dir{Path: t.TempDir()}
	v, err := d.openVotes(voteRecord{})
	if err != nil {
		t.Fatal(err)
	}
	termKey, candidateKey := []byte(keyVoteTerm), []byte(keyCandidate)
	if err := errors.Join(v.SetUint64(termKey, 7), v.Set(candidateKey, []byte("n2")), v.SetUint64(termKey, 8), v.close()); err != nil {
		t.Fatal(err)
	}
	if v.rec, err = d.readVote(); err != nil {
		t.Fatal(err)
	}
	if v.rec.voteTerm != 7 || string(v.rec.candidate) != "n2" {
		t.Errorf("got a vote for %q in term %d, want n2 in term 7", v.rec.candidate, v.rec.voteTerm)
	}
}
