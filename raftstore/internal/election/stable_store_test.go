package election

import (
	"errors"
	"log/slog"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

func TestAVoteIsSavedOnceTheDiskWorksAgain(t *testing.T) {
	log, attempts := slog.New(slog.DiscardHandler), 0
	disk, err := storage.Open(storage.Config{
		DataDir: t.TempDir(), NodeID: "n1", Keys: new(storage.Keyring), LogStore: storage.WAL, Logger: log,
		BeforeWrite: func(*storage.OfflineStorage) error { return nil },
		Hook: func(_ storage.WriteOp, write func() error) error {
			if attempts++; attempts < 3 {
				return syscall.ENOSPC
			}
			return write()
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer disk.Close(time.Minute)
	disk.Dir.Retrier.Start(log, nil)

	votes, key := StableStore{StableStore: disk.Files.Stable, Disk: disk, Stop: func(err error) { t.Fatal(err) }}, []byte("LastVoteCand")
	if err := errors.Join(votes.SetUint64([]byte("LastVoteTerm"), 7), votes.Set(key, []byte("n2"))); err != nil {
		t.Fatalf("raft would get the error: %v", err)
	}
	if vote, err := votes.Get(key); string(vote) != "n2" || attempts != 3 {
		t.Errorf("got a vote for %q (%v) after %d attempts, want n2 after 3", vote, err, attempts)
	}
}

func TestRaftIsNeverToldThatAnUnsavedVoteIsSaved(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	disk, err := storage.Open(storage.Config{
		DataDir: t.TempDir(), NodeID: "n1", Keys: new(storage.Keyring), LogStore: storage.WAL, Logger: log,
		BeforeWrite: func(*storage.OfflineStorage) error { return nil },
		Hook:        func(storage.WriteOp, func() error) error { return syscall.ENOSPC },
	})
	if err != nil {
		t.Fatal(err)
	}
	defer disk.Close(time.Minute)
	stopped := make(chan struct{})
	close(stopped)
	disk.Dir.Retrier.Start(log, stopped)

	var reason error
	votes := StableStore{StableStore: disk.Files.Stable, Disk: disk, Stop: func(err error) { reason = err }}
	_ = votes.SetUint64([]byte("CurrentTerm"), 0) // a real Stop would not return
	if reason == nil {
		t.Error("raft goes on with a vote that is not on the disk")
	}
}
