package storage

import (
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/crypt"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// encryptedLog encrypts the data of each entry on its way to disk. It sits below the checksum layer, because
// a stored checksum of the plaintext would help an attacker guess a password in it.
//
// The extensions of an encrypted entry are format.EntryEncrypted, the kind of the entry
// and the id of the key.
type encryptedLog struct {
	raft.LogStore
	keys *crypt.Keyring
	// old is set after reading an entry that is not encrypted with the first key.
	old atomic.Bool
}

func (e *encryptedLog) StoreLog(l *raft.Log) error { return e.StoreLogs([]*raft.Log{l}) }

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

func (e *encryptedLog) GetLog(index uint64, l *raft.Log) error {
	if err := e.LogStore.GetLog(index, l); err != nil {
		return err
	}
	if format.EntryKind(l) != format.EntryEncrypted {
		if !e.keys.Empty() {
			e.old.Store(true)
		}
		return nil
	}
	if len(l.Extensions) < 2 {
		return errs.ErrChecksum
	}
	kind, id := l.Extensions[1], string(l.Extensions[2:])
	text, err := e.keys.Decrypt(id, l.Data, format.EntryHeader(l, kind))
	if err != nil {
		return err
	}
	if !e.keys.IsPrimary(id) {
		e.old.Store(true)
	}
	l.Data = text
	l.Extensions = []byte{kind}
	format.AddChecksum(l)
	return nil
}
