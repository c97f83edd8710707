package localmesos

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/google/uuid"
	mesos "github.com/mesos/mesos-go/api/v1/lib"
)

// userOf returns the Unix user that a real agent would run a task as.
func userOf(f *framework, t *mesos.TaskInfo) string {
	return cmp.Or(t.GetCommand().GetUser(), t.GetExecutor().GetCommand().GetUser(), f.info.User)
}

func (a *agent) lacksUser(user string) bool {
	all := a.m.opts.AgentOptions
	return a.number <= len(all) && slices.Contains(all[a.number-1].MissingUsers, user)
}

// dropForUser ends a task whose user the agent lacks.
func (a *agent) dropForUser(f *framework, r *run) {
	key := executorKey{f.id, cmp.Or(r.info.GetExecutor().GetExecutorID().Value, r.id())}
	a.drop(f, key, r, fmt.Sprintf("Failed to create executor directory '%s': Failed to chown directory to '%s': No such user '%[2]s'",
		a.sandbox(f.id, key.executor, uuid.NewString()), r.user))
	if r.info.Executor != nil {
		a.m.sendFailure(f, a, key.executor, unknownStatus)
	}
}
