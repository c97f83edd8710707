package backup

import (
	"io"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestAFullDiskHarmsNeitherEarlierBackupsNorTheLog(t *testing.T) {
	dir := os.Getenv("BACKUP_TEST_DISK")
	if dir == "" { // run again in a mount namespace
		if err := exec.Command("unshare", "--map-root-user", "--mount", "true").Run(); err != nil {
			t.Skip("needs a mount namespace:", err)
		}
		cmd := exec.Command("unshare", "--map-root-user", "--mount", os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), "BACKUP_TEST_DISK="+t.TempDir())
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v:\n%s", err, out)
		}
		return
	}
	if err := syscall.Mount("none", dir, "tmpfs", 0, "size=8m"); err != nil {
		t.Fatal(err)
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
