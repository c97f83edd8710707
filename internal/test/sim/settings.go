package sim

import (
	"encoding/base64"
	"os"
	"path/filepath"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// RandomSettings lets the seed choose the nodes' clocks, log stores, snapshots and encryption. tune applies those to a Config
// that has its NodeID. keyFile is empty if nothing is encrypted.
func (w *World) RandomSettings() (tune func(*raftstore.Config), keyFile string) {
	d := w.NewRNG("settings")
	if d.OneIn(4) {
		return func(*raftstore.Config) {}, ""
	}
	if d.OneIn(4) {
		keyFile = filepath.Join(w.T.TempDir(), "keys")
		w.must(os.WriteFile(keyFile, base64.StdEncoding.AppendEncode(nil, make([]byte, 32)), 0o600))
	}
	trailing := Pick[uint64](d, 1, 10, 100)
	interval := Pick(d, 0, 2*time.Second)
	background := d.OneIn(3)
	w.Logf("trailing entries: %d, snapshot interval: %v, in the background: %v, keys: %v", trailing, interval, background, keyFile != "")
	return func(cfg *raftstore.Config) {
		own := w.NewRNG("settings of " + cfg.NodeID)
		ahead := time.Duration(own.IntN(7200)-3600) * time.Second
		cfg.Clock = func() time.Time { return time.Now().Add(ahead) }
		cfg.LogStore = Pick(own, raftstore.WAL, raftstore.WAL, raftstore.WAL, raftstore.Bolt)
		cfg.TrailingLogs, cfg.EncryptionKeyFile = trailing, keyFile
		cfg.SnapshotInterval, cfg.SnapshotThreshold = interval, 50
		cfg.BackgroundSnapshots = background
	}, keyFile
}
