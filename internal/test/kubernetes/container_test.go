//go:build linux

package kubernetes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// containerEnv makes the test's executable turn into a container. It holds that container as JSON.
const containerEnv = "HA_DISPATCHER_TEST_CONTAINER"

// image is a container image that has one executable, at the path of its entry point.
type image struct {
	executable           string
	entrypoint, cmd, env []string
	workDir              string
}

// readImage returns the image that a Dockerfile makes of an executable.
func readImage(t *testing.T, dockerfile, executable string) image {
	i := image{executable: executable, workDir: "/"}
	for line := range strings.Lines(string(assert.Must(os.ReadFile(dockerfile)))) {
		instruction, argument, _ := strings.Cut(strings.TrimSpace(line), " ")
		switch instruction {
		case "ENTRYPOINT":
			i.entrypoint = decode[[]string](t, argument)
		case "CMD":
			i.cmd = decode[[]string](t, argument)
		case "ENV":
			i.env = append(i.env, argument)
		case "WORKDIR":
			i.workDir = argument
		}
	}
	return i
}

// container describes a process in a pod.
type container struct {
	Argv, Env         []string
	Hostname, WorkDir string
	Network           string // the name of the pod's network namespace
	Root              string // a directory that has only mount points
	ReadOnlyRoot      bool
	Mounts            []mount // a mount comes before those inside it
	User, Group       int
	ExtraGroups       []int
}

type mount struct {
	Source, Target string
	ReadOnly       bool
}

// command prepares the container's process, which is the first in its PID namespace.
func (c container) command(ctx context.Context) *exec.Cmd {
	cmd := exec.CommandContext(ctx, assert.Must(os.Executable()))
	cmd.Env = []string{containerEnv + "=" + encode(c)}
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWPID | syscall.CLONE_NEWUTS}
	return cmd
}

// becomeContainer runs in the process of container.command, and replaces it with the container's program. It returns only if that fails.
func becomeContainer(description string) error {
	var c container
	if err := json.Unmarshal([]byte(description), &c); err != nil {
		return err
	}
	// The network namespace and the ban on new privileges belong to a thread, and the program inherits them from the one that starts it.
	runtime.LockOSThread()
	network, err := unix.Open(filepath.Join("/run/netns", c.Network), unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	if err := c.enterRoot(); err != nil {
		return err
	}
	err = errors.Join(
		unix.Setns(network, unix.CLONE_NEWNET),
		unix.Sethostname([]byte(c.Hostname)),
		unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0),
		syscall.Setgroups(c.ExtraGroups),
		syscall.Setgid(c.Group),
		syscall.Setuid(c.User)) // drops all capabilities
	if err != nil {
		return err
	}
	return syscall.Exec(c.Argv[0], c.Argv, c.Env)
}

// enterRoot assembles the container's file system, and makes it the root directory.
func (c container) enterRoot() error {
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return err
	}
	proc := filepath.Join(c.Root, "proc")
	if err := errors.Join(os.MkdirAll(proc, 0o755), os.MkdirAll(filepath.Join(c.Root, c.WorkDir), 0o755)); err != nil {
		return err
	}
	if err := bind(c.Root, c.Root, false); err != nil {
		return err
	}
	for _, m := range c.Mounts {
		if err := bind(m.Source, filepath.Join(c.Root, m.Target), m.ReadOnly); err != nil {
			return fmt.Errorf("mount %s: %w", m.Target, err)
		}
	}
	if err := unix.Mount("proc", proc, "proc", 0, ""); err != nil {
		return err
	}
	if c.ReadOnlyRoot {
		if err := makeReadOnly(c.Root); err != nil {
			return err
		}
	}
	if err := unix.Chroot(c.Root); err != nil {
		return err
	}
	return os.Chdir(c.WorkDir)
}

// bind mounts a file or a directory at target, which it creates if necessary.
func bind(source, target string, readOnly bool) error {
	info, err := os.Stat(source)
	if err != nil {
		return err
	}
	if info.IsDir() {
		err = os.MkdirAll(target, 0o755)
	} else {
		err = errors.Join(os.MkdirAll(filepath.Dir(target), 0o755), os.WriteFile(target, nil, 0o644))
	}
	if err != nil {
		return err
	}
	if err := unix.Mount(source, target, "", unix.MS_BIND, ""); err != nil || !readOnly {
		return err
	}
	return makeReadOnly(target)
}

func makeReadOnly(mountPoint string) error {
	return unix.Mount("", mountPoint, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY, "")
}
