package raftstore

import (
	"crypto/rand"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// Revive lets a node that has stopped with ErrReplaced start again, as a member of its old cluster. That cluster then
// ignores all recoveries so far. Stop the recovered cluster first, or both will serve. The node must not be running.
// replaced is false if the node had not heard of a recovery that would stop it.
func Revive(dataDir string) (replaced bool, err error) {
	defer exportError(&err)
	return storage.VoidRecoveries(dataDir)
}

// recordRecovery notes whom a recovery leaves behind. It comes first, because an interrupted recovery may have replaced the members
// and skipped indexes.
func (o *offline) recordRecovery(old Info, peers []Peer) error {
	r := storage.Recovery{
		ID: rand.Text(), Node: old.NodeID, OldCluster: old.Cluster, At: time.Now(), Members: make(map[string]string),
		Log: format.Position{Term: old.LastTerm, Index: max(old.LastIndex, old.SnapshotIndex)},
	}
	return o.Dir.Update(func(info *storage.NodeInfo) {
		list := info.Recoveries()
		for _, m := range old.Members {
			r.Members[m.ID] = m.Addr
		}
		for _, attempt := range list {
			if attempt.OldCluster == r.OldCluster && attempt.Node == r.Node && !attempt.Void {
				r.Members, r.Log = attempt.Members, attempt.Log
			}
		}
		r.Moved = countMoved(r.Members, peers) > 1
		list = slices.DeleteFunc(list, func(other storage.Recovery) bool { return other.OldCluster == r.OldCluster })
		if _, member := r.Members[r.Node]; member && r.OldCluster != "" {
			list = append(list, r)
		}
		info.SetRecoveries(list)
	})
}

// countMoved returns how many of the old members get a new address.
func countMoved(old map[string]string, peers []Peer) (n int) {
	for _, p := range peers {
		if addr, member := old[p.ID]; member && addr != p.Addr {
			n++
		}
	}
	return n
}
