package workaround

import (
	"log/slog"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/crypt"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

func TestAVoteIsSavedOnceTheDiskWorksAgain(t *testing.T) {
	log, attempts := slog.New(slog.DiscardHandler), 0
	disk, err := storage.Open(storage.Config{
		DataDir: t.TempDir(), NodeID: "n1", Keys: new(crypt.Keyring), LogStore: storage.WAL, Logger: log,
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

	votes, key := NewVotes(disk, func(err error) { t.Fatal(err) }), []byte("CurrentTerm")
	if err := votes.SetUint64(key, 7); err != nil {
		t.Fatalf("raft would panic with: %v", err)
	}
	if term, err := votes.GetUint64(key); term != 7 || attempts != 3 {
		t.Errorf("got term %d (%v) after %d attempts, want 7 after 3", term, err, attempts)
	}
}

func TestRaftIsNeverToldThatAnUnsavedVoteIsSaved(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	disk, err := storage.Open(storage.Config{
		DataDir: t.TempDir(), NodeID: "n1", Keys: new(crypt.Keyring), LogStore: storage.WAL, Logger: log,
		Hook: func(storage.WriteOp, func() error) error { return syscall.ENOSPC },
	})
	if err != nil {
		t.Fatal(err)
	}
	defer disk.Close(time.Minute)
	stopped := make(chan struct{})
	close(stopped)
	disk.Dir.Retrier.Start(log, stopped)

	var reason error
	NewVotes(disk, func(err error) { reason = err }).Stand(7, []byte("n1"))
	if reason == nil {
		t.Error("raft goes on with a vote that is not on the disk")
	}
}
