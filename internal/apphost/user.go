package apphost

import (
	"cmp"
	"maps"
	"slices"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/taskuser"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// This file decides which OS user an application's executors run as. The stored user is the one that was committed with
// the application: the user that it names, or else Config.User. Config.TaskUser replaces a stored user who could read
// the nodes' files, but only when executors are launched. It is not stored in place of Config.User, because a leader
// that does not have that setting yet would then stop the application.
//
// The Unix user of a queue replaces all of these. The state machine assigns it, in fsm.AppOwner.

// taskUser returns the user to set on the executors of an application with this stored user. It returns "" if there is
// no Config.TaskUser, and the executors then run as their framework's user.
func (c *Config) taskUser(stored string) string {
	if c.TaskUser == "" || (stored != c.TaskUser && taskuser.IsPrivileged(stored, c.User)) {
		return c.TaskUser
	}
	return stored // set it explicitly, because the application may have taken over a framework of another user
}

// runsAs returns the user that new executors of an application with this stored user run as.
func (c *Config) runsAs(stored string) string { return cmp.Or(c.taskUser(stored), stored) }

// allowsUser reports whether an application with this stored user may have executors.
func (c *Config) allowsUser(stored string) bool {
	user := c.runsAs(stored)
	return user == cmp.Or(c.TaskUser, c.User) || slices.Contains(c.Users, user) || slices.Contains(c.Users, "*")
}

// checkUser rejects an application whose executors would run as a user that the operator has not allowed.
func (c *Config) checkUser(a *api.Application) error {
	switch {
	case a.User == "":
	case c.runsAs(a.User) != a.User:
		return invalid("user", "'user': executors may not run as %s, who could read the nodes' files; leave it out to run them as %s",
			a.User, c.TaskUser)
	case !c.allowsUser(a.User):
		return invalid("user", "'user': executors run as %s on this cluster; an operator can allow other users with %s",
			c.runsAs(c.User), sparkconf.AppUsers.Name)
	}
	return nil
}

// admit rejects a new application whose executors could not be launched, because of the operator's rules or their size.
func (c *Config) admit(a *api.Application, s *completedSpec, settings *backend.Settings) error {
	task, err := sampleTask(s, settings)
	if err != nil {
		return invalidFrom(err, "properties")
	}
	v := c.State.View()
	hasUser, conf := c.TaskUser != "" || len(v.QueuesWithTaskUser()) > 0, withoutDriversMounts(a.Properties)
	if !hasUser || taskuser.MountKey(func(key string) string { return conf.Text(key, "") }) == "" {
		return checkSize(task)
	}
	// This only predicts the state machine's choice of the user, which counts at each launch.
	queueUser := v.Quota(c.queueFor(namedQueue(a)), "").GetTaskUser()
	if _, attempt := v.DriverOfFramework(a.Properties[sparkconf.FrameworkID.Name]); attempt != nil {
		queueUser = attempt.TaskUser
	}
	confine := c.confine(s, cmp.Or(queueUser, c.runsAs(s.user)))
	if e := task.Executor; e != nil {
		e.Command, e.Container, err = confine(e.Command, e.Container)
	} else {
		task.Command, task.Container, err = confine(task.Command, task.Container)
	}
	if err != nil {
		return invalidFrom(err, "properties")
	}
	return cmp.Or(c.requireCommandSet(commandset.DockerRulesSince, "executors in Docker that have a Unix user"), checkSize(task))
}

// confine returns the backend.Context.Confine that makes an application's executors follow Config.Docker, as user. If the rules
// refuse them, the application keeps the executors that it has, and each launch fails with the reason.
func (c *Config) confine(
	s *completedSpec, user string,
) func(*mesos.CommandInfo, *mesos.ContainerInfo) (*mesos.CommandInfo, *mesos.ContainerInfo, error) {
	conf := withoutDriversMounts(s.backend.Context.Conf)
	// The command's URIs would also have the archive of uploaded files, which the nodes pack themselves.
	uris := mesosutil.FetchURIs(append(sparkconf.URIs.Get(conf), sparkconf.ExecutorURI.GetOr(conf, s.backend.Context.ExecutorURI)), false)
	return func(command *mesos.CommandInfo, info *mesos.ContainerInfo) (*mesos.CommandInfo, *mesos.ContainerInfo, error) {
		return c.dockerRules.Confine(user, conf, uris, command, info)
	}
}

// withoutDriversMounts returns an application's properties without the driver's secret files, which its executors don't get.
func withoutDriversMounts(properties map[string]string) sparkconf.Conf {
	properties = maps.Clone(properties)
	delete(properties, sparkconf.DriverSecretFilenames.Name)
	return sparkconf.View(properties)
}
