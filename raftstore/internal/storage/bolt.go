package storage

import (
	"errors"
	"io/fs"
	"os"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/boltcheck"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
)

// openBolt opens a raft-boltdb file. The freelist is rebuilt at startup instead
// of written with each commit, because a past burst would otherwise slow down
// every small write.
func openBolt(path string) (*boltStore, error) {
	var b *raftboltdb.BoltStore
	_, missing := os.Stat(path)
	commits := newBoltCommits(path)
	err := boltcheck.Recover(func() error {
		if err := boltcheck.File(path); err != nil {
			return err
		}
		return commits.run(func() (err error) { // opening the file commits a transaction
			b, err = raftboltdb.New(raftboltdb.Options{
				Path:                    path,
				BoltOptions:             &bbolt.Options{NoFreelistSync: true, FreelistType: bbolt.FreelistMapType},
				MsgpackUseNewTimeFormat: true,
			})
			return err
		})
	})
	if err != nil {
		if b != nil {
			_ = b.Close() // err is the error to report
		}
		if errors.Is(missing, fs.ErrNotExist) {
			_ = os.Remove(path) // half a file would look damaged at the next start
		}
		return nil, damage(path, "the file", err)
	}
	return &boltStore{b, commits}, nil
}

// boltStore is a raft-boltdb file whose failed writes can be repeated. It has one writer.
type boltStore struct {
	*raftboltdb.BoltStore
	commits *boltCommits
}

func (b *boltStore) Set(key, value []byte) error {
	return b.commits.run(func() error { return b.BoltStore.Set(key, value) })
}

func (b *boltStore) StoreLog(l *raft.Log) error { return b.StoreLogs([]*raft.Log{l}) }

func (b *boltStore) StoreLogs(logs []*raft.Log) error {
	return b.commits.run(func() error { return b.BoltStore.StoreLogs(logs) })
}

func (b *boltStore) DeleteRange(first, last uint64) error {
	return b.commits.run(func() error { return b.BoltStore.DeleteRange(first, last) })
}

// boltCommits runs the transactions of a bbolt file. If the last sync of one fails, bbolt goes on from a meta page
// that is not on the disk, and overwrites pages that the one on the disk still needs. So the meta pages are made
// durable first.
type boltCommits struct{ meta resync }

// boltMetaBytes covers both meta pages at any page size.
const boltMetaBytes = 2 * 64 << 10

func newBoltCommits(path string) *boltCommits {
	c := &boltCommits{resync{path: path}}
	if info, err := os.Stat(path); err == nil {
		c.meta.start(min(info.Size(), boltMetaBytes))
	}
	return c
}

func (c *boltCommits) run(commit func() error) error {
	if err := c.meta.finish(); err != nil {
		return err
	}
	err := durable.Delegate(commit, c.meta.path)
	if err != nil {
		c.meta.start(boltMetaBytes)
	}
	return err
}
