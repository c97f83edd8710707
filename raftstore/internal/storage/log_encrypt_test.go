package storage

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// Whoever can write to the disk but has no key cannot swap entries, or give one another term.
func TestEncryptedEntriesStayInTheirPlace(t *testing.T) {
	disk := raft.NewInmemStore()
	log := &encryptedLog{LogStore: disk, keys: logKeys(t)}
	if err := log.StoreLogs([]*raft.Log{entry(1), entry(2)}); err != nil {
		t.Fatal(err)
	}
	var l raft.Log
	if err := log.GetLog(1, &l); err != nil || !bytes.Equal(l.Data, entry(1).Data) {
		t.Fatalf("entry 1 is %q (%v), want %q", l.Data, err, entry(1).Data)
	}
	var good raft.Log
	if err := disk.GetLog(1, &good); err != nil {
		t.Fatal(err)
	}
	for name, change := range map[string]func(*raft.Log){
		"index": func(l *raft.Log) { l.Index++ },
		"term":  func(l *raft.Log) { l.Term++ },
		"type":  func(l *raft.Log) { l.Type = raft.LogConfiguration },
		"kind":  func(l *raft.Log) { l.Extensions[1] = format.EntryMetadata },
	} {
		bad, got := good, raft.Log{}
		bad.Extensions = bytes.Clone(good.Extensions)
		change(&bad)
		if err := disk.StoreLog(&bad); err != nil {
			t.Fatal(err)
		}
		if err := log.GetLog(bad.Index, &got); err == nil {
			t.Errorf("with another %s it is %q", name, got.Data)
		}
	}
}

func logKeys(t *testing.T) *Keyring {
	t.Helper()
	file := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(file, []byte(strings.Repeat("abcd", 10)+"abA=\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	keys, err := ReadKeys(file)
	if err != nil {
		t.Fatal(err)
	}
	return keys
}

func TestAfterAStartOnlyTheFirstKeyIsNeeded(t *testing.T) {
	n := newMember(t, WAL, "", 1024)
	assert.NoError(t, errors.Join(n.append(1, 2, 3, 100), n.snapshot(1, 1, "n1"), n.snapshot(1, 2, "n1")))
	want := n.contents()
	for _, keys := range []string{"a", "ba", "b"} {
		n.keys = keyring(t, keys)
		n.wantAfterRestart("with the keys "+keys, want)
		n.wantNoPlainText("with the keys " + keys)
	}
}

// The operator would look for a key that has never existed.
func TestDamageIsNotTakenForAMissingKey(t *testing.T) {
	keys := keyring(t, "a")
	id, message := keys.Keys[0].ID, keys.Keys[0].Encrypt([]byte("text"), nil)
	for id, message := range map[string][]byte{id: message[:3], id[2:]: nil, id + "x": nil, strings.Repeat("0", len(id)): message} {
		if _, err := keys.Decrypt(id, message, nil); !errors.Is(err, errs.ErrChecksum) {
			t.Errorf("%d bytes with the id %s: got %v, want ErrChecksum", len(message), id, err)
		}
	}
}

func TestEachMessageHasItsOwnKey(t *testing.T) {
	const salt = 16
	key := keyring(t, "a").Keys[0]
	first, second := key.Encrypt([]byte("text"), nil), key.Encrypt([]byte("text"), nil)
	if _, err := key.Decrypt(slices.Concat(first[:salt], second[salt:]), nil); err == nil {
		t.Error("the key of one message decrypts another")
	}
}
