package dockerfixture

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

// Image runs a command as it would run in an image, but without any container: outside its sandbox, and as a
// user who is not root. It needs no fixture.
type Image struct {
	WorkDir string // stands for the image's working directory, in which the command starts
	Sandbox string // stands for the task's Mesos sandbox

	t        fixture.TB
	root     string
	writable bool
}

// NewImage returns an image whose user can write to its working directory and the sandbox if writable is set, and
// to neither otherwise.
func NewImage(t fixture.TB, writable bool) *Image {
	t.Helper()
	root, err := os.MkdirTemp("", "image-")
	i := &Image{
		WorkDir: filepath.Join(root, "work dir"), Sandbox: filepath.Join(root, "sandbox"), t: t, root: root, writable: writable,
	}
	assert.NoError(i.t, err)
	t.Cleanup(func() {
		i.chmod(root, 0o700)
		assert.NoError(i.t, os.RemoveAll(root))
	})
	for _, dir := range []string{i.WorkDir, i.Sandbox, filepath.Join(root, "tmp")} {
		assert.NoError(i.t, os.Mkdir(dir, 0o700))
	}
	return i
}

// Add writes an executable file.
func (i *Image) Add(path, content string) {
	i.t.Helper()
	assert.NoError(i.t, os.MkdirAll(filepath.Dir(path), 0o700))
	syscall.ForkLock.RLock() // a child that inherits the open file would keep it from being executed
	defer syscall.ForkLock.RUnlock()
	assert.NoError(i.t, os.WriteFile(path, []byte(content), 0o700))
}

// Run runs a command, which must succeed, and returns its output. env is the image's environment.
func (i *Image) Run(command *mesos.CommandInfo, env ...string) string {
	i.t.Helper()
	i.chmod(i.root, 0o777)
	if !i.writable {
		i.chmod(i.WorkDir, 0o555)
		i.chmod(i.Sandbox, 0o555)
	}
	cmd := exec.Command("/bin/sh", "-c", command.GetValue())
	cmd.Dir = i.WorkDir
	cmd.Env = append([]string{"PATH=/usr/bin:/bin", "MESOS_SANDBOX=" + i.Sandbox, "TMPDIR=" + filepath.Join(i.root, "tmp")}, env...)
	for _, v := range command.GetEnvironment().GetVariables() {
		cmd.Env = append(cmd.Env, v.Name+"="+v.GetValue())
	}
	if os.Geteuid() == 0 {
		const nobody = 65534
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	}
	out, err := cmd.CombinedOutput()
	if err != nil {
		i.t.Fatalf("the command failed in the image: %v: %s\ncommand: %s", err, out, command.GetValue())
	}
	return string(out)
}

// chmod sets the mode of dir and of everything below it, except symbolic links.
func (i *Image) chmod(dir string, mode os.FileMode) {
	i.t.Helper()
	assert.NoError(i.t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.Type() == fs.ModeSymlink {
			return err
		}
		return os.Chmod(path, mode)
	}))
}
