package storage

import (
	"cmp"
	"errors"
	"io/fs"
	"os"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
)

// bbolt holds three things: the stable store, the log if its kind is Bolt, and raft-wal's list of segments. This file
// has what they share: opening a file that may be damaged, and committing safely after a failed sync.

// boltStore is a raft-boltdb file whose failed writes can be retried. It allows only one writer at a time.
type boltStore struct {
	*raftboltdb.BoltStore
	committer boltCommitter
}

// newBolt opens a raft-boltdb file. The freelist is rebuilt at startup instead of being written with each commit,
// because the free pages of a past burst would otherwise slow down every small write.
func newBolt(path string, readOnly bool) (*raftboltdb.BoltStore, error) {
	return raftboltdb.New(raftboltdb.Options{
		Path:                    path,
		BoltOptions:             &bbolt.Options{ReadOnly: readOnly, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType},
		MsgpackUseNewTimeFormat: true,
	})
}

// readBolt verifies the structure of a file, and opens it read-only. It returns nil and no error if the file is missing
// or has never been used.
func readBolt(path string) (*boltStore, error) {
	transaction, err := durable.BoltTransaction(path)
	if err = cmp.Or(durable.CheckBoltFile(path), err); err != nil {
		return nil, damage(path, "the file", err)
	}
	if transaction < durable.FirstBoltTransaction {
		return nil, nil
	}
	b := &boltStore{committer: boltCommitter{path: path}}
	if b.BoltStore, err = newBolt(path, true); err != nil {
		return nil, damage(path, "the file", err)
	}
	// A read panics if its bucket is missing. Opening the file for writing would add an empty one.
	err = durable.RecoverBolt(func() error {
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

// openBolt opens a file for writing, and creates it if it is missing or empty. An existing file must have passed
// readBolt. Everything that can be read from the result is durable.
func openBolt(path string) (*boltStore, error) {
	if info, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) || (err == nil && info.Size() == 0) {
		if err := createBolt(path); err != nil {
			return nil, cannotUse(path, err)
		}
	}
	b := &boltStore{committer: boltCommitter{path: path}}
	err := b.committer.run(func() (err error) { // opening the file commits a transaction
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

// createBolt creates an empty database. bbolt's first write is not atomic, so it goes to a temporary file, which is
// then renamed.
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

// Set stores a value durably.
func (b *boltStore) Set(key, value []byte) error {
	return b.committer.run(func() error { return b.BoltStore.Set(key, value) })
}

// boltCommitter runs the write transactions of a bbolt file.
//
// If the last sync of a transaction fails, bbolt continues from a meta page that may not be on the disk. The next
// transaction would then overwrite pages that the meta page on the disk still refers to. So the invariant is that no
// transaction starts until the meta pages are known to be durable. The zero value of synced makes that hold after a
// restart too.
type boltCommitter struct {
	path   string
	synced bool // the meta pages are known to be on the disk
}

// boltMetaBytes is the length of a prefix that covers both meta pages, at any page size up to 64 KiB.
const boltMetaBytes = 2 * 64 << 10

// ensureSynced rewrites and syncs the meta pages, unless they are known to be durable.
func (c *boltCommitter) ensureSynced() (err error) {
	if !c.synced {
		err = resync(c.path, boltMetaBytes)
		c.synced = err == nil
	}
	return err
}

// run calls commit, which performs a write transaction, once the meta pages are durable. It turns a panic into an error.
func (c *boltCommitter) run(commit func() error) error {
	if err := c.ensureSynced(); err != nil {
		return err
	}
	err := durable.Delegate(func() error { return durable.RecoverBolt(commit) }, c.path)
	if err != nil {
		c.synced = false
		_ = c.ensureSynced() // the next transaction tries again
	}
	return err
}

// boltSyncs is the number of syncs in a bbolt transaction: one for the data pages, and one for the meta page.
const boltSyncs = 2
