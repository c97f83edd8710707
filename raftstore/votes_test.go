package raftstore_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// A node that forgot its vote could vote twice in a term.
func TestAnEmptyVotesFileCountsAsDataLoss(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{})
		n := c.Others(c.Leader())[0]
		c.Same()
		n.Crash()
		if err := os.Truncate(filepath.Join(n.Dir, "votes.db"), 0); err != nil {
			t.Fatal(err)
		}
		n.Start()
		if n.Store().Status().Waiting == "" {
			t.Error("it votes as if nothing had happened")
		}
		votes(t, c, n.ID, true)
	})
}

// Whatever happens to the file with the vote, the node starts, or says what is damaged.
func TestFlippedBitsInTheVotesCauseNoErrorButDamagedError(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{Nodes: 1})
		n := c.Leader()
		n.Stop()
		path := filepath.Join(n.Dir, "votes.db")
		whole, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		damaged := 0
		for i, b := range whole {
			if b == 0 {
				continue
			}
			bad := bytes.Clone(whole)
			bad[i] ^= 0x15
			if err := os.WriteFile(path, bad, 0o600); err != nil {
				t.Fatal(err)
			}
			if _, err := raftstore.Inspect(n.Dir, ""); errors.As(err, new(*raftstore.DamagedError)) {
				damaged++
			} else if err != nil {
				t.Errorf("byte %d: %v", i, err)
			}
		}
		if damaged == 0 {
			t.Error("no damage was noticed")
		}
	})
}
