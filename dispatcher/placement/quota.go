package placement

import (
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/state/query"
)

// Quotas holds the quotas of queues and users, and their current usage.
type Quotas struct {
	view    *fsm.View
	planned map[fsm.Account]fsm.Usage // in addition to the view's
	read    map[fsm.Account]account   // from the view; nil if that is not cached
}

type account struct {
	quota *fsm.Quota
	usage fsm.Usage
}

func (a account) countsExecutors() bool {
	return a.quota.GetTotalCores() > 0 || a.quota.GetTotalMemMib() > 0
}

// NewQuotas returns the quotas of a state. It returns nil if there are none, which limits nothing.
func NewQuotas(v *fsm.View) *Quotas {
	if !v.HasQuotas() {
		return nil
	}
	return &Quotas{view: v, planned: make(map[fsm.Account]fsm.Usage)}
}

func (q *Quotas) of(a fsm.Account) account {
	out, found := q.read[a]
	if !found {
		if out = (account{q.view.QuotaOf(a), q.view.Usage(a)}); q.read != nil {
			q.read[a] = out
		}
	}
	return out
}

func (q *Quotas) used(a fsm.Account) fsm.Usage { return q.of(a).usage.Plus(q.planned[a]) }

// add counts a driver that is launched.
func (q *Quotas) add(d *fsm.Driver) {
	if q == nil {
		return
	}
	for _, a := range d.Accounts() {
		q.planned[a] = q.planned[a].Plus(d.Usage())
	}
}

// exceeded returns an account whose quota keeps a driver from being launched, and the limit; "" if there is
// none. The user comes first, so that a driver which its user's limit holds back takes no turn in its queue.
func (q *Quotas) exceeded(d *fsm.Driver) (fsm.Account, fsm.Limit) {
	if q != nil {
		for _, a := range slices.Backward(d.Accounts()) {
			if limit := q.used(a).Exceeds(q.of(a).quota, d.Usage()); limit != "" {
				return a, limit
			}
		}
	}
	return fsm.Account{}, ""
}

// Over returns a description of the quota that keeps a driver from being launched, or "".
func (q *Quotas) Over(d *fsm.Driver) string {
	if q != nil {
		for _, a := range d.Accounts() {
			if why := query.OverLimit(a, q.of(a).quota, q.used(a), d.Usage(), "the driver"); why != "" {
				return why
			}
		}
	}
	return ""
}

// neverAllow reports whether waiting is of no use to a driver: it is paused, or larger than a limit.
func (q *Quotas) neverAllow(d *fsm.Driver) bool {
	for _, a := range d.Accounts() {
		if (fsm.Usage{}).Exceeds(q.of(a).quota, d.Usage()) != "" {
			return true
		}
	}
	return false
}

// countExecutors reports whether a limit of the driver's queue or user also counts executors.
func (q *Quotas) countExecutors(d *fsm.Driver) bool {
	if q != nil {
		for _, a := range d.Accounts() {
			if q.of(a).countsExecutors() {
				return true
			}
		}
	}
	return false
}
