//go:build !portable

package localmesos

import (
	"errors"
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"
)

// sweepScript is the final step of guardScript. It kills the process groups of the tasks in $p, then the processes that
// have the marker in their environment, and then the rest of the tasks' sessions. It repeats the last step until it
// finds nothing alive, because a process may fork in the meantime. After the name in /proc/PID/stat, $1 is the state
// and $4 the session.
const sweepScript = `for id in $p; do kill -9 "-$id" 2>/dev/null; done
for f in $(grep -lszxF "` + markerEnv + `=$0" /proc/[0-9]*/environ); do
  f=${f#/proc/} && kill -9 "${f%/environ}" 2>/dev/null
done
found=y
while [ "$found" ]; do
  found=
  for f in /proc/[0-9]*/stat; do
    read -r line 2>/dev/null <"$f" || continue
    set -- ${line##*) }
    case "$1$p" in Z*|X*) ;; *" $4 "*) kill -9 "${line%% *}" 2>/dev/null && found=y ;; esac
  done
done
`

// taskProcAttr makes a task the leader of a new session, and has the kernel kill it when the spawner's thread ends.
func taskProcAttr() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
}

// awaitExit returns once a child has ended, without reaping it. It prefers a pidfd, which waits in the runtime's
// poller, and falls back to waitid, which blocks a thread per task.
func awaitExit(cmd *exec.Cmd) {
	pid := cmd.Process.Pid
	fd, err := unix.PidfdOpen(pid, unix.PIDFD_NONBLOCK)
	if err != nil {
		waitid(unix.P_PID, pid, 0)
		return
	}
	f := os.NewFile(uintptr(fd), "pidfd")
	defer f.Close()
	if raw, err := f.SyscallConn(); err == nil {
		err = raw.Read(func(fd uintptr) bool { return waitid(unix.P_PIDFD, int(fd), unix.WNOHANG) })
		if err == nil {
			return
		}
	}
	waitid(unix.P_PID, pid, 0)
}

// waitid calls waitid(2) without reaping the child, and reports whether the child has ended or cannot be waited for. It
// can return false only for a wait that does not block.
func waitid(idType, id, options int) bool {
	var info unix.Siginfo
	for {
		err := unix.Waitid(idType, id, &info, unix.WEXITED|unix.WNOWAIT|options, nil)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if errors.Is(err, unix.EAGAIN) { // a non-blocking pidfd
			return false
		}
		return err != nil || info.Signo != 0
	}
}

// listProcesses returns the IDs of all processes, among other names.
func listProcesses() []string {
	entries, _ := os.ReadDir("/proc")
	return describeAll(entries, os.DirEntry.Name)
}
