//go:build !portable

package devcluster

import "syscall"

// procAttr gives a child its own process group, and has the kernel kill the child when its parent dies; see run.
func procAttr() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}

// guard does nothing on Linux, because the parent-death signal ends the child. See process_other.go for other systems.
func guard(int) (release func(), err error) { return func() {}, nil }
