//go:build !linux || portable

package testutil

import (
	"errors"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
)

// EndWithParent returns attr as it is, because only Linux has parent-death signals.
func EndWithParent(attr *syscall.SysProcAttr, _ syscall.Signal) *syscall.SysProcAttr { return attr }

// state returns the letter that ps shows, or 0 if there is no such process.
func state(pid int) byte {
	out, _ := exec.Command("ps", "-o", "stat=", "-p", strconv.Itoa(pid)).Output() // fails if there is none
	if s := strings.TrimSpace(string(out)); s != "" {
		return s[0]
	}
	return 0
}

// Processes returns all processes.
func Processes() ([]Process, error) {
	commands, err1 := ps("axww")
	withEnv, err2 := ps("axeww")
	dirs, err3 := workingDirs()
	var all []Process
	for pid, command := range commands {
		if both, ok := withEnv[pid]; ok {
			all = append(all, Process{PID: pid, Command: command, Env: strings.TrimPrefix(both, command), Dir: dirs[pid]})
		}
	}
	return all, errors.Join(err1, err2, err3)
}

// ps returns the command lines by process id, as these options show them.
func ps(options string) (map[int]string, error) {
	out, err := exec.Command("ps", options, "-o", "pid=", "-o", "command=").Output()
	commands := make(map[int]string)
	for line := range strings.Lines(string(out)) {
		id, command, _ := strings.Cut(strings.TrimSpace(line), " ")
		if pid, err := strconv.Atoi(id); err == nil {
			commands[pid] = command
		}
	}
	return commands, err
}

// workingDirs returns the working directories by process ID. In lsof's output, a line that starts with p names a
// process, and a line that starts with n names its directory.
func workingDirs() (map[int]string, error) {
	out, err := exec.Command("lsof", "-w", "-d", "cwd", "-Fpn").Output()
	if len(out) == 0 { // it also fails if a process ends meanwhile
		return nil, err
	}
	dirs, pid := make(map[int]string), 0
	for line := range strings.Lines(string(out)) {
		switch value := strings.TrimSuffix(line[1:], "\n"); line[0] {
		case 'p':
			pid, _ = strconv.Atoi(value)
		case 'n':
			dirs[pid] = value
		}
	}
	return dirs, nil
}
