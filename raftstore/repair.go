package raftstore

import (
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// Repair sets aside the data of a stopped node whose files are damaged, so
// that it can start again. The node keeps its place in the cluster and fetches
// everything else from the other nodes. They must hold every entry that this one
// acknowledged, so first check that a majority of the cluster is up and has a leader. id is the
// node's id, in case the directory is too damaged to tell. A repair that was interrupted can be repeated.
//
// The old data is not deleted, but moved to a new subdirectory; see SetAsideCopies. Repair refuses such a copy as its path,
// and likewise the parent of a data directory.
func Repair(path, id string) error {
	return storage.SetAsideData(path, id)
}

// SetAsideCopies returns the directories in which Repair has kept a node's old data, from the oldest to the latest. Each is a
// data directory that Inspect and ExportSnapshot can read, unless it is damaged. A node never changes, encrypts or deletes
// them. Its Member.Warning names them for as long as they exist.
func SetAsideCopies(dataDir string) ([]string, error) {
	return storage.SetAsideCopies(dataDir)
}

// watchSetAside keeps the warning about old data current. No repair can add a copy while the node runs.
func (rp *reporter) watchSetAside() {
	for {
		copies, err := storage.SetAsideCopies(rp.cfg.DataDir)
		if len(copies) > 0 {
			rp.setAside.Store(new("a repair has set its old data aside in " + strings.Join(copies, ", ") +
				", which may be unencrypted; delete that once you are sure that the cluster has all its data"))
		} else if err == nil {
			rp.setAside.Store(nil)
			return
		}
		if !retry.Sleep(rp.node.Gate.Ctx, time.Second) {
			return
		}
	}
}

// adviceWithoutData says what to do if a node that is to be recovered has no data.
func adviceWithoutData(dataDir string) string {
	const others = "recover another node, or restore a backup"
	copies, _ := storage.SetAsideCopies(dataDir) // the rest of the advice still applies
	if len(copies) == 0 {
		return others
	}
	return "put back the data that a repair has set aside in " + strings.Join(copies, ", ") + " (see 'Undo a repair' in the manual), " + others
}
