package storage

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

func (n *node) startInFormat1() error {
	if err := durable.MkdirAll(n.path(), 0o700); err != nil {
		return err
	}
	if err := writeFileDurably(filepath.Join(n.path(), metaFile), []byte(`{"format":1,"node_id":"n1"}`)); err != nil {
		return err
	}
	return n.restart()
}

func TestVotesInFormat1SurviveATornWriteButNotDamage(t *testing.T) {
	n := newCrashingNode(t, WAL, 0, 1024)
	assert.NoError(t, n.startInFormat1())
	assert.NoError(t, errors.Join(n.vote(1), n.vote(2)))
	second := n.contents()
	n.disk.FailNextSync()
	if n.vote(3) == nil {
		t.Fatal("a vote was cast without a sync")
	}
	unmount := durable.Mount(n.path(), refusingDisk{left: new(1)})
	if n.vote(3) == nil {
		t.Error("a vote was cast without a write")
	}
	unmount()
	assert.NoError(t, n.vote(3))
	n.wantAfterRestart("after the third vote", n.contents())

	files, path := n.image(), filepath.Join(n.path(), format1Votes)
	files[path][slotHeaderLen]++
	n.load(files)
	n.wantAfterRestart("with the third vote torn", second)
	files[path][slotSize+slotHeaderLen]++
	n.load(files)
	if err := n.restart(); !isDamage(err) {
		t.Errorf("without a valid slot: got %v, want a DamagedError", err)
	}
}

func TestFormat1StaysReadableForItsReleaseUntilTheClusterHasAnID(t *testing.T) {
	n := newCrashingNode(t, WAL, 0, 1024)
	n.keys = keyring(t, "a")
	if n.startInFormat1() == nil {
		t.Fatal("the node starts with a key, although it cannot encrypt its log")
	}
	n.keys = keyring(t, "")
	assert.NoError(t, n.restart())
	before, after := entry(1), entry(2)
	assert.NoError(t, errors.Join(n.Log.StoreLog(before), n.learnCluster(), n.Log.StoreLog(after)))
	if len(before.Extensions) != 0 || len(after.Extensions) != format.ExtensionsLen {
		t.Errorf("the extensions are %x and %x, want a checksum only in the second", before.Extensions, after.Extensions)
	}
}

func TestAConversionIgnoresWhatAnInterruptedOneHasLeft(t *testing.T) {
	n := newCrashingNode(t, Bolt, 0, 1024)
	assert.NoError(t, n.startInFormat1())
	n.found()
	for _, name := range []string{votesFile, votesFile + tmpSuffix, logPaths[Bolt]} {
		assert.NoError(t, os.WriteFile(filepath.Join(n.path(), name), []byte("torn"), 0o600))
	}
	n.wantAfterRestart("the conversion", n.contents())
}

func TestASlotWithAValidChecksumMayStillBeDamaged(t *testing.T) {
	long := make([]byte, slotSize)
	binary.BigEndian.PutUint16(long[28:], maxCandidateLen+1)
	binary.BigEndian.PutUint32(long, crc32.ChecksumIEEE(long[4:]))
	for name, slot := range map[string][]byte{"cut off": make([]byte, 4), "a candidate that is too long": long} {
		_, _, ok := decodeSlot(slot)
		assert.Equal(t, name+": whether the slot is valid", ok, false)
	}
}
