package storage

import (
	"bytes"
	"errors"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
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

func TestAVoteCountsOnceItIsSavedAndIsNotReplacedInItsTerm(t *testing.T) {
	c := newCrashingNode(t, WAL, 0, 1024)
	c.found()
	v, key := c.Files.Stable, []byte(keyCandidate)
	wantVote := func(when, want string) {
		t.Helper()
		for _, id := range []string{"n1", "n2"} {
			if got := v.HasVote(key, []byte(id)); got != (id == want) {
				t.Errorf("%s, HasVote(%s) = %t", when, id, got)
			}
		}
	}
	assert.NoError(t, v.SetUint64([]byte(keyVoteTerm), 2))
	c.disk.FailNextSync()
	if v.Set(key, []byte("n2")) == nil {
		t.Error("the vote has succeeded without a sync")
	}
	wantVote("after a failed write", "")
	assert.NoError(t, errors.Join(v.Set(key, []byte("n2")), v.SaveCampaign(2, []byte("n1"))))
	wantVote("after standing in the same term", "n2")

	assert.NoError(t, errors.Join(v.SetUint64([]byte(keyTerm), 3), c.restart()))
	term, _ := c.Files.Stable.GetUint64([]byte(keyTerm))
	voteTerm, _ := c.Files.Stable.GetUint64([]byte(keyVoteTerm))
	candidate, _ := c.Files.Stable.Get(key)
	assert.Equal(t, "the term after a restart", term, 3)
	assert.Equal(t, "the term of the vote after a restart", voteTerm, 2)
	assert.Equal(t, "the candidate after a restart", string(candidate), "n2")
}

func TestADamagedVoteIsNotTakenForNoVote(t *testing.T) {
	n := newMember(t, WAL, "", 1024)
	files, path := n.image(), filepath.Join(n.path(), votesFile)
	for _, text := range []string{"n1", "conf", "logs"} { // the candidate, and the names of the buckets
		changed := []byte(text)
		changed[1]++
		n.load(files.with(path, bytes.ReplaceAll(files[path], []byte(text), changed)))
		if err := n.restart(); !isDamage(err) {
			t.Errorf("with %s for %s: got %v, want a DamagedError", changed, text, err)
		}
	}
}

func TestRaftCanFoundAClusterOnceTheTermIsReset(t *testing.T) {
	n := newMember(t, WAL, "", 1024)
	assert.NoError(t, n.Files.Stable.ResetTerm())
	used, err := raft.HasExistingState(raft.NewInmemStore(), n.Files.Stable, n.Snapshots)
	assert.Equal(t, "whether Raft finds existing state", used, false)
	assert.ErrorIs(t, "looking for existing state", err, nil)
}

func TestWhatDoesNotFitInAVoteIsRefused(t *testing.T) {
	v := newMember(t, WAL, "", 1024).Files.Stable
	for key, size := range map[string]int{"another key": 1, keyCandidate: maxCandidateLen + 1} {
		if v.Set([]byte(key), make([]byte, size)) == nil {
			t.Errorf("%d bytes for %s have replaced the vote", size, key)
		}
	}
}

// raft refuses to bootstrap a node that has a term.
func TestANodeWithoutATermSkipsNone(t *testing.T) {
	s := StableStore{save: func(voteRecord) error { return nil }}
	assert.NoError(t, s.SkipTerms(0, 10))
	assert.Equal(t, "the term of an empty node", s.rec.term, 0)
	assert.NoError(t, s.SkipTerms(3, 10))
	assert.Equal(t, "the term of a node with a log", s.rec.term, 13)
	assert.Equal(t, "whether a later term is new", s.IsNewTerm([]byte(keyTerm), 14), true)
	assert.Equal(t, "whether the term of a vote is a new term", s.IsNewTerm([]byte(keyVoteTerm), 14), false)
}
