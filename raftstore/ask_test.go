package raftstore_test

import (
	"context"
	"errors"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestOnlyTheLeaderAnswersQuestions(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
			cfg.Answer = func(_ context.Context, question []byte) ([]byte, error) {
				if len(question) == 0 {
					return nil, errors.New("no question")
				}
				return append([]byte(cfg.NodeID+" answers "), question...), nil
			}
		}})
		leader := c.Leader()
		c.Applied() // every node knows the leader
		for _, n := range c.Nodes {
			if got, err := n.Store().Ask(c.Ctx(), []byte("why")); err != nil || string(got) != leader.ID+" answers why" {
				t.Errorf("Ask on %s returned %q, %v; want the leader's answer", n.ID, got, err)
			}
			if _, err := n.Store().Ask(c.Ctx(), nil); err == nil || err.Error() != "no question" {
				t.Errorf("Ask on %s returned %v, want the leader's error", n.ID, err)
			}
		}
	})
}
