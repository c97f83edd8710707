package raftstore_test

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func newKey() string {
	b := make([]byte, 32)
	rand.Read(b)
	return base64.StdEncoding.EncodeToString(b) + "\n"
}

func writeFile(t *testing.T, path, content string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

// files returns the content of all files of a node. If it runs, some may vanish.
func files(t *testing.T, dir string) map[string]string {
	t.Helper()
	found := make(map[string]string)
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			var b []byte
			b, err = os.ReadFile(path)
			found[path] = string(b)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// holding returns the files that contain a text.
func holding(t *testing.T, dir, text string) (paths []string) {
	t.Helper()
	for path, content := range files(t, dir) {
		if strings.Contains(content, text) {
			paths = append(paths, path)
		}
	}
	return paths
}

// A cluster has run without keys. With its next start, each node encrypts what it has. Later, it
// does so again with a new key, and the old one is no longer needed. No two nodes have the same key,
// not even one that joins and gets a snapshot.
func TestEncryptionIsTurnedOnNodeByNode(t *testing.T) {
	for _, kind := range []raftstore.LogStore{raftstore.WAL, raftstore.Bolt} {
		t.Run(string(kind), func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				dir, on := t.TempDir(), false
				file := func(id string) string { return filepath.Join(dir, id) }
				c := virtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
					if cfg.LogStore, cfg.TrailingLogs = kind, 1; on {
						cfg.EncryptionKeyFile = file(cfg.NodeID)
					}
				}})
				c.Nodes[0].Propose([]byte("in the snapshot: password"))
				c.Same() // takes snapshots
				c.Nodes[0].Propose([]byte("in the log: password"))
				c.Applied()
				if n := c.Nodes[2]; len(holding(t, n.Dir, "password")) < 2 {
					t.Error("the search does not find what is there")
				}
				keys := map[string][2]string{}
				for _, id := range []string{"n1", "n2", "n3", "n4"} {
					keys[id] = [2]string{newKey(), newKey()}
				}
				for _, lines := range []func(old, now string) string{
					func(old, _ string) string { return old },
					func(old, now string) string { return "# new\n" + now + "\n" + old },
					func(_, now string) string { return now },
				} {
					for id, k := range keys {
						writeFile(t, file(id), lines(k[0], k[1]))
					}
					on = true
					for _, n := range c.Nodes {
						n.Stop()
						n.Start()
						n.Propose([]byte("in between: password"))
					}
					for _, n := range c.Nodes {
						if left := holding(t, n.Dir, "password"); left != nil {
							t.Errorf("readable: %q", left)
						}
					}
				}
				c.Same()
				joiner := c.Add()
				if err := c.Leader().Store().Join(c.Ctx(), raftstore.Peer{ID: joiner.ID, Addr: joiner.Addr}, true); err != nil {
					t.Fatal(err)
				}
				c.Same()
				if got := len(joiner.Inside().all()); got != 2+3*3 {
					t.Errorf("%d commands", got)
				}
				joiner.Stop()
				info, err := raftstore.Inspect(joiner.Dir, file(joiner.ID))
				if err != nil || info.FirstIndex == 1 {
					t.Errorf("the new node got no snapshot: %+v, %v", info, err)
				}
				if left := holding(t, joiner.Dir, "password"); left != nil {
					t.Errorf("readable: %q", left)
				}
			})
		})
	}
}

// A node without the right keys refuses to start, says what is missing, and changes nothing.
func TestOpenExplainsAWrongKeyFile(t *testing.T) {
	dir := t.TempDir()
	file := func(name, content string) string {
		path := filepath.Join(dir, name)
		writeFile(t, path, content)
		return path
	}
	right := newKey()
	good := file("good", right)
	c := newCluster(t, storetest.Options{Nodes: 1, TCP: true, Tune: func(cfg *raftstore.Config) { cfg.EncryptionKeyFile = good }})
	n := c.Nodes[0]
	n.Propose([]byte("one"))
	for _, where := range []string{"log", "snapshots"} {
		if where == "snapshots" {
			n.Start()
			c.Leader()
			if err := n.Store().SaveSnapshot(c.Ctx(), io.Discard); err != nil {
				t.Fatal(err)
			}
		}
		n.Crash()
		before := files(t, n.Dir)
		for name, test := range map[string]struct {
			file, says string
			missing    bool
		}{
			"no file":       {"", "and no key file", true},
			"another key":   {file("other", newKey()), "encrypted with the key", true},
			"nowhere":       {"/nowhere", "/nowhere", false},
			"no key":        {file("empty", "# nothing\n"), "has none", false},
			"garbage":       {file("garbage", right+"hello\n"), "line 2", false},
			"half a key":    {file("half", right[:20]), "line 1", false},
			"not a text":    {file("large", strings.Repeat("x", 1<<20)), "larger", false},
			"a hexadecimal": {file("hex", strings.Repeat("0f", 32)), "line 1", false},
		} {
			cfg := n.Config()
			cfg.EncryptionKeyFile = test.file
			s, err := raftstore.Open(t.Context(), cfg, &list{})
			if err == nil {
				s.Crash()
				t.Fatalf("%s: it starts", name)
			}
			var missing *raftstore.KeyError
			var damaged *raftstore.DamagedError
			if errors.As(err, &missing) != test.missing || errors.As(err, &damaged) || !strings.Contains(err.Error(), test.says) || !strings.Contains(err.Error(), test.file) {
				t.Errorf("%s: got %v; want an error with %q and %q, and a KeyError: %t", name, err, test.says, test.file, test.missing)
			}
			if test.missing && !strings.HasPrefix(missing.Path, filepath.Join(n.Dir, map[string]string{"log": "wal", "snapshots": "snapshots"}[where])) {
				t.Errorf("%s: the path is %s", name, missing.Path)
			}
		}
		for path, content := range files(t, n.Dir) {
			if before[path] != content && filepath.Base(path) != "votes.db" { // where bolt counts its starts
				t.Errorf("%s has changed", path)
			}
		}
	}
	n.Start()
	n.Propose([]byte("two"))
	if got := len(n.Inside().all()); got != 2 {
		t.Errorf("%d commands", got)
	}
}

// An archive can be restored wherever its key is, and nowhere else.
func TestAnArchiveNeedsItsKey(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		dir := t.TempDir()
		ours, theirs := filepath.Join(dir, "ours"), filepath.Join(dir, "theirs")
		key := newKey()
		writeFile(t, ours, key)
		writeFile(t, theirs, newKey())
		from := virtualCluster(t, storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) { cfg.EncryptionKeyFile = ours }}).Nodes[0]
		c := storetest.New(t, func() *list { return &list{} }, storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) { cfg.EncryptionKeyFile = theirs }})
		to := c.Nodes[0]
		from.Propose([]byte("password"))
		to.Propose([]byte("old"))
		var saved, exported bytes.Buffer
		if err := from.Store().SaveSnapshot(c.Ctx(), &saved); err != nil {
			t.Fatal(err)
		}
		from.Crash()
		if err := raftstore.ExportSnapshot(from.Dir, ours, "list", &list{}, &exported); err != nil {
			t.Fatal(err)
		}
		for _, archive := range [][]byte{saved.Bytes(), exported.Bytes()} {
			if bytes.Contains(archive, []byte("password")) {
				t.Error("the password is in an archive")
			}
			for file, missing := range map[string]bool{"": true, theirs: true, ours: false} {
				var state bytes.Buffer
				_, err := raftstore.ReadArchive(bytes.NewReader(archive), &state, "", file)
				if errors.As(err, new(*raftstore.KeyError)) != missing || !missing && !bytes.Equal(state.Bytes(), from.Inside().bytes()) {
					t.Errorf("with the keys %q: %q, %v", file, state.Bytes(), err)
				}
			}
		}
		if err := to.Store().RestoreSnapshot(c.Ctx(), &exported); !errors.As(err, new(*raftstore.KeyError)) || string(to.Inside().all()[0]) != "old" {
			t.Errorf("restored without the key: %v", err)
		}
		to.Stop()
		content, err := os.ReadFile(theirs)
		if err != nil {
			t.Fatal(err)
		}
		writeFile(t, theirs, string(content)+key)
		to.Start()
		c.Leader()
		if err := to.Store().RestoreSnapshot(c.Ctx(), &saved); err != nil || string(to.Inside().all()[0]) != "password" {
			t.Errorf("restored: %q, %v", to.Inside().all(), err)
		}
		if left := holding(t, to.Dir, "password"); left != nil {
			t.Errorf("readable after a restore: %q", left)
		}
	})
}
