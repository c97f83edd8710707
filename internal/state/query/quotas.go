package query

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/util/wording"
)

// Quotas returns all quotas, with queue quotas first.
func Quotas(v *fsm.View) api.QuotaList {
	out := api.QuotaList{Quotas: []api.Quota{}}
	v.Quotas(func(q *fsm.Quota) bool {
		out.Quotas = append(out.Quotas, quota(q))
		return true
	})
	return out
}

func quota(q *fsm.Quota) api.Quota {
	return api.Quota{
		Queue: q.Queue, User: q.User, Running: q.Running, Cores: q.Cores, TotalCores: q.TotalCores, TotalMemoryMiB: q.TotalMemMib,
		Paused: q.Paused, Note: q.Note, ChangedBy: q.ChangedBy, ChangedAt: Time(q.ChangedMs),
	}
}

// Usage describes the default queue, and each queue and user that holds something, has queued drivers or has a
// quota: queues and then users, each sorted by name. Its cost doesn't depend on the size of a group of queued
// drivers; see fsm.View.Groups.
func Usage(v *fsm.View) []api.Usage {
	var all []api.Usage
	index := map[fsm.Account]int{}
	of := func(a fsm.Account) *api.Usage {
		if _, found := index[a]; !found {
			index[a], all = len(all), append(all, api.Usage{Queue: a.Queue, User: a.User})
		}
		return &all[index[a]]
	}
	of(fsm.Account{Queue: defaultQueue})
	v.Quotas(func(q *fsm.Quota) bool {
		of(fsm.Account{Queue: q.Queue, User: q.User})
		return true
	})
	v.Usages(func(a fsm.Account, held fsm.Usage) bool {
		u := of(a)
		u.Running, u.Cores, u.TotalCores, u.TotalMemoryMiB = held.Running, held.Cores, held.TotalCores, held.TotalMemMiB
		return true
	})
	v.Groups(func(first *fsm.Driver, size int) bool {
		since := Time(first.WaitingSince())
		for _, a := range first.Accounts() {
			u := of(a)
			if u.Waiting += size; u.WaitingSince == nil || since.Before(*u.WaitingSince) {
				u.WaitingSince = new(since)
			}
		}
		return true
	})
	held := v.Backlog().Held
	for a, i := range index {
		if q := v.QuotaOf(a); q != nil {
			all[i].Held, all[i].Quota = held[a], new(quota(q))
		}
	}
	slices.SortFunc(all, func(a, b api.Usage) int { return cmp.Or(cmp.Compare(a.User, b.User), cmp.Compare(a.Queue, b.Queue)) })
	return all
}

// Busiest orders queues and users for lists that cannot show them all: by held drivers, pauses, cores and
// queued drivers, and then by name.
func Busiest(a, b api.Usage) int {
	paused := func(u *api.Usage) int {
		if u.Quota != nil && u.Quota.Paused {
			return 1
		}
		return 0
	}
	return cmp.Or(b.Held-a.Held, paused(&b)-paused(&a), cmp.Compare(b.TotalCores, a.TotalCores), b.Waiting-a.Waiting,
		cmp.Compare(a.User, b.User), cmp.Compare(a.Queue, b.Queue))
}

// whyBlocked explains why the runs of a blocked schedule are not accepted into the queue.
func whyBlocked(v *fsm.View, s *fsm.Schedule) string {
	const shared = "runs wait until fewer drivers are in the queue"
	d := &fsm.Driver{Queue: s.Driver.Queue, User: s.Driver.User, Cores: s.Driver.Cores, MemMiB: s.Driver.MemMib}
	accounts := slices.DeleteFunc(d.Accounts(), func(a fsm.Account) bool { return v.QuotaOf(a) == nil })
	if len(accounts) == 0 || v.Policy().MaxDriversCountsLaunched {
		return shared
	}
	if !v.QuotaOf(accounts[0]).Paused { // the order in which fsm.Backlog counts
		slices.Reverse(accounts)
	}
	because := func(what string) string {
		return "runs wait because " + what + " already holds back as many drivers as spark.mesos.maxDrivers allows"
	}
	for _, a := range accounts {
		switch limit := v.Usage(a).Exceeds(v.QuotaOf(a), d.Usage()); {
		case limit == fsm.LimitPause:
			return because("the pause of " + a.String())
		case limit != "":
			return because(fmt.Sprintf("the --%s limit of %s", limit, a))
		case v.Backlog().Held[a] >= int(v.Policy().MaxDrivers): // drivers that wait for agents are about to reach the limit
			return because(fmt.Sprintf("the limit of %s (%s)", a, Limits(v.QuotaOf(a))))
		}
	}
	return shared
}

// Limits describes a quota's limits in words.
func Limits(q *fsm.Quota) string {
	var all []string
	if q.GetPaused() {
		all = append(all, strings.TrimSuffix("paused: "+q.Note, ": "))
	}
	if n := q.GetRunning(); n > 0 {
		all = append(all, wording.Count(float64(n), "driver"))
	}
	if n := q.GetCores(); n > 0 {
		all = append(all, wording.Count(n, "core"))
	}
	if n := q.GetTotalCores(); n > 0 {
		all = append(all, wording.Count(n, "core")+" in total")
	}
	if n := q.GetTotalMemMib(); n > 0 {
		all = append(all, memory(n)+" in total")
	}
	return strings.Join(all, ", ")
}
