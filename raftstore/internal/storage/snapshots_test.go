package storage

import (
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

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

// raft believes that a snapshot failed, so the next start must not find it.
func TestAFailedSnapshotIsRemoved(t *testing.T) {
	d, err := OpenDir(t.TempDir(), "n1", &crypt.Keyring{})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	s, err := d.OpenSnapshots(Config{Logger: slog.New(slog.DiscardHandler), SnapshotRetain: 2})
	if err != nil {
		t.Fatal(err)
	}
	_, trans := raft.NewInmemTransport("")
	defer trans.Close()
	sink, err := s.Create(1, 7, 2, raft.Configuration{}, 1, trans)
	if err != nil {
		t.Fatal(err)
	}
	if err := format.WriteSnapshot(sink, &format.Metadata{Cluster: "c"}, writeSomeState); err != nil {
		t.Fatal(err)
	}
	inTheWay := filepath.Join(d.Path, snapshotsDir, sink.ID()+".tmp", descriptionSum)
	if err := os.Mkdir(inTheWay, 0o700); err != nil { // the last file cannot be written
		t.Fatal(err)
	}
	if err := sink.Close(); err == nil {
		t.Error("no error")
	}
	if list, err := s.List(); err != nil || len(list) != 0 {
		t.Errorf("List returned %+v, %v; want no snapshot", list, err)
	}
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
