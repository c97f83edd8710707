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

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// A node that dies while it removes an old snapshot starts again.
func TestAHalfRemovedSnapshotIsNotReportedAsDamage(t *testing.T) {
	d, err := OpenDir(t.TempDir(), "n1", &Keyring{})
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
			assert.NoError(t, n.restart())
			defer n.stop()
			member := fmt.Sprint("member", i)
			assert.NoError(t, n.snapshot(1, 1, raft.ServerID(member)))
			if got := n.contents(); !strings.Contains(got, member) {
				t.Errorf("the node has %s, want the snapshot with %s", got, member)
			}
		})
	}
}

func TestADescriptionThatIsDamagedWhileTheNodeRunsIsNotBelieved(t *testing.T) {
	n := newMember(t, WAL, "", 1024)
	n.Snapshots.retain = 1
	assert.NoError(t, n.snapshot(1, 1, "n1"))
	ids, err := n.Snapshots.ids()
	assert.NoError(t, err)
	path := filepath.Join(n.Snapshots.dir, ids[0], snapshotMetaFile)
	for _, change := range [][2]string{{`"n1"`, `"n3"`}, {`"Term":1`, `"Term":3`}} {
		assert.NoError(t, os.WriteFile(path, bytes.Replace(n.image()[path], []byte(change[0]), []byte(change[1]), 1), 0o600))
		if meta, _, err := n.Snapshots.Open(ids[0]); err == nil {
			t.Errorf("Open returned %+v", meta)
		}
	}
	assert.NoError(t, errors.Join(n.snapshot(1, 2, "n1"), n.restart()))
}

// The state contains secrets, and the operator may have created the data directory for everyone to read.
func TestOnlyTheUserOfTheNodeReadsItsSnapshots(t *testing.T) {
	d, err := OpenDir(t.TempDir(), "n1", &Keyring{})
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

func TestASnapshotThatArrivesDamagedReplacesNothing(t *testing.T) {
	n := newMember(t, WAL, "", 1024)
	assert.NoError(t, n.snapshot(1, 1, "n1"))
	want := n.contents()
	var b strings.Builder
	assert.NoError(t, format.WriteSnapshot(&b, &format.Metadata{Cluster: "c"}, writeSomeState))
	whole := b.String()
	for _, stream := range []string{"", whole[:30], whole[:len(whole)-1], strings.Replace(whole, "state", "stale", 1)} {
		sink, err := n.Snapshots.Create(1, 9, 1, raft.Configuration{}, 1, nil)
		assert.NoError(t, err)
		_, err = io.WriteString(sink, stream)
		if err = errors.Join(err, sink.Close()); !errors.Is(err, errs.ErrBadSnapshot) {
			t.Errorf("%q: got %v, want ErrBadSnapshot", stream, err)
		}
	}
	n.wantAfterRestart("after the refusals", want)
}

// The machine may ignore the error of a write, and the next sync succeeds without the lost data.
func TestALargeSnapshotFailsIfAnyOfItsSyncsHas(t *testing.T) {
	c := newCrashingNode(t, WAL, 0, 1024)
	c.found()
	sink, err := c.Snapshots.Create(1, 1, 1, raft.Configuration{}, 1, nil)
	assert.NoError(t, err)
	c.disk.FailNextSync()
	writeErr := format.WriteSnapshot(sink, nil, func(w io.Writer) error {
		_, err := w.Write(make([]byte, maxUnsyncedBytes))
		return err
	})
	if closeErr := sink.Close(); writeErr == nil || closeErr == nil {
		t.Errorf("the write returned %v and Close %v, want two errors", writeErr, closeErr)
	}
}

// Earlier releases can leave a description without a checksum.
func TestADescriptionMustMatchTheNameOfItsSnapshot(t *testing.T) {
	n := newMember(t, WAL, "", 1024)
	assert.NoError(t, n.snapshot(1, 1, "n1"))
	dir := filepath.Join(n.Snapshots.dir, *n.Snapshots.latestID.Load())
	assert.NoError(t, errors.Join(os.Remove(filepath.Join(dir, snapshotMetaSumFile)), n.restart()))
	files, path := n.image(), filepath.Join(dir, snapshotMetaFile)
	for _, field := range []string{`"ID":"`, `"Term":`, `"Index":`} {
		n.load(files.with(path, bytes.Replace(files[path], []byte(field+"1"), []byte(field+"3"), 1)))
		if err := n.restart(); !isDamage(err) {
			t.Errorf("with %s3: got %v, want a DamagedError", field, err)
		}
	}
}

func TestRaftNeverSeesAnOlderSnapshotThanTheLatest(t *testing.T) {
	n := newMember(t, WAL, "", 1024)
	assert.NoError(t, errors.Join(n.snapshot(9, 200, "n1"), n.snapshot(10, 99, "n1"), n.snapshot(10, 100, "n1")))
	for range 2 {
		list, err := n.Snapshots.OnlyLatest().List()
		if err != nil || len(list) != 1 || list[0].Index != 100 {
			t.Fatalf("got %+v, %v; want only the snapshot at entry 100", list, err)
		}
		path := filepath.Join(n.Snapshots.dir, list[0].ID, snapshotMetaFile)
		assert.NoError(t, os.Truncate(path, 1))
		if list, err := n.Snapshots.OnlyLatest().List(); err == nil {
			t.Fatalf("while the latest is damaged, List returns %+v", list[0])
		}
		assert.NoError(t, errors.Join(n.snapshot(10, 100, "n1"), n.restart())) // the damaged one is gone
	}
}

func TestAStartEmptiesOnlyALogThatASnapshotHasReplaced(t *testing.T) {
	for at, want := range map[format.Position]uint64{{Term: 1, Index: 2}: 3, {Term: 2, Index: 2}: 0, {Term: 1, Index: 4}: 0} {
		n := newMember(t, WAL, "", 1024)
		assert.NoError(t, errors.Join(n.append(1, 2, 3, 10), n.snapshot(at.Term, at.Index, "n1"), n.restart()))
		if got := extent(n.Log).last; got != want {
			t.Errorf("with a snapshot at %+v, the log ends at %d, want %d", at, got, want)
		}
	}
}

func TestASnapshotStaysIfItIsClosedAgainOrCanceledLate(t *testing.T) {
	n := newMember(t, WAL, "", 1024)
	sink, err := n.Snapshots.Create(1, 1, 1, raft.Configuration{}, 1, nil)
	assert.NoError(t, err)
	assert.NoError(t, errors.Join(format.WriteSnapshot(sink, nil, writeSomeState), sink.Close(), sink.Close(), sink.Cancel()))
	if got := n.contents(); !strings.Contains(got, "snapshot 1/1") {
		t.Errorf("the node has %s, want the snapshot", got)
	}
}

func TestALogThatCannotBeReadIsNotDroppedAsSuperseded(t *testing.T) {
	snapshots, log := raft.NewInmemSnapshotStore(), raft.NewInmemStore()
	_, err := snapshots.Create(1, 2, 1, raft.Configuration{}, 1, nil)
	assert.NoError(t, err)
	assert.NoError(t, log.StoreLogs([]*raft.Log{{Index: 1, Term: 1}, {Index: 3, Term: 1}}))
	assert.ErrorIs(t, "dropping it", DropSuperseded(log, snapshots), raft.ErrLogNotFound)
	assert.Equal(t, "its last index", assert.Must(log.LastIndex()), 3)
}

func TestOnlyTheUnreadableSnapshotIsRemovedAheadOfItsTime(t *testing.T) {
	d := assert.Must(OpenDir(t.TempDir(), "n1", &Keyring{}))
	defer d.Close()
	s, err := d.OpenSnapshots(Config{Logger: slog.New(slog.DiscardHandler), SnapshotRetain: 3})
	assert.NoError(t, err)
	_, trans := raft.NewInmemTransport("")
	defer trans.Close()
	save := func(index uint64) string {
		sink, err := s.Create(1, index, 2, raft.Configuration{}, 1, trans)
		assert.NoError(t, err)
		assert.NoError(t, format.WriteSnapshot(sink, &format.Metadata{Cluster: "c"}, writeSomeState))
		assert.NoError(t, sink.Close())
		return sink.ID()
	}
	first := save(1)
	s.reportUnreadable(save(2), os.ErrNotExist)
	third := save(3)
	assert.Elements(t, "the snapshots", assert.Must(s.ids()), []string{third, first})
}
