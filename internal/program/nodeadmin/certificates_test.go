package nodeadmin

import (
	"errors"
	"os"
	"syscall"
	"testing"
	"time"
)

// lockProbe is the output of a command. At each line, it tries to take the lock as a second command would.
type lockProbe struct {
	dir     *os.File
	refused int
}

func (p *lockProbe) Write(line []byte) (int, error) {
	if errors.Is(syscall.Flock(int(p.dir.Fd()), syscall.LOCK_SH|syscall.LOCK_NB), syscall.EWOULDBLOCK) {
		p.refused++
	}
	return len(line), nil
}

func TestNoOtherCommandGetsTheDirectoryWhileCertificatesAreCreated(t *testing.T) {
	dir, err := os.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	probe := &lockProbe{dir: dir}
	if err := CreateCertificates(probe, dir.Name(), []string{"n1=h1"}, time.Hour); err != nil || probe.refused != 2 {
		t.Errorf("got %v; the lock was held at %d of 2 steps", err, probe.refused)
	}
}
