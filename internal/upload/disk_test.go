package upload

import (
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simdisk"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// noKeys encrypts nothing. Decrypt fails with err, if that is set.
type noKeys struct{ err error }

func (noKeys) Encrypt(w io.Writer) (io.WriteCloser, error) {
	return struct {
		io.Writer
		io.Closer
	}{w, io.NopCloser(nil)}, nil
}

func (k noKeys) Decrypt(path string) (io.ReadCloser, bool, error) {
	if k.err != nil {
		return nil, false, k.err
	}
	f, err := os.Open(path)
	return f, true, err
}

func diskIn(t *testing.T, dir string) *disk {
	d, err := openDisk(Config{Dir: filepath.Join(dir, "files"), Clock: time.Now, Logger: slog.New(slog.DiscardHandler)}, noKeys{})
	assert.NoError(t, err)
	return d
}

func (d *disk) add(contents string, hold time.Duration) error {
	in, err := d.reserve(hashOf(contents), int64(len(contents)))
	if err != nil {
		return err
	}
	defer in.release()
	return in.store(strings.NewReader(contents), hold)
}

func TestAStoredFileIsPrivateAndSurvivesAPowerFailure(t *testing.T) {
	for failing, more := 1, true; more; failing++ {
		var trap simdisk.Failpoint
		device := simulatedDisk(t, trap.OnSync)
		trap.Arm(failing, device.FailNextSync)
		d := diskIn(t, device.Dir())
		err := d.add("hello", 0)
		if more = trap.TriggeredPath() != ""; more && err != nil {
			continue
		}
		outcomes, err := device.CrashStates()
		assert.NoError(t, err)
		if got, err := outcomes[0].ReadFile("files/" + hashOf("hello")); string(got) != fileMagic+"hello" {
			t.Errorf("if sync %d fails, a power failure leaves %q, %v", failing, got, err)
		}
		if info, err := os.Stat(d.dir); err != nil || info.Mode().Perm() != 0o700 {
			t.Errorf("the directory is %v (%v), want mode 0700", info, err)
		}
	}
}

// The last sync would succeed without the lost data.
func TestALargeFileFailsIfAnyOfItsSyncsHas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		device, contents := simulatedDisk(t, nil), strings.Repeat("x", maxUnsyncedBytes+1)
		in, err := diskIn(t, device.Dir()).reserve(hashOf(contents), maxUnsyncedBytes+1)
		assert.NoError(t, err)
		device.UpdateCondition(func(d *simdisk.Condition) { d.Full = true })
		r, w := io.Pipe()
		time.AfterFunc(time.Second, func() {
			device.UpdateCondition(func(d *simdisk.Condition) { d.Full = false })
			io.WriteString(w, "x")
		})
		assert.ErrorIs(t, "storing it", in.store(io.MultiReader(strings.NewReader(contents[1:]), r), 0), syscall.ENOSPC)
	})
}

func TestFilesOnTheirWayCountAgainstTheFreeSpace(t *testing.T) {
	const huge = 1 << 56 // beside this, the real disk's space does not matter
	d := diskIn(t, t.TempDir())
	d.minFree = -3 * huge
	first, err := d.reserve(hashOf("first"), 2*huge)
	assert.NoError(t, err)
	_, err = d.reserve(hashOf("second"), 2*huge)
	assert.ErrorIs(t, "a second file", err, ErrNoSpace)
	first.release()
	_, err = d.reserve(hashOf("second"), 2*huge)
	assert.ErrorIs(t, "the second file alone", err, nil)

	small, err := d.reserve(hashOf("hello"), 5)
	assert.NoError(t, err)
	d.minFree = huge
	assert.ErrorIs(t, "a file for which the space runs out", small.store(strings.NewReader("hello"), 0), ErrNoSpace)
}

func TestOnlyACopyThatIsKnownToBeWrongIsDeleted(t *testing.T) {
	d, hash := diskIn(t, t.TempDir()), hashOf("hello")
	assert.NoError(t, d.add("hello", 0))
	for _, cause := range []error{&raftstore.KeyError{}, &fs.PathError{Err: syscall.EIO}} {
		d.keys = noKeys{cause}
		assert.ErrorIs(t, "reading", d.verify(t.Context(), hash, 5), cause)
		d.keys = noKeys{}
		err := d.verify(t.Context(), hash, 5)
		if err != nil {
			t.Fatalf("after a passing %T: the check: got the error %v, want none", cause, err)
		}
		if d.needsRepair(hash) {
			t.Fatalf("after a passing %T: another copy is needed: got true, want false", cause)
		}
	}

	assert.NoError(t, os.WriteFile(d.path(hash), []byte(fileMagic+"jello"), 0o600))
	r, err := d.open(hash, 5)
	assert.NoError(t, errors.Join(err, d.add("hello", 0)))
	defer r.Close()
	if got, err := io.ReadAll(r); len(got) == 5 || !errors.Is(err, ErrMismatch) {
		t.Errorf("read %q, %v; want a mismatch before the last byte", got, err)
	}
	assert.ErrorIs(t, "the copy that has replaced it meanwhile", d.verify(t.Context(), hash, 5), nil)
}

func TestAFileStaysUntilItsLongestHoldEnds(t *testing.T) {
	d, hash := diskIn(t, t.TempDir()), hashOf("hello")
	began := time.Now()
	assert.NoError(t, errors.Join(d.add("hello", time.Hour), d.add("hello", 0)))
	for _, after := range []time.Duration{time.Hour / 2, 2 * time.Hour} {
		err := d.remove([]string{hash}, began.Add(after))
		if err != nil {
			t.Fatalf("after %v: removing: got the error %v, want none", after, err)
		}
		if d.has(hash) != (after < time.Hour) {
			t.Errorf("after %v: the file exists: got %v, want %v", after, d.has(hash), (after < time.Hour))
		}
	}
}

func TestACopyIsRewrittenOnlyOnce(t *testing.T) {
	d, hash := diskIn(t, t.TempDir()), hashOf("hello")
	assert.NoError(t, d.add("hello", 0))
	for why, marked := range map[string]map[string]bool{"outdated": d.outdated, "unreadable": d.unreadable} {
		marked[hash] = true
		before := d.needsRepair(hash)
		in, err := d.reserve(hash, 5)
		assert.NoError(t, err)
		during := d.needsRepair(hash)
		assert.NoError(t, in.store(strings.NewReader("hello"), 0))
		in.release()
		after := d.needsRepair(hash)
		if !before {
			t.Errorf("an %s copy: needed before its repair: got false, want true", why)
		}
		if during {
			t.Errorf("an %s copy: needed during its repair: got true, want false", why)
		}
		if after {
			t.Errorf("an %s copy: needed after its repair: got true, want false", why)
		}
	}
}

func TestOnlyALastingErrorOfTheSameCopyMarksItAsUnreadable(t *testing.T) {
	d, hash := diskIn(t, t.TempDir()), hashOf("hello")
	assert.NoError(t, d.add("hello", 0))
	r, err := d.open(hash, 5)
	assert.NoError(t, err)
	defer r.Close()
	opened := r.(*localFile)
	_ = opened.handleReadError(&fs.PathError{Err: syscall.EMFILE})
	assert.Equal(t, "unreadable for lack of descriptors", d.isUnreadable(hash), false)
	assert.NoError(t, d.add("hello", 0))
	_ = opened.handleReadError(&fs.PathError{Err: syscall.EIO})
	assert.Equal(t, "unreadable for an error of the replaced copy", d.isUnreadable(hash), false)
}

func TestAnUploadHoldsUpOnlyTheRepairOfItsOwnFile(t *testing.T) {
	d := diskIn(t, t.TempDir())
	in, err := d.reserve(hashOf("hello"), 5)
	assert.NoError(t, err)
	defer in.release()
	assert.Equal(t, "its file needs a repair", d.needsRepair(hashOf("hello")), false)
	assert.Equal(t, "another file needs one", d.needsRepair(hashOf("other")), true)
}

func TestANodeStartsWithAFileThatItCannotDecrypt(t *testing.T) {
	d := diskIn(t, t.TempDir())
	assert.NoError(t, d.add("hello", 0))
	d, err := openDisk(Config{Dir: d.dir}, noKeys{syscall.EIO})
	assert.NoError(t, err)
	assert.Equal(t, "the file needs a repair", d.needsRepair(hashOf("hello")), true)
}
