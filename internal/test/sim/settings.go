package sim

import (
	"encoding/base64"
	"os"
	"path/filepath"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// This file lets a seed choose the cluster's hardware and the settings of its nodes.

// randomHardware returns the hardware for a seed. Small log segments make the nodes start new files often.
func randomHardware(seed uint64) Hardware {
	rng := NewRNG(seed, "setup")
	return Hardware{
		Nodes:       Pick(rng, 3, 3, 5),
		Latency:     rng.LogUniform(50*time.Microsecond, 2*time.Millisecond),
		SyncTime:    rng.LogUniform(100*time.Microsecond, 10*time.Millisecond),
		SegmentSize: Pick(rng, 0, 8<<10, 64<<10),
	}
}

// RandomSettings lets the seed choose the nodes' clocks, log stores, snapshots and encryption. tune applies these
// choices to a Config whose NodeID is set, and makes the same ones each time that node starts. keyFile is empty if
// nothing is encrypted. A quarter of the seeds keep the default settings.
func (w *World) RandomSettings() (tune func(*raftstore.Config), keyFile string) {
	rng := w.NewRNG("settings")
	if rng.OneIn(4) {
		return func(*raftstore.Config) {}, ""
	}
	if rng.OneIn(4) {
		keyFile = filepath.Join(w.T.TempDir(), "keys")
		w.must(os.WriteFile(keyFile, base64.StdEncoding.AppendEncode(nil, make([]byte, 32)), 0o600))
	}
	trailing := Pick[uint64](rng, 1, 10, 100)
	interval := Pick(rng, 0, 2*time.Second)
	background := rng.OneIn(3)
	w.Logf("trailing entries: %d, snapshot interval: %v, in the background: %v, keys: %v", trailing, interval, background, keyFile != "")
	return func(cfg *raftstore.Config) {
		nodeRNG := w.NewRNG("settings of " + cfg.NodeID)
		clockOffset := time.Duration(nodeRNG.IntN(7200)-3600) * time.Second // up to an hour in either direction
		cfg.Clock = func() time.Time { return time.Now().Add(clockOffset) }
		cfg.LogStore = Pick(nodeRNG, raftstore.WAL, raftstore.WAL, raftstore.WAL, raftstore.Bolt)
		cfg.TrailingLogs = trailing
		cfg.EncryptionKeyFile = keyFile
		cfg.SnapshotInterval, cfg.SnapshotThreshold = interval, 50
		cfg.BackgroundSnapshots = background
	}, keyFile
}
