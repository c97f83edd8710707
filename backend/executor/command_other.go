//go:build !linux || portable

package executor

import (
	"os/exec"
	"syscall"
)

// procAttr puts the command in its own process group. Unlike on Linux, the command is not ended if this process dies.
func procAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// awaitExit returns once the command has ended. There is no portable way to do
// that without reaping it.
func awaitExit(cmd *exec.Cmd) { _ = cmd.Wait() }
