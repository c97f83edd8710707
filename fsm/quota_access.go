package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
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

// checkSeparation refuses the complete new quota of a queue that would be open although it is private or has a Unix user,
// or whose Unix user others have. So a client that knows neither setting cannot end one by opening the queue.
func (t *trees) checkSeparation(q *Quota) *fsmpb.Result {
	queue, open := Account{Queue: q.Queue}, len(q.AllowedUsers) == 0
	switch {
	case open && q.Private:
		return refuse(CodeConflict, "%s cannot be both private and open to everybody; name its users, "+
			"or use --private=false, which shows everybody its jobs, including those that have ended", queue)
	case open && q.TaskUser != "":
		return refuse(CodeConflict, "%s cannot both have its own Unix user and be open to everybody; name its users, "+
			"or use --task-user none", queue)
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
			Clip(user, maxName), account)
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
