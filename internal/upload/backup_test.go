package upload

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestTruncatedOrDamagedTrailerIsRefused(t *testing.T) {
	b, contents := bytes.NewBufferString(trailerMagic), []byte("hello")
	w := tar.NewWriter(b)
	headerErr := w.WriteHeader(&tar.Header{Name: fmt.Sprintf("%x", sha256.Sum256(contents)), Size: int64(len(contents))})
	_, err := w.Write(contents)
	inspect := func(b []byte) error {
		return VerifyTrailer(func(string) {})(bytes.NewReader(b))
	}
	if err := errors.Join(headerErr, err, w.WriteHeader(&tar.Header{Name: endEntry}), inspect(b.Bytes()), inspect(nil)); err != nil {
		t.Fatal(err)
	}
	assert.ErrorIs(t, "an unreadable trailer", VerifyTrailer(nil)(iotest.ErrReader(syscall.EIO)), syscall.EIO)
	assert.ErrorIs(t, "padding in place of a trailer", inspect(make([]byte, 100)), nil)
	for n := 1; n < b.Len(); n++ {
		if inspect(b.Bytes()[:n]) == nil {
			t.Fatalf("%d of %d bytes are accepted, want an error", n, b.Len())
		}
	}
	if err := inspect(bytes.Replace(b.Bytes(), contents, []byte("jello"), 1)); !errors.Is(err, ErrMismatch) {
		t.Errorf("with a changed byte: %v, want a mismatch", err)
	}
}

func TestABackupHasTheFilesOfTheStateThatItSaves(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		c.Nodes[2].Disk.Fail(syscall.ENOSPC)
		assert.NoError(t, c.put("ann", "hello"))
		lagging := c.store(2)
		c.Until("the node to notice its disk", lagging.sidecar.CannotWrite)
		var archive bytes.Buffer
		assert.NoError(t, lagging.sidecar.SaveDescribed(c.Ctx(), &archive,
			lagging.BackupDescriber(c.Ctx(), true, func(*fsm.View) bool { return true })))
		files := 0
		_, err := raftstore.ReadArchiveWithTrailer(&archive, io.Discard, "", "", VerifyTrailer(func(string) { files++ }))
		if err != nil || files != 1 {
			t.Errorf("got %d files and %v, want the one that the leader has recorded", files, err)
		}
		c.damage("hello", 0)
		assert.ErrorIs(t, "saving a damaged copy", c.saveFiles(io.Discard), ErrMismatch)
	})
}

func TestARestoreWithoutRoomVerifiesAndHoldsTheCopiesThatItKeeps(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		s, hash := c.store(0), hashOf("hello")
		assert.NoError(t, c.put("ann", "hello"))
		for _, n := range c.Nodes {
			n.Inside().disk.minFree = 1 << 56
		}
		restore := func(contents string) error {
			return s.replicate(c.Ctx(), request{opRestore, hash, int64(len(contents)), restoreRetention}, strings.NewReader(contents))
		}
		assert.ErrorIs(t, "a backup with the wrong size", restore("hell"), ErrMismatch)
		assert.ErrorIs(t, "an intact backup", restore("hello"), nil)
		absent := request{opRestore, hashOf("new"), 3, restoreRetention}
		assert.ErrorIs(t, "a file that no node has", s.replicate(c.Ctx(), absent, strings.NewReader("new")), ErrNoSpace)
		assert.NoError(t, s.disk.remove([]string{hash}, time.Now().Add(time.Hour/2)))
		assert.Equal(t, "the copy waits for the backup's state", s.disk.has(hash), true)
		c.damage("hello", 1)
		c.damage("hello", 2)
		assert.ErrorIs(t, "with two damaged copies", restore("hello"), ErrMismatch)
	})
}

func TestATrailerMayNameOnlyHashes(t *testing.T) {
	b := bytes.NewBufferString(trailerMagic)
	assert.NoError(t, tar.NewWriter(b).WriteHeader(&tar.Header{Name: "node.json"}))
	if VerifyTrailer(func(name string) { t.Errorf("%s is taken for an uploaded file", name) })(b) == nil {
		t.Error("the trailer is accepted")
	}
}

func (c *cluster) saveFiles(w io.Writer) error {
	s := c.store(0)
	return s.trailerWriter(c.Ctx(), s.cfg.State, distinctFiles(s.cfg.State.View()))(w, nil)
}

func TestABackupCountsASharedFileOnceAndSkipsOneThatHasExpired(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		s := c.store(0)
		assert.NoError(t, errors.Join(c.put("ann", "hello"), c.put("bob", "hello")))
		contents, _ := BackupContents(s.cfg.State.View(), nil, func(fsm.File) bool { return true })
		assert.Equal(t, "files in the backup", contents.Files, 1)
		expired := []fsm.File{{SHA256: hashOf("gone"), Size: 4}}
		assert.ErrorIs(t, "saving an expired file", s.trailerWriter(c.Ctx(), s.cfg.State, expired)(io.Discard, nil), nil)
		c.lose("hello", 0, 1, 2)
		assert.ErrorIs(t, "saving a recorded file without a copy", c.saveFiles(io.Discard), ErrUnavailable)
	})
}
