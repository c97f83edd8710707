//go:build !linux || portable

package devcluster

import (
	"io"
	"os/exec"
	"strconv"
	"syscall"
)

// procAttr gives a child its own process group. There is no portable parent-death signal; see guard.
func procAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// guard substitutes for a parent-death signal. It starts a shell that kills the child if the shell's standard
// input closes without a line, as happens when this process dies. Call release once the child has exited.
func guard(pid int) (release func(), err error) {
	shell := exec.Command("/bin/sh", "-c", `read -r line || kill -9 "$0"`, strconv.Itoa(pid))
	shell.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // so that ^C does not reach it
	shell.Dir = "/"
	in, err := shell.StdinPipe()
	if err != nil {
		return nil, err
	}
	if err := shell.Start(); err != nil {
		return nil, err
	}
	return func() {
		_, _ = io.WriteString(in, "\n") // fails if somebody has killed the shell
		_ = shell.Wait()
	}, nil
}
