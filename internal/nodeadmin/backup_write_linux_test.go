package nodeadmin

import (
	"io"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/diskfault"
)

func TestNothingIsSavedBeneathAnUnmountedDisk(t *testing.T) {
	disk := diskfault.SmallDisk(t)
	if disk == "" {
		return
	}
	synctest.Test(t, func(t *testing.T) {
		dir := disk + "/backups"
		s, _ := newSaver(dir)
		runFor(t, s, time.Second)
		if err := syscall.Unmount(disk, 0); err != nil {
			t.Fatal(err)
		}
		runFor(t, s, time.Minute)
		wantProblem(t, s, "no longer mounted")
		wantBackups(t, dir)
		diskfault.SmallDisk(t)
		runFor(t, s, time.Second)
		wantProblem(t, s, "")
		wantBackups(t, dir, 1)
	})
}

func TestAFullDiskHarmsNeitherEarlierBackupsNorTheLog(t *testing.T) {
	dir := diskfault.SmallDisk(t)
	if dir == "" {
		return
	}
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			dataDir string
			size    int
			problem string
		}{{dir, 1 << 20, ""}, {dir, 6 << 20, "for the log"}, {t.TempDir(), 8 << 20, "no space left"}} {
			s, source := newSaver(dir)
			s.cfg.DataDir, s.cfg.MinFree, s.cfg.Keep = c.dataDir, 2<<30, 1
			source.write = func(w io.Writer) error { _, err := w.Write(make([]byte, c.size)); return err }
			runFor(t, s, time.Second)
			wantProblem(t, s, c.problem)
			wantBackups(t, dir, 1)
			time.Sleep(time.Hour)
		}
	})
}
