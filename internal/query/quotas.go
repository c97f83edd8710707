package query

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// A quota limits an account, which is either a queue or a user. This file reports the quotas and their usage, and puts
// into words why a quota holds a job back.

// Quotas returns all quotas, with queue quotas first.
func Quotas(v *fsm.View) api.QuotaList {
	out := api.QuotaList{Quotas: []api.Quota{}}
	for q := range v.Quotas {
		out.Quotas = append(out.Quotas, toAPIQuota(q))
	}
	return out
}

// toAPIQuota converts q, and redacts its note.
func toAPIQuota(q *fsm.Quota) api.Quota {
	out := api.Quota{
		Queue: q.Queue, User: q.User, Running: q.Running, Cores: q.Cores, TotalCores: q.TotalCores, TotalMemoryMiB: q.TotalMemMib,
		Paused: q.Paused, Note: Redact(q.Note), ChangedBy: q.ChangedBy, ChangedAt: Time(q.ChangedMs),
		GuaranteedCores: q.GuaranteedCores, GuaranteedMemoryMiB: q.GuaranteedMemMib, Firm: q.Firm, Weight: q.Weight,
		Private: q.Private, TaskUser: q.TaskUser, StandIn: q.StandIn,
	}
	if len(q.AllowedUsers) > 0 {
		out.AllowedUsers = new(slices.Clone(q.AllowedUsers))
	}
	return out
}

// Usage describes the default queue, and each queue and user that holds resources, has queued drivers or has a quota.
// The queues come before the users, and both are sorted by name. The cost depends on the number of groups of queued
// drivers, but not on their size; see fsm.View.Groups.
func Usage(v *fsm.View) []api.Usage {
	byQueue, byUser := tallies{}, tallies{}
	tallyOf := func(a fsm.Account) *tally {
		if a.User != "" {
			return byUser.get(a.User)
		}
		return byQueue.get(a.Queue)
	}
	byQueue.get(defaultQueue)
	for q := range v.Quotas {
		tallyOf(fsm.Account{Queue: q.Queue, User: q.User})
	}
	for a, used := range v.Usages {
		tallyOf(a).used = used
	}
	for first, size := range v.Groups {
		sinceMs := waitStartMs(first)
		byQueue.get(Queue(first)).addWaiting(size, sinceMs)
		if first.User != "" {
			byUser.get(first.User).addWaiting(size, sinceMs)
		}
	}
	all := make([]api.Usage, 0, len(byQueue)+len(byUser))
	for _, name := range slices.Sorted(maps.Keys(byQueue)) {
		all = append(all, byQueue[name].usage(v, fsm.Account{Queue: name}))
	}
	for _, name := range slices.Sorted(maps.Keys(byUser)) {
		all = append(all, byUser[name].usage(v, fsm.Account{User: name}))
	}
	return all
}

// tally accumulates what one queue or user holds, and what it has queued.
type tally struct {
	used    fsm.Usage
	waiting int   // the number of queued drivers
	sinceMs int64 // when the earliest group began to wait, if waiting is not 0
}

// tallies maps the names of queues, or those of users, to their tallies.
type tallies map[string]*tally

// get returns the tally for name, and adds an empty one if there is none.
func (all tallies) get(name string) *tally {
	t := all[name]
	if t == nil {
		t = new(tally)
		all[name] = t
	}
	return t
}

// addWaiting counts a group of n queued drivers whose first has waited since sinceMs.
func (t *tally) addWaiting(n int, sinceMs int64) {
	if t.waiting == 0 || sinceMs < t.sinceMs {
		t.sinceMs = sinceMs
	}
	t.waiting += n
}

// usage converts t, the tally of the account a, to its API form, and adds the account's quota.
func (t *tally) usage(v *fsm.View, a fsm.Account) api.Usage {
	u := api.Usage{
		Queue: a.Queue, User: a.User, Waiting: t.waiting,
		Running: t.used.Running, Cores: t.used.Cores, TotalCores: t.used.TotalCores, TotalMemoryMiB: t.used.TotalMemMiB,
	}
	if t.waiting > 0 {
		u.WaitingSince = new(Time(t.sinceMs))
	}
	if q := v.QuotaOf(a); q != nil {
		u.Held, u.Quota = v.Backlog().Held[a], new(toAPIQuota(q))
	}
	return u
}

// CompareBusiest orders queues and users for lists that cannot show them all. Those with the most drivers held back by
// a limit come first, then the paused ones, then those with the most cores and the most queued drivers. Ties are broken
// by name.
func CompareBusiest(a, b api.Usage) int {
	pausedRank := func(u *api.Usage) int {
		if u.Quota != nil && u.Quota.Paused {
			return 1
		}
		return 0
	}
	return cmp.Or(b.Held-a.Held, pausedRank(&b)-pausedRank(&a), cmp.Compare(b.TotalCores, a.TotalCores), b.Waiting-a.Waiting,
		cmp.Compare(a.User, b.User), cmp.Compare(a.Queue, b.Queue))
}

// Limits describes a quota in words, as a comma-separated list that includes its QueueSettings. q may be nil.
func Limits(q *fsm.Quota) string {
	var phrases []string
	if q.GetPaused() {
		phrases = append(phrases, strings.TrimSuffix("paused: "+Redact(q.Note), ": "))
	}
	if n := q.GetRunning(); n > 0 {
		phrases = append(phrases, wording.Count(float64(n), "driver"))
	}
	if n := q.GetCores(); n > 0 {
		phrases = append(phrases, wording.Count(n, "core"))
	}
	if n := q.GetTotalCores(); n > 0 {
		phrases = append(phrases, wording.Count(n, "core")+" in total")
	}
	if n := q.GetTotalMemMib(); n > 0 {
		phrases = append(phrases, formatMemory(n)+" in total")
	}
	return strings.Join(append(phrases, QueueSettings(q)...), ", ")
}

// QueueSettings returns phrases that describe a queue's guarantee and weight, and who may use the queue. q may be nil.
func QueueSettings(q *fsm.Quota) (phrases []string) {
	guaranteed := " guaranteed"
	if q.GetFirm() {
		guaranteed = " firmly guaranteed"
	}
	if n := q.GetGuaranteedCores(); n > 0 {
		phrases = append(phrases, wording.Count(n, "core")+guaranteed)
	}
	if n := q.GetGuaranteedMemMib(); n > 0 {
		phrases = append(phrases, formatMemory(n)+guaranteed)
	}
	if n := q.GetWeight(); n > 0 {
		phrases = append(phrases, fmt.Sprint("weight ", n))
	}
	const maxNamed = 5 // more users are only counted
	if users := q.GetAllowedUsers(); len(users) > maxNamed {
		phrases = append(phrases, "only for "+wording.Count(float64(len(users)), "user"))
	} else if len(users) > 0 {
		phrases = append(phrases, "only for "+strings.Join(users, ", "))
	}
	if q.GetPrivate() {
		phrases = append(phrases, "private")
	}
	if q.GetStandIn() {
		phrases = append(phrases, "users stand in for each other")
	}
	if user := q.GetTaskUser(); user != "" {
		phrases = append(phrases, "runs as "+user)
	}
	return phrases
}

// ExplainOverLimit explains why the quota q keeps the named account or role, which holds used, from adding more. It
// returns "" if q allows that. what names the thing to be launched, such as "the driver".
func ExplainOverLimit(name string, q *fsm.Quota, used, more fsm.Usage, what string) string {
	switch used.Exceeds(q, more) {
	case fsm.LimitPause:
		return strings.TrimSuffix(name+" is paused: "+Redact(q.Note), ": ")
	case fsm.LimitRunning:
		return fmt.Sprintf("%s runs %d of %s", name, used.Running, wording.Count(float64(q.Running), "driver"))
	case fsm.LimitCores:
		return fmt.Sprintf("%s uses %g of %s, and %s needs %g", name, used.Cores, wording.Count(q.Cores, "core"), what, more.Cores)
	case fsm.LimitTotalCores:
		return fmt.Sprintf("%s uses %g of %s in total, and %s needs %g",
			name, used.TotalCores, wording.Count(q.TotalCores, "core"), what, more.TotalCores)
	case fsm.LimitTotalMemory:
		return fmt.Sprintf("%s uses %s of %s in total, and %s needs %s",
			name, formatMemory(used.TotalMemMiB), formatMemory(q.TotalMemMib), what, formatMemory(more.TotalMemMiB))
	}
	return ""
}

// ExplainTooLarge explains why a launch of this size exceeds a limit of one of its accounts even if nothing else runs, or
// returns "". Pauses and limits on the number of drivers don't count. what is as for ExplainOverLimit.
func ExplainTooLarge(v *fsm.View, accounts []fsm.Account, size fsm.Usage, what string) string {
	size.Running = 0
	for _, a := range accounts {
		var needs, allowed string
		q := v.QuotaOf(a)
		limit := fsm.Usage{}.Exceeds(q, size)
		switch limit {
		case fsm.LimitCores:
			needs, allowed = wording.Count(size.Cores, "core"), wording.Count(q.Cores, "core")
		case fsm.LimitTotalCores:
			needs, allowed = wording.Count(size.TotalCores, "core"), wording.Count(q.TotalCores, "core")
		case fsm.LimitTotalMemory:
			needs, allowed = formatMemory(size.TotalMemMiB), formatMemory(q.TotalMemMib)
		default:
			continue
		}
		return fmt.Sprintf("%s needs %s, but %s is limited to %s (--%s); ask for less, or have the limit raised", what, needs, a, allowed, limit)
	}
	return ""
}

// formatMemory is wording.Memory for a whole number of MiB.
func formatMemory(mib int64) string { return wording.Memory(float64(mib)) }
