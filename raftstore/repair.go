package raftstore

import (
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// Repair empties the data directory of a stopped node whose files are damaged, so
// that it can start again. The node keeps its place in the cluster and fetches
// everything else from the other nodes. They must hold every entry that this one
// acknowledged, so first check that a majority of the cluster is up and has a leader. id is the
// node's id, in case the directory is too damaged to tell. A repair that was interrupted can be repeated.
func Repair(path, id string) error {
	return storage.EmptyDir(path, id)
}
