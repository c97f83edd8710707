package fsm

import (
	"cmp"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// This file keeps the Unix user of a queue (Quota.TaskUser) to the jobs of that queue's allowed users. A driver gets the user
// that its queue has when an attempt is launched, and an application gets that of its driver's attempt, or in client mode
// that of its queue. Both are stored, so a driver and its executors agree even if the setting changes in between.
//
// The checks need no gate, because no queue has a Unix user before commandset.SeparateQueuesSince.

// TaskUserOf returns the Unix user of a driver's queue, or "" if that has none. If it has one, and the driver's owner may not
// use the queue, TaskUserOf returns a *RefusedError, and the driver must not be launched.
func (v *View) TaskUserOf(d *Driver) (string, error) {
	if r := v.records.checkAuthors(d.Queue, d.User); r != nil {
		return "", ResultError(r)
	}
	return v.records.taskUserOf(d.Queue), nil
}

// QueuesWithTaskUser returns the quotas of the queues that have a Unix user, sorted by name.
func (v *View) QueuesWithTaskUser() []*Quota {
	return valuesWhere(v.records.quotas, func(q *Quota) bool { return q.TaskUser != "" })
}

// taskUserOf returns the Unix user of a queue, or "". An empty queue is the default one.
func (t *trees) taskUserOf(queue string) string {
	return t.quotaOf(Account{Queue: cmp.Or(queue, defaultQueue)}).GetTaskUser()
}

// checkAuthors returns a refusal if the queue has a Unix user, and one of the users who have chosen a job's code may not use
// the queue. Otherwise it returns nil.
func (t *trees) checkAuthors(queue string, users ...string) *fsmpb.Result {
	account := Account{Queue: cmp.Or(queue, defaultQueue)}
	q := t.quotaOf(account)
	for _, user := range users {
		if q.GetTaskUser() != "" && !allows(q, user) {
			return refuse(CodeForbidden, "%s has its own Unix user, so it runs no job of %s, who may not use it; "+
				"have an allowed user submit the job, or ask an operator for access ('ha-dispatcher queue allow')",
				account, cmp.Or(fsmpb.Clip(user, maxName), "a client without credentials"))
		}
	}
	return nil
}

// checkLaunchUser returns the refusal of a launch whose task has been built for another Unix user than it must have, or nil.
func (t *trees) checkLaunchUser(d *Driver, l *fsmpb.Launch) *fsmpb.Result {
	if l.TaskUser != t.taskUserOf(d.Queue) {
		return refuse(CodeConflict, "the Unix user of driver %s has changed", d.ID)
	}
	return t.checkAuthors(d.Queue, d.User)
}

// checkResubmissionUser returns a refusal if resubmitting old would give an outsider's job the Unix user of a queue, or would
// take a job out of a queue that separates it from others. Otherwise it returns nil. A job changes its queue if it names
// none, and the nodes' default has changed.
func (t *trees) checkResubmissionUser(old *Driver, c *fsmpb.SubmitDriver) *fsmpb.Result {
	from, to := Account{Queue: cmp.Or(old.Queue, defaultQueue)}, Account{Queue: cmp.Or(c.Queue, defaultQueue)}
	if q := t.quotaOf(from); from != to && (q.GetPrivate() || q.GetTaskUser() != "") {
		return refuse(CodeConflict, "driver %s would move from %s to %s, which is now the default; submit it anew, and name its queue",
			old.ID, from, to)
	}
	return t.checkAuthors(c.Queue, old.User)
}

// taskUserOfApp returns AppOwner.TaskUser for a new application, or the refusal of its registration.
func (t *trees) taskUserOfApp(c *fsmpb.HostApp) (user string, refusal *fsmpb.Result) {
	if d, attempt := t.driverOfFramework(c.App.FrameworkId); d != nil {
		user = attempt.TaskUser
		// Do not use CodeForbidden, which the host explains with the default queue of client mode.
		if r := t.checkAccess(d.Queue, c.RegisteredBy); user != "" && r != nil {
			return "", refuse(CodeConflict, "%s", r.Message)
		}
	} else if c.Queue != "" {
		user = t.taskUserOf(c.Queue)
	}
	switch {
	case user != "" && c.NamesUser && c.App.User != user:
		return "", refuse(CodeConflict, "'user': the executors of this queue run as %s; leave it out", user)
	case user != "":
		return user, nil
	}
	for _, q := range t.quotas.Scan {
		if q.TaskUser != "" && q.TaskUser == c.App.User {
			return "", refuse(CodeConflict, "the Unix user %s belongs to %s; leave 'user' out, and run no node as that user",
				q.TaskUser, Account{Queue: q.Queue})
		}
	}
	return "", nil
}

// checkTaskUserIdle refuses the quota q if a job still runs as its Unix user, and did not get that user from the same queue.
func (t *trees) checkTaskUserIdle(q *Quota) *fsmpb.Result {
	const inUse = "%s %s still runs as the Unix user %s; stop it and wait for its end, or choose a new user"
	for _, d := range t.active.Scan {
		if queue, _ := d.queueAndOwner(); d.Current().TaskUser == q.TaskUser && queue != q.Queue {
			return refuse(CodeConflict, inUse, "driver", d.ID, q.TaskUser)
		}
	}
	for _, a := range t.apps.Scan {
		fromQueue := a.Owner.GetTaskUser() != "" && a.Owner.Queue == q.Queue
		if cmp.Or(a.Owner.GetTaskUser(), a.User) == q.TaskUser && !fromQueue && !a.Over() {
			return refuse(CodeConflict, inUse, "application", a.ID, q.TaskUser)
		}
	}
	return nil
}
