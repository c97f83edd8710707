// Package taskuser has the rules of spark.mesos.dispatcher.taskUser that drivers and executors share. They keep jobs from
// reading a node's files.
package taskuser

import (
	"os"
	"os/user"
	"strconv"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// Privileged reports whether a Unix user could read this node's files: it is the node's user or root, under any name.
func Privileged(name, nodeUser string) bool {
	if name == nodeUser || name == "root" {
		return true
	}
	u, err := user.Lookup(name) // only the agents need to know the user
	return err == nil && (u.Uid == "0" || u.Uid == strconv.Itoa(os.Geteuid()))
}

// CheckContainer rejects a container that would not run as the user of its task. Mesos does not pass that user to Docker, so
// the job's image and parameters would choose one. The error is a *mesosutil.ParseError.
func CheckContainer(conf mesosutil.Lookup) error {
	c, err := mesosutil.ParseContainer(conf)
	if err != nil || c.Info().Docker == nil {
		return err
	}
	return &mesosutil.ParseError{
		Key: mesosutil.ContainerizerKey, Kind: "containerizer", Item: mesosutil.DockerContainerizer,
		Reason: "it would ignore this cluster's " + sparkconf.TaskUser.Name + "; run the image with " + mesosutil.ContainerizerKey + "=mesos",
	}
}
