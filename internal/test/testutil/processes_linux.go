//go:build !portable

package testutil

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
)

// EndWithParent sets attr so that the child receives sig when the thread that started it exits.
func EndWithParent(attr *syscall.SysProcAttr, sig syscall.Signal) *syscall.SysProcAttr {
	attr.Pdeathsig = sig
	return attr
}

// state returns the letter that ps shows, or 0 if there is no such process.
func state(pid int) byte {
	// pid (name) state …; the name may contain anything.
	stat := read(pid, "stat")
	if i := strings.LastIndex(stat, ") "); i >= 0 && i+2 < len(stat) {
		return stat[i+2]
	}
	return 0
}

// Processes returns all processes.
func Processes() ([]Process, error) {
	entries, err := os.ReadDir("/proc")
	var all []Process
	for _, e := range entries {
		if pid, err := strconv.Atoi(e.Name()); err == nil {
			dir, _ := os.Readlink("/proc/" + e.Name() + "/cwd")
			all = append(all, Process{PID: pid, Command: read(pid, "cmdline"), Env: read(pid, "environ"), Dir: dir})
		}
	}
	return all, err
}

// read returns the content of a file in /proc/PID, with spaces in place of NUL bytes. It returns "" if the file cannot
// be read, as when the process has exited.
func read(pid int, file string) string {
	content, _ := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file))
	return string(bytes.ReplaceAll(content, []byte{0}, []byte(" ")))
}
