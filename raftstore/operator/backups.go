package operator

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// logReserve is the space in bytes that backups leave free on the disk that holds the log.
const logReserve = 2 << 30

// SaveBackups saves the backups that the flags of WithBackups ask for, until ctx ends. Without -backup-dir, it returns at
// once. A failed backup is a warning in the cluster's status. Call it once, and only if the program does not use Serve.
func (f *Flags) SaveBackups(ctx context.Context, node *raftstore.Store) error {
	if f.config == nil {
		return errNoConfig
	}
	if f.backups.Dir == "" {
		return nil
	}
	source := replicaOf(node)
	saver := nodeadmin.NewSaver(nodeadmin.SaverConfig{
		BackupOptions: f.backups, NodeID: f.config.NodeID, DataDir: f.config.DataDir, MinFree: logReserve, Logger: f.logger(),
	}, source)
	if err := saver.Register(prometheus.WrapRegistererWith(prometheus.Labels{"node": f.config.NodeID}, f.config.Registerer)); err != nil {
		return fmt.Errorf("operator: the metrics of backups: %w", err)
	}
	node.Sidecar().Warn(func() string { return source.Problem(saver) })
	node.Sidecar().ListCopies(func() ([]string, error) { return listDir(f.backups.Dir) })
	saver.Run(ctx)
	return nil
}

// listDir returns the paths of everything in a directory, which need not exist yet.
func listDir(dir string) (paths []string, _ error) {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		paths = append(paths, filepath.Join(dir, e.Name()))
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return paths, err
}

// replicaOf returns node as a source of backups. A member that has not said whether it encrypts counts as one without a
// key. Otherwise, a dead node would stop all backups.
func replicaOf(node *raftstore.Store) nodeadmin.Replica {
	encrypts := func(id string) (yes, known bool) { return node.Sidecar().Encrypts(id), true }
	return nodeadmin.Replica{Store: node, Encrypts: encrypts, Repair: repairAdvice}
}
