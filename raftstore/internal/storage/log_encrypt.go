package storage

import (
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// encryptedLog is the layer that encrypts the data of each entry on its way to the disk. Without keys, it stores
// entries unchanged. It sits below the checksum layer and does not store the checksum, because a checksum of the
// plaintext would help an attacker guess a password in it.
//
// The extensions of an encrypted entry consist of the byte format.EntryEncrypted, the entry's real kind, and the ID of
// the key. The entry's header is authenticated with the data, so the data cannot be moved to another index or term.
type encryptedLog struct {
	raft.LogStore
	keys *Keyring
	// needsReencryption is set once GetLog has read an entry that should be encrypted with the primary key, but is not.
	// Startup reads the whole log, and then rewrites it if this is set; see Dir.reopenWritable.
	needsReencryption atomic.Bool
}

func (e *encryptedLog) StoreLog(l *raft.Log) error { return e.StoreLogs([]*raft.Log{l}) }

// StoreLogs stores copies of the entries, encrypted with the primary key.
func (e *encryptedLog) StoreLogs(logs []*raft.Log) error {
	if e.keys.Empty() {
		return e.LogStore.StoreLogs(logs)
	}
	k := e.keys.Keys[0]
	encrypted := make([]*raft.Log, len(logs))
	for i, l := range logs {
		c := *l // raft and the log cache still use l
		kind := format.EntryKind(l)
		c.Data = k.Encrypt(l.Data, format.EntryHeader(l, kind))
		c.Extensions = append([]byte{format.EntryEncrypted, kind}, k.ID...)
		encrypted[i] = &c
	}
	return e.LogStore.StoreLogs(encrypted)
}

// GetLog reads an entry, and decrypts it if it is encrypted. It returns an *errs.KeyError if the key is not in the keyring.
func (e *encryptedLog) GetLog(index uint64, l *raft.Log) error {
	if err := e.LogStore.GetLog(index, l); err != nil {
		return err
	}
	if format.EntryKind(l) != format.EntryEncrypted {
		if !e.keys.Empty() {
			e.needsReencryption.Store(true)
		}
		return nil
	}
	if len(l.Extensions) < 2 {
		return errs.ErrChecksum
	}
	kind, id := l.Extensions[1], string(l.Extensions[2:])
	plaintext, err := e.keys.Decrypt(id, l.Data, format.EntryHeader(l, kind))
	if err != nil {
		return err
	}
	if !e.keys.IsPrimary(id) {
		e.needsReencryption.Store(true)
	}
	// Decryption has authenticated the entry. Restore the extensions with which it was passed to StoreLogs.
	l.Data = plaintext
	l.Extensions = []byte{kind}
	format.AddChecksum(l)
	return nil
}
