//go:build !linux || portable

package localmesos

import (
	"os/exec"
	"strings"
	"syscall"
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

// listProcesses returns the IDs of all processes.
func listProcesses() []string {
	out, _ := exec.Command("/bin/ps", "-A", "-o", "pid=").Output()
	return strings.Fields(string(out))
}
