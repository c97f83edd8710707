package raftstore_test

import (
	"bytes"
	"errors"
	"io"
	"path/filepath"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// The internal packages have their own types for these errors, which each exported function must convert.
func TestMissingKeysAndDamageAreReportedWithExportedTypes(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		key := filepath.Join(t.TempDir(), "key")
		writeFile(t, key, newKey())
		c := virtualCluster(t, storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) { cfg.EncryptionKeyFile = key }})
		n := c.Leader()
		check := func(when, keyFile string, want any) {
			t.Helper()
			cfg := n.Config()
			cfg.EncryptionKeyFile = keyFile
			got := make(map[string]error)
			_, got["Open"] = raftstore.Open(t.Context(), cfg, &list{})
			_, got["Replicate"] = raftstore.Replicate(t.Context(), cfg, func(*int, int) (int, error) { return 0, nil })
			_, got["Inspect"] = raftstore.Inspect(n.Dir, keyFile)
			got["ExportSnapshot"] = raftstore.ExportSnapshot(n.Dir, keyFile, "", &list{}, io.Discard)
			got["RecoverPeers"] = raftstore.RecoverPeers(n.Dir, keyFile, &list{}, peersOf(c.Nodes))
			for name, err := range got {
				if !errors.As(err, want) {
					t.Errorf("%s, %s returned %T (%v), want a match for %T", when, name, err, err, want)
				}
			}
		}
		n.Crash()
		check("without the log's key", "", new(*raftstore.KeyError))

		n.Start()
		var archive bytes.Buffer
		if err := c.Leader().Store().SaveSnapshot(c.Ctx(), &archive); err != nil {
			t.Fatal(err)
		}
		n.Crash()
		check("without the snapshot's key", "", new(*raftstore.KeyError))
		if _, err := raftstore.DecryptArchive(&archive, ""); !errors.As(err, new(*raftstore.KeyError)) {
			t.Errorf("DecryptArchive returned %T (%v), want a KeyError", err, err)
		}

		for _, file := range []string{"votes.db", "node.json"} {
			writeFile(t, filepath.Join(n.Dir, file), "garbage")
			check("with a damaged "+file, key, new(*raftstore.DamagedError))
		}
	})
}
