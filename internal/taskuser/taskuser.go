// Package taskuser has the checks for spark.mesos.dispatcher.taskUser that drivers and executors share. That property
// makes jobs run as another Unix user than the nodes, so that they cannot read a node's files. The checks reject the
// jobs that would get around it. The package also gives a task the home directory of its user, and a Docker container its ids.
package taskuser

import (
	"os"
	"os/user"
	"strconv"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// DefaultHome has the shell commands that set HOME to the home directory of the task's user, unless it is set or that
// directory does not exist. Mesos does not set it, and only the agent or the image knows the directory. Without HOME, dash leaves a
// bare ~ as it is, so the commands expand ~NAME.
//
// They are part of a fine-grained executor's command, so a change needs the released form in backend/fine_earlier.go.
const DefaultHome = `[ "${HOME+1}" ] || { HOME=$(exec 2>/dev/null; user=$(command -p id -un) && eval "echo ~$user"); ` +
	`[ -d "$HOME" ] && export HOME || unset HOME; }; `

// PrivateFiles is the shell command with which the tasks of a queue that has its own Unix user begin. Mesos protects only the
// sandbox, but Spark may write blocks, shuffle files and downloads to /tmp, where the usual mask would let all users
// read them.
const PrivateFiles = "umask 027; "

// IsPrivileged reports whether the Unix user name could read this node's files, because it is nodeUser or root, or
// another name for the user ID of root or of this process.
func IsPrivileged(name, nodeUser string) bool {
	if name == nodeUser || name == "root" {
		return true
	}
	u, err := user.Lookup(name) // an error is expected, because the user has to exist only on the agents
	return err == nil && (u.Uid == "0" || u.Uid == strconv.Itoa(os.Geteuid()))
}

// MountKey returns a property for which an agent mounts something for a job, or "" if the job has none. Volumes need an image.
func MountKey(property func(key string) string) string {
	for _, key := range []string{sparkconf.DriverSecretFilenames.Name, sparkconf.ExecutorSecretFilenames.Name, mesosutil.DockerImageKey} {
		if property(key) != "" {
			return key
		}
	}
	return ""
}
