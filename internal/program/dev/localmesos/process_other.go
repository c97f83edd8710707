//go:build !linux || portable

package localmesos

import (
	"os/exec"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// sweepScript is the final step of guardScript. It kills the descendants and the process groups of the tasks in $p, and
// the processes that have the marker in their environment. It goes by descendants because on macOS, ps does not show
// sessions, and may hide the environments of system programs.
const sweepScript = `descendants=$(ps -A -o pid= -o ppid= | awk -v tasks="$p" '
  { parent[$1] = $2 }
  END {
    for (pid in parent) {
      for (up = pid; up in parent && steps[pid]++ < NR; up = parent[up])
        if (index(tasks, " " up " ")) { print pid; break }
    }
  }')
for id in $descendants; do kill -9 "$id" 2>/dev/null; done
for id in $p; do kill -9 "-$id" 2>/dev/null; done
ps axeww -o pid= -o command= | while read -r pid rest; do
  case "$rest " in *" ` + markerEnv + `=$0 "*) kill -9 "$pid" 2>/dev/null ;; esac
done
`

// taskProcAttr makes a task the leader of a new session. There is no portable parent-death signal, so only the guard
// cleans up if this process is killed.
func taskProcAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }

// awaitExit returns once a child has ended. There is no portable way to do that
// without reaping it, but its id is not reused while its group has members.
func awaitExit(cmd *exec.Cmd) { _ = cmd.Wait() }

// sessionMembers returns the processes of a session except its leader. Signaling the leader's group is not enough: the
// jobs of an interactive shell, for example, have their own groups.
func sessionMembers(sid int) (pids []int) {
	out, err := exec.Command("/bin/ps", "-A", "-o", "pid=").Output()
	if err != nil {
		return nil
	}
	for field := range strings.FieldsSeq(string(out)) {
		pid, err := strconv.Atoi(field)
		if err != nil || pid == sid {
			continue
		}
		if session, err := unix.Getsid(pid); err == nil && session == sid {
			pids = append(pids, pid)
		}
	}
	return pids
}
