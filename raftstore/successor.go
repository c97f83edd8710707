package raftstore

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/util/retry"
)

// successor waits up to an election timeout for a voter to have the whole log. raft v1.7.3 would wait without
// a limit and reject all commands meanwhile, or even forever if this node lost leadership first
// (https://github.com/hashicorp/raft/issues/696).
func (s *Store) successor(ctx context.Context, id string) (raft.Server, error) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.Profile.Election)
	defer cancel()
	all := s.position()
	for s.IsLeader() {
		for _, v := range s.voters() {
			m, _ := s.mesh.get(string(v.ID))
			if m.up && (id == "" || id == string(v.ID)) && !s.memory.of(string(v.ID)).before(all) {
				return v, nil
			}
		}
		if !retry.Sleep(ctx, time.Millisecond) {
			return raft.Server{}, fmt.Errorf("%s does not respond or lacks log entries", cmp.Or(id, "every other voter"))
		}
	}
	return raft.Server{}, s.notLeader()
}
