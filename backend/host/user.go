package host

import (
	"cmp"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/taskuser"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// An application that names no user is stored with Config.User, even if there is a Config.TaskUser. Otherwise, a leader that does not
// have that setting yet would stop it.

// taskUser returns the user to set on the executors of an application with this stored user, or "" to leave it to their framework.
func (c *Config) taskUser(stored string) string {
	if c.TaskUser == "" || (stored != c.TaskUser && taskuser.Privileged(stored, c.User)) {
		return c.TaskUser
	}
	return stored // the application may have taken over a framework of another user
}

// runsAs returns the user of the new executors of an application with this stored user.
func (c *Config) runsAs(stored string) string { return cmp.Or(c.taskUser(stored), stored) }

// allows reports whether an application with this stored user may have executors.
func (c *Config) allows(stored string) bool {
	user := c.runsAs(stored)
	return user == cmp.Or(c.TaskUser, c.User) || slices.Contains(c.Users, user) || slices.Contains(c.Users, "*")
}

// checkUser refuses an application whose executors would run as a user that the operator has not chosen.
func (c *Config) checkUser(a *api.Application) error {
	switch {
	case a.User == "":
	case c.runsAs(a.User) != a.User:
		return invalid("user", "'user': executors may not run as %s, who could read the nodes' files; leave it out to run them as %s",
			a.User, c.TaskUser)
	case !c.allows(a.User):
		return invalid("user", "'user': executors run as %s on this cluster; an operator can allow other users with %s",
			c.runsAs(c.User), sparkconf.AppUsers.Name)
	}
	if c.TaskUser == "" {
		return nil
	}
	if err := taskuser.CheckContainer(sparkconf.New(a.Properties).Lookup); err != nil {
		return invalidFrom(err, sparkconf.Containerizer.Name)
	}
	if c.CommandSet() < commandset.TaskUserSince {
		return &fsm.RefusedError{
			Code: fsm.CodeNotReady, Message: c.tooOld(commandset.TaskUserSince, "for "+sparkconf.TaskUser.Name),
		}
	}
	return nil
}
