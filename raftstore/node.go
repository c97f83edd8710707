package raftstore

import (
	"strconv"

	"github.com/hashicorp/raft"
)

func (s *Store) position() logPosition {
	st := s.raft.Stats() // one call, so that the numbers are consistent
	log := logPosition{number(st["last_log_term"]), number(st["last_log_index"])}
	snap := logPosition{number(st["last_snapshot_term"]), number(st["last_snapshot_index"])}
	if log.before(snap) {
		return snap
	}
	return log
}

// number parses one of raft's statistics, which are strings.
func number(text string) uint64 {
	n, _ := strconv.ParseUint(text, 10, 64)
	return n
}

func (s *Store) reconfigure(change func(*raft.ReloadableConfig)) error {
	s.reconfiguring.Lock()
	defer s.reconfiguring.Unlock()
	c := s.raft.ReloadableConfig()
	change(&c)
	return s.raft.ReloadConfig(c)
}
