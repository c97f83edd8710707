package storage

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/crypt"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// A node that dies while it removes an old snapshot starts again.
func TestAHalfRemovedSnapshotIsNotReportedAsDamage(t *testing.T) {
	d, err := OpenDir(t.TempDir(), "n1", &crypt.Keyring{})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	cfg := Config{Logger: slog.New(slog.DiscardHandler), SnapshotRetain: 1}
	cfg.Hook = func(op WriteOp, write func() error) error {
		if op.Kind != "remove" {
			return write()
		}
		left, err := filepath.Glob(filepath.Join(d.Path, snapshotsDir, "2-1-*", stateFile))
		if err != nil || len(left) != 1 {
			t.Fatalf("found the files %q (%v), want one", left, err)
		}
		return errors.Join(errors.New("power failure"), os.Remove(left[0]))
	}
	s, err := d.OpenSnapshots(cfg)
	if err != nil {
		t.Fatal(err)
	}
	_, trans := raft.NewInmemTransport("")
	defer trans.Close()
	for index := uint64(1); index <= 2; index++ {
		sink, err := s.Create(1, index, 2, raft.Configuration{}, 1, trans)
		if err != nil {
			t.Fatal(err)
		}
		if err := format.WriteSnapshot(sink, &format.Metadata{Cluster: "c"}, writeSomeState); err != nil {
			t.Fatal(err)
		}
		if err := sink.Close(); err != nil {
			t.Errorf("snapshot %d failed because of an old one: %v", index, err)
		}
	}
	cfg.Hook = nil
	if s, err = d.OpenSnapshots(cfg); err != nil {
		t.Fatal(err)
	}
	if list, err := s.List(); err != nil || len(list) != 1 || list[0].Index != 2 {
		t.Errorf("List returned %+v, %v; want only the snapshot at index 2", list, err)
	}
}

// raft's names end with the time, which may stand still or go back.
func TestTheLaterOfTwoSnapshotsOfAnEntryCounts(t *testing.T) {
	n := newMember(t, WAL, "", 1024)
	for i, clock := range []time.Duration{time.Hour, time.Hour, 0} {
		n.stop()
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(clock)
			must(t, n.restart())
			defer n.stop()
			member := fmt.Sprint("member", i)
			must(t, n.snapshot(1, 1, raft.ServerID(member)))
			if got := n.contents(); !strings.Contains(got, member) {
				t.Errorf("the node has %s, want the snapshot with %s", got, member)
			}
		})
	}
}

func TestADescriptionThatIsDamagedWhileTheNodeRunsIsNotBelieved(t *testing.T) {
	n := newMember(t, WAL, "", 1024)
	n.Snapshots.retain = 1
	must(t, n.snapshot(1, 1, "n1"))
	ids, err := n.Snapshots.ids()
	must(t, err)
	path := filepath.Join(n.Snapshots.dir, ids[0], description)
	for _, change := range [][2]string{{`"n1"`, `"n3"`}, {`"Term":1`, `"Term":3`}} {
		must(t, os.WriteFile(path, bytes.Replace(n.image()[path], []byte(change[0]), []byte(change[1]), 1), 0o600))
		if meta, _, err := n.Snapshots.Open(ids[0]); err == nil {
			t.Errorf("Open returned %+v", meta)
		}
	}
	must(t, errors.Join(n.snapshot(1, 2, "n1"), n.restart()))
}

// The state contains secrets, and the operator may have created the data directory for everyone to read.
func TestOnlyTheUserOfTheNodeReadsItsSnapshots(t *testing.T) {
	d, err := OpenDir(t.TempDir(), "n1", &crypt.Keyring{})
	if err != nil {
		t.Fatal(err)
	}
	defer d.lock.Close()
	s, err := d.OpenSnapshots(Config{Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(s.dir); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("the directory has mode %v (%v), want 0700", info.Mode(), err)
	}
}

func writeSomeState(w io.Writer) error {
	_, err := io.WriteString(w, "state")
	return err
}
