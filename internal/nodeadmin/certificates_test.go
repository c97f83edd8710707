package nodeadmin

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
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
	assert.NoError(t, CreateCertificates(probe, dir.Name(), []string{"n1=h1"}, time.Hour))
	assert.Equal(t, "the steps at which the lock was held", probe.refused, 2)
}

func TestOnlyAKeyThatTheCACanReplaceIsOverwritten(t *testing.T) {
	t.Chdir(t.TempDir())
	var out strings.Builder
	create := func() []string {
		if err := CreateCertificates(&out, ".", []string{"n1=h1"}, time.Hour); err != nil {
			t.Fatal(err)
		}
		kept, _ := filepath.Glob("n1.set-aside-*")
		return kept
	}
	create()
	if kept := create(); len(kept) > 0 {
		t.Errorf("a renewal has left %v", kept)
	}
	want, err := os.ReadFile("n1/node.key")
	if err := errors.Join(err, os.Remove("ca.key"), os.Remove("ca.pem")); err != nil {
		t.Fatal(err)
	}
	kept := strings.Join(create(), " ")
	got, err := os.ReadFile(kept + "/node.key")
	if string(got) != string(want) {
		t.Fatalf("the key from the old CA in %q: got %q (%v), want %q\n%s", kept, got, err, want, &out)
	}
	assert.Contains(t, &out, kept)
}
