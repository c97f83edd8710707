//go:build !portable

package diskfault

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

// childEnv is the environment variable that is set in the process that RequireOwnProcess starts.
const childEnv = "DISKFAULT_CHILD"

// RequireOwnProcess runs a top-level test again in a process of its own, because interception cannot be turned off. It
// returns true in that process. In the original one it returns false, and the test has nothing left to do.
func RequireOwnProcess(t *testing.T) bool {
	t.Helper()
	if os.Getenv(childEnv) != "" {
		if err := intercept(); err != nil {
			t.Skipf("intercepting system calls needs seccomp of Linux 5.19 or later: %v", err)
		}
		return true
	}
	t.Parallel()
	_, subtests, _ := strings.Cut(flag.Lookup("test.run").Value.String(), "/")
	args := []string{"-test.v", "-test.run=^" + t.Name() + "$/" + subtests}
	flag.Visit(func(f *flag.Flag) {
		if !strings.HasPrefix(f.Name, "test.") || f.Name == "test.timeout" || f.Name == "test.short" {
			args = append(args, "-"+f.Name+"="+f.Value.String())
		}
	})
	child := exec.CommandContext(t.Context(), os.Args[0], args...)
	child.Env = append(os.Environ(), childEnv+"=1")
	out, err := child.CombinedOutput()
	if err != nil {
		t.Fatalf("the test failed in its own process: %v\n%s", err, out)
	}
	if bytes.Contains(out, []byte("--- SKIP")) {
		if slices.Contains(strings.Split(os.Getenv(fixture.RequireEnv), ","), "seccomp") {
			t.Fatalf("the test was skipped in its own process, although %s requires seccomp:\n%s", fixture.RequireEnv, out)
		}
		t.Skipf("%s", out)
	}
	return false
}

// intercepted maps the numbers of the intercepted system calls to the values of call.name.
var intercepted = map[uint32]string{
	unix.SYS_PWRITE64: "write", unix.SYS_FSYNC: "sync", unix.SYS_FDATASYNC: "sync",
	unix.SYS_FALLOCATE: "allocation", unix.SYS_FTRUNCATE: "resizing", unix.SYS_UNLINKAT: "removal", unix.SYS_RENAMEAT: "renaming",
}

// intercept installs a seccomp filter on all threads, which suspends each intercepted system call until supervise has
// decided on it; see seccomp_unotify(2).
func intercept() error {
	memory, err := os.Open("/proc/self/mem")
	if err != nil {
		return err
	}
	filter := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}} // loads the call's number
	for number := range intercepted {
		filter = append(filter,
			unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ, K: number, Jf: 1},
			unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF})
	}
	filter = append(filter, unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW})
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV |
		unix.SECCOMP_FILTER_FLAG_TSYNC | unix.SECCOMP_FILTER_FLAG_TSYNC_ESRCH
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	listener, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return errno
	}
	go supervise(listener, memory)
	return nil
}

// notification and response are the kernel's seccomp_notif and seccomp_notif_resp.
type (
	notification struct {
		id        uint64
		_, _      uint32
		number, _ uint32
		_         uint64
		args      [6]uint64
	}
	response struct {
		id, _ uint64
		errno int32
		flags uint32
	}
)

// supervise receives the kernel's notifications, and lets each system call either continue or fail with EIO. It runs
// until the process exits, and must not make an intercepted call itself, which would deadlock.
func supervise(listener uintptr, memory *os.File) {
	for {
		var n notification
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&n)))
		if errors.Is(errno, unix.EINTR) || errors.Is(errno, unix.ENOENT) { // a signal; the call is repeated
			continue
		}
		if errno != 0 {
			panic(errno)
		}
		r := response{id: n.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
		if !n.admit(memory) {
			r = response{id: n.id, errno: -int32(unix.EIO)}
		}
		for errno = unix.EINTR; errors.Is(errno, unix.EINTR); {
			_, _, errno = unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&r)))
		}
	}
}

// admit reports whether the system call may proceed. Calls outside the watched directories always may. memory is
// /proc/self/mem, from which the arguments that are pointers are read.
func (n *notification) admit(memory *os.File) bool {
	c := call{name: intercepted[n.number], handle: fmt.Sprint("/proc/self/fd/", n.args[0])}
	c.path, _ = os.Readlink(c.handle)
	if int32(n.args[0]) == unix.AT_FDCWD { // the call has a path instead of a file
		path := make([]byte, unix.PathMax)
		_, _ = memory.ReadAt(path, int64(n.args[1])) // the memory may end after the path
		c.path = unix.ByteSliceToString(path)
	}
	d := diskOf(c.path)
	if d == nil {
		return true
	}
	if c.name == "write" {
		c.data, c.offset = make([]byte, n.args[2]), int64(n.args[3])
		if _, err := memory.ReadAt(c.data, int64(n.args[1])); err != nil {
			panic(err)
		}
	}
	return d.admit(c)
}
