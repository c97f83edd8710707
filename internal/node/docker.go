package node

import (
	"errors"
	"os"
	"strconv"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/taskuser"
)

// checkDockerRules rejects rules for Docker containers that are malformed, that would not be enforced, or that give a
// container the UID of this node.
func (c *Config) checkDockerRules() error {
	_, err := taskuser.ParseDockerRules(c.Spark)
	errs := []error{err}
	if images := sparkconf.AllowedImages; images.IsSet(c.Spark) && !sparkconf.TaskUser.IsSet(c.Spark) {
		errs = append(errs, &sparkconf.ValueError{Key: images.Name, Value: strings.Join(images.Get(c.Spark), ","),
			Allowed: sparkconf.TaskUser.Name + " to be set too, because without it jobs can use any image, as any user"})
	}
	for name, ids := range sparkconf.DockerUsers.Get(c.Spark) {
		if uid := os.Geteuid(); uid != 0 && strings.HasPrefix(ids, strconv.Itoa(uid)+":") { // ParseDockerRules has refused root
			errs = append(errs, &sparkconf.ValueError{Key: sparkconf.DockerUsers.Name + name, Value: ids,
				Allowed: "another UID than the node's own, which can read its tokens and keys"})
		}
	}
	return errors.Join(errs...)
}
