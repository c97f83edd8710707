package realmesos

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// Executors and tasks outlive the processes of Mesos that have started them. This file finds them by their environment.

// workEnv marks every process of a Mesos with its work directory. It works
// because the agent passes variables that do not start with MESOS_ to its
// executors.
const workEnv = "HA_DISPATCHER_REALMESOS_WORK"

// killStragglers ends the executors and tasks of the Mesos with this work
// directory. They run in their own sessions and may just be forking, so it
// repeats until it finds none.
func killStragglers(ctx context.Context, work string) error {
	for {
		left, err := stragglers(work)
		if err != nil || len(left) == 0 {
			return err
		}
		for _, pid := range left {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
		if !retry.Sleep(ctx, 10*time.Millisecond) {
			return fmt.Errorf("realmesos: processes %v do not end", left)
		}
	}
}

// stragglers returns the IDs of the live processes whose environment ties them to the Mesos with this work directory.
func stragglers(work string) ([]int, error) {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil, err
	}
	var found []int
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil || pid == os.Getpid() {
			continue
		}
		environ, err := os.ReadFile(filepath.Join("/proc", entry.Name(), "environ"))
		if errors.Is(err, os.ErrPermission) {
			continue // belongs to another user, so it is not ours
		}
		if belongsToMesos(environ, work) { // empty for a zombie
			found = append(found, pid)
		}
	}
	return found, nil
}

// belongsToMesos reports whether an environment, in the format of /proc, is from a
// process of the Mesos with this work directory.
func belongsToMesos(environ []byte, work string) bool {
	for variable := range bytes.SplitSeq(environ, []byte{0}) {
		key, value, _ := strings.Cut(string(variable), "=")
		switch key {
		case workEnv:
			if value == work {
				return true
			}
		case "MESOS_DIRECTORY", "MESOS_SANDBOX", "MESOS_WORK_DIR":
			if value == work || strings.HasPrefix(value, work+"/") {
				return true
			}
		}
	}
	return false
}
