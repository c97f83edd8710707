package storage

import (
	"cmp"
	"errors"
	"io/fs"
	"os"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/boltcheck"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
)

// boltStore is a raft-boltdb file whose failed writes can be repeated. It has one writer.
type boltStore struct {
	*raftboltdb.BoltStore
	commits boltCommits
}

// newBolt has the freelist rebuilt at startup instead of written with each commit, because a past burst would
// otherwise slow down every small write.
func newBolt(path string, readOnly bool) (*raftboltdb.BoltStore, error) {
	return raftboltdb.New(raftboltdb.Options{
		Path:                    path,
		BoltOptions:             &bbolt.Options{ReadOnly: readOnly, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType},
		MsgpackUseNewTimeFormat: true,
	})
}

// readBolt checks a file, and opens it for reading. It returns nil if the file is missing or has never been used.
func readBolt(path string) (*boltStore, error) {
	transaction, err := boltcheck.Transaction(path)
	if err = cmp.Or(boltcheck.File(path), err); err != nil {
		return nil, damage(path, "the file", err)
	}
	if transaction < boltcheck.FirstTransaction {
		return nil, nil
	}
	b := &boltStore{commits: boltCommits{path: path}}
	if b.BoltStore, err = newBolt(path, true); err != nil {
		return nil, damage(path, "the file", err)
	}
	// A read panics if its bucket is missing. Opening the file for writing would add an empty one.
	err = boltcheck.Recover(func() error {
		_, _ = b.Get(voteKey)
		_, _ = b.FirstIndex()
		return nil
	})
	if err != nil {
		_ = b.Close() // there is another error to report
		return nil, damage(path, "the file", errors.New("one of its buckets is missing or unreadable"))
	}
	return b, nil
}

// openBolt creates a file, or opens one that readBolt has accepted. Everything that can be read from it is durable.
func openBolt(path string) (*boltStore, error) {
	if info, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) || (err == nil && info.Size() == 0) {
		if err := createBolt(path); err != nil {
			return nil, cannotUse(path, err)
		}
	}
	b := &boltStore{commits: boltCommits{path: path}}
	err := b.commits.run(func() (err error) { // opening the file commits a transaction
		b.BoltStore, err = newBolt(path, false)
		return err
	})
	if err != nil {
		if b.BoltStore != nil {
			_ = b.Close() // err is the error to report
		}
		return nil, cannotUse(path, err)
	}
	return b, nil
}

// createBolt uses a temporary file, because bbolt's first write is not atomic.
func createBolt(path string) error {
	tmp := path + tmpSuffix
	if err := os.RemoveAll(tmp); err != nil {
		return err
	}
	defer os.Remove(tmp)
	err := durable.Delegate(func() error {
		db, err := bbolt.Open(tmp, 0o600, nil)
		if err != nil {
			return err
		}
		return db.Close()
	}, tmp)
	if err != nil {
		return err
	}
	return os.Rename(tmp, path)
}

func (b *boltStore) Set(key, value []byte) error {
	return b.commits.run(func() error { return b.BoltStore.Set(key, value) })
}

// boltCommits runs the transactions of a bbolt file. If the last sync of one fails, bbolt goes on from a meta page
// that is not on the disk, and overwrites pages that the one on the disk still needs. So the meta pages are made
// durable first.
type boltCommits struct {
	path   string
	synced bool // the meta pages are known to be on the disk
}

// boltMetaBytes covers both meta pages at any page size.
const boltMetaBytes = 2 * 64 << 10

func (c *boltCommits) settle() (err error) {
	if !c.synced {
		err = resync(c.path, boltMetaBytes)
		c.synced = err == nil
	}
	return err
}

func (c *boltCommits) run(commit func() error) error {
	if err := c.settle(); err != nil {
		return err
	}
	err := durable.Delegate(func() error { return boltcheck.Recover(commit) }, c.path)
	if err != nil {
		c.synced = false
		_ = c.settle() // the next transaction tries again
	}
	return err
}

// boltSyncs is the number of syncs in a transaction of bbolt, which holds the votes.
const boltSyncs = 2
