package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// This file restricts a queue to the users in its Quota.AllowedUsers. A queue with an empty list is open to everybody.

// maxAllowedBytes limits the total length of the names of a queue's allowed users.
const maxAllowedBytes = 64 << 10

// validateAllowedUsers returns what is wrong with a list of allowed users, or "".
func validateAllowedUsers(users []string) string {
	size := 0
	for _, user := range users {
		size += len(user)
		switch {
		case strings.TrimSpace(user) == "":
			return "the name of an allowed user is empty"
		case user == AnyUser:
			return "'*' is not the name of a user; an empty list opens the queue to everybody"
		case size > maxAllowedBytes:
			return fmt.Sprintf("the names of the allowed users can have %d bytes together; name fewer users, or open the queue",
				maxAllowedBytes)
		}
	}
	return ""
}

// validateUserEdits returns what is wrong with the users that c adds and removes, or "".
func validateUserEdits(c *fsmpb.SetQuota) string {
	switch {
	case len(c.AddUsers)+len(c.RemoveUsers) == 0:
		return ""
	case c.Quota.GetQueue() == "":
		return "only a queue has allowed users"
	case c.ClearAllowedUsers || len(c.Quota.AllowedUsers) > 0:
		return "either replace the list of allowed users, or add and remove users, but not both"
	}
	return cmp.Or(validateAllowedUsers(c.AddUsers), validateAllowedUsers(c.RemoveUsers))
}

// editUsers adds and removes the users that c names in c.Quota, which has the queue's current list. It returns nil or a
// refusal. An edit neither restricts nor opens a queue, because that would affect everybody else.
func editUsers(c *fsmpb.SetQuota) *fsmpb.Result {
	q, queue := c.Quota, Account{Queue: c.Quota.Queue}
	switch {
	case len(c.AddUsers)+len(c.RemoveUsers) == 0:
		return nil
	case len(q.AllowedUsers) == 0:
		return refuse(CodeConflict, "%s is open to everybody; to restrict it, name all its users, without --add or --remove", queue)
	}
	removed := map[string]bool{}
	for _, user := range c.RemoveUsers {
		if !allows(q, user) { // a misspelled name must not look like a success
			return refuse(CodeConflict, "%s has no user %q; check the spelling against 'ha-dispatcher user list'", queue, fsmpb.Clip(user, maxName))
		}
		removed[user] = true
	}
	isRemoved := func(user string) bool { return removed[user] }
	if slices.ContainsFunc(c.AddUsers, isRemoved) {
		return refuse(CodeMalformed, "a user cannot be both added and removed")
	}
	users := slices.DeleteFunc(slices.Concat(q.AllowedUsers, c.AddUsers), isRemoved) // a copy, because views share the list
	if len(users) == 0 {
		return refuse(CodeConflict, "%s would have no user left, which would open it to everybody; add another user, "+
			"or open it with '*'", queue)
	}
	slices.Sort(users)
	q.AllowedUsers = slices.Compact(users)
	if reason := validateAllowedUsers(q.AllowedUsers); reason != "" {
		return refuse(CodeMalformed, "%s", reason)
	}
	return nil
}

// checkSeparation refuses the complete new quota of a queue that would be open although a setting needs allowed users, or
// whose Unix user others have. So a client that doesn't know such a setting cannot end it by opening the queue.
func (t *trees) checkSeparation(q *Quota) *fsmpb.Result {
	queue, open := Account{Queue: q.Queue}, len(q.AllowedUsers) == 0
	switch {
	case open && q.Private:
		return refuse(CodeConflict, "%s cannot be both private and open to everybody; name its users, "+
			"or use --private=false, which shows everybody its jobs, including those that have ended", queue)
	case open && q.TaskUser != "":
		return refuse(CodeConflict, "%s cannot both have its own Unix user and be open to everybody; name its users, "+
			"or use --task-user none", queue)
	case open && q.StandIn:
		return refuse(CodeConflict, "%s cannot both let its users stand in for each other and be open to everybody; name its users, "+
			"or use --stand-in=false", queue)
	case q.TaskUser == "":
		return nil
	}
	for _, other := range t.quotas.Scan {
		if other.TaskUser == q.TaskUser && other.Queue != q.Queue {
			return refuse(CodeConflict, "the Unix user %s belongs to %s; give each queue its own", q.TaskUser, Account{Queue: other.Queue})
		}
	}
	return t.checkTaskUserIdle(q)
}

// allows reports whether a user may use the queue that has the quota q, which may be nil. It relies on applySetQuota to
// keep AllowedUsers sorted.
func allows(q *Quota, user string) bool {
	_, found := slices.BinarySearch(q.GetAllowedUsers(), user)
	return found || len(q.GetAllowedUsers()) == 0
}

// checkAccess returns a refusal if the user may not use the queue, or else nil. It needs no gate, because no queue has
// allowed users before commandset.QueueAccessSince.
func (t *trees) checkAccess(queue, user string) *fsmpb.Result {
	account := Account{Queue: cmp.Or(queue, defaultQueue)}
	switch {
	case allows(t.quotaOf(account), user):
		return nil
	case user == "":
		return refuse(CodeForbidden,
			"%s is restricted, so it cannot be used without credentials; use the token of an allowed user, or another queue", account)
	default:
		return refuse(CodeForbidden,
			"user %s may not use %s; use another queue, or ask an operator for access ('ha-dispatcher queue allow')",
			fsmpb.Clip(user, maxName), account)
	}
}

// CheckAccess returns a *RefusedError with CodeForbidden if the user may not use the queue. An empty queue is the
// default one, and an empty user is a client without credentials.
func (v *View) CheckAccess(queue, user string) error {
	if r := v.records.checkAccess(queue, user); r != nil {
		return ResultError(r)
	}
	return nil
}
