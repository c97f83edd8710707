package raftstore

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/util/retry"
)

// successor waits for the voter id, or any if id is empty, to have the whole log. raft v1.7.3 would wait without
// a limit and reject all commands meanwhile, or even forever if this node lost leadership first
// (https://github.com/hashicorp/raft/issues/696).
func successor(ctx context.Context, n *raftNode, id string, limit time.Duration, has func(id string, end logPosition) bool) (raft.Server, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	all := n.position()
	for n.leads() {
		for _, v := range n.voters() {
			if (id == "" || id == string(v.ID)) && has(string(v.ID), all) {
				return v, nil
			}
		}
		if !retry.Sleep(ctx, time.Millisecond) {
			return raft.Server{}, fmt.Errorf("%s does not respond or lacks log entries", cmp.Or(id, "every other voter"))
		}
	}
	return raft.Server{}, n.notLeader()
}
