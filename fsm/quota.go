package fsm

import (
	"cmp"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// This file stores quotas, and checks launches against their limits. quota_account.go counts what each account holds,
// quota_group.go groups the queued drivers that quotas treat alike, quota_backlog.go decides how many drivers may wait,
// quota_access.go decides who may use a queue, quota_private.go who sees its jobs, and quota_user.go who gets its Unix user.

// Quota limits what a queue or a user can hold at once. The quota of a queue also has the queue's guarantee, and says
// who may use the queue. It must not be changed.
type Quota = fsmpb.Quota

// AnyUser is the user of the quota that has the default limits of all users.
const AnyUser = "*"

// maxQuotas limits the number of quotas, because nothing deletes them automatically.
const maxQuotas = 10_000

// defaultQuotaKey is the key of AnyUser's quota.
const defaultQuotaKey = "user " + AnyUser

// quotaKey returns the key in trees.quotas of a user's quota or, if user is empty, of a queue's. It is also the subject
// of journal entries, and so part of the replicated state.
func quotaKey(queue, user string) string {
	if user != "" {
		return "user " + user
	}
	return "queue " + queue
}

// HasQuotas reports whether any quota is set, without the cost of a View.
func (s *State) HasQuotas() bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.records.quotas.Len() > 0
}

// HasQuotas reports whether any quota is set.
func (v *View) HasQuotas() bool { return v.records.quotas.Len() > 0 }

// Quota returns the quota of a queue or, if user is not empty, of a user, or nil.
func (v *View) Quota(queue, user string) *Quota {
	q, _ := v.records.quotas.Get(quotaKey(queue, user))
	return q
}

// Quotas visits the quotas of queues and then those of users, each sorted by name.
func (v *View) Quotas(visit func(*Quota) bool) {
	v.records.quotas.Scan(func(_ string, q *Quota) bool { return visit(q) })
}

// QuotaOf returns the quota that applies to an account, or nil. A user gets each limit that they lack from
// AnyUser. If they lack all, the result's User is AnyUser.
func (v *View) QuotaOf(a Account) *Quota { return v.records.quotaOf(a) }

// quotaOf implements View.QuotaOf. The result may be a stored record, and must not be modified.
func (t *trees) quotaOf(a Account) *Quota {
	if t.quotas.Len() == 0 {
		return nil
	}
	ownQuota, _ := t.quotas.Get(quotaKey(a.Queue, a.User))
	if a.User == "" || (hasLimits(ownQuota) && !t.combinesLimits) {
		return ownQuota
	}
	defaultQuota, found := t.quotas.Get(defaultQuotaKey)
	switch {
	case !found:
		return ownQuota
	case ownQuota == nil:
		return defaultQuota
	}
	combined := proto.CloneOf(defaultQuota)
	if hasLimits(ownQuota) {
		combined.User = ownQuota.User
		combined.ChangedBy, combined.ChangedMs = ownQuota.ChangedBy, ownQuota.ChangedMs
	}
	combined.Running = cmp.Or(ownQuota.Running, combined.Running)
	combined.Cores = cmp.Or(ownQuota.Cores, combined.Cores)
	combined.TotalCores = cmp.Or(ownQuota.TotalCores, combined.TotalCores)
	combined.TotalMemMib = cmp.Or(ownQuota.TotalMemMib, combined.TotalMemMib)
	combined.Paused, combined.Note = ownQuota.Paused, ownQuota.Note
	return combined
}

// followCommandSet makes quotaOf apply the rule of a state that has reached this command set.
func (t *trees) followCommandSet(set uint32) {
	if !t.combinesLimits && set >= commandset.DefaultLimitsSince {
		t.combinesLimits = true
		if t.allowances != nil {
			t.allowances.drop()
		}
	}
}

// applySetQuota sets the quota of a queue or a user, or deletes it if it would have no effect. Lowering a limit kills
// nothing; it only stops further launches.
func applySetQuota(t *txn, c *fsmpb.SetQuota) *fsmpb.Result {
	q := c.Quota
	if q != nil {
		clearLaterFields(c, t.set)
	}
	if reason := cmp.Or(validateQuota(q), validateUserEdits(c)); reason != "" {
		return refuse(CodeMalformed, "%s", reason)
	}
	key := quotaKey(q.Queue, q.User)
	old, found := t.records.quotas.Get(key)
	q.AllowedUsers = sortedSet(q.AllowedUsers)
	keepFields(c, old)
	if r := editUsers(c); r != nil {
		return r
	}
	// Check the size again, because the fields that were kept may have added to it.
	if sizeWithoutUsers(q) > maxText {
		return refuse(CodeMalformed, "the texts of the quota are too long")
	}
	if q.Firm && !hasGuarantee(q) {
		return refuse(CodeConflict, "%s would have no guarantee to make firm; also set --guaranteed-cores or --guaranteed-memory",
			Account{Queue: q.Queue})
	}
	if r := t.records.checkSeparation(q); r != nil {
		return r
	}
	q.ChangedMs = t.timeMs
	needed := hasLimits(q) || q.Paused || hasQueueSettings(q)
	switch {
	case !found && !needed:
		return &fsmpb.Result{Code: uint32(CodeUnchanged)}
	case !found && t.records.quotas.Len() >= maxQuotas:
		return refuse(CodeConflict, "there are %d quotas already; delete some first", maxQuotas)
	case found && sameQuota(old, q):
		return &fsmpb.Result{Code: uint32(CodeUnchanged)}
	case needed:
		t.records.quotas.Set(key, q)
	default:
		t.records.quotas.Delete(key)
	}
	t.appendEvent(&ClusterEvent{What: fsmpb.JournalQuotaSet, Subject: key, User: q.ChangedBy, Message: q.Note, Change: quotaChange(old, q)})
	t.emit(Change{Kind: ChangeQuota, ID: key, Event: "set"})
	t.startBacklogs()
	return ok()
}

// clearLaterFields clears the fields of c and of its quota that a command set lacks. A node of that set drops them as
// unknown, and all nodes must store the same record.
func clearLaterFields(c *fsmpb.SetQuota, set uint32) {
	q := c.Quota
	if set < commandset.SharingSince {
		q.TotalCores, q.TotalMemMib, c.Keep = 0, 0, nil
	}
	if set < commandset.GuaranteesSince {
		q.GuaranteedCores, q.GuaranteedMemMib = 0, 0
	}
	if set < commandset.QueueAccessSince {
		q.AllowedUsers = nil
	}
	if set < commandset.FirmSince {
		q.Firm, c.ClearFirm = false, false
	}
	if set < commandset.FairSharesSince {
		q.Weight, c.ClearWeight = 0, false
	}
	if set < commandset.SeparateQueuesSince {
		q.Private, q.TaskUser = false, ""
	}
	if set < commandset.QueueMembersSince {
		q.StandIn = false
		c.AddUsers, c.RemoveUsers = nil, nil
	}
}

// PreviewQuota returns the state as it would be after c under the latest command set, or a *RefusedError. It changes nothing
// but c.
func (s *State) PreviewQuota(c *fsmpb.SetQuota) (*View, error) {
	v := s.View()
	t := &txn{State: &State{records: v.records, scalars: v.scalars}, timeMs: v.TimeMs(), set: CommandVersion}
	if err := ResultError(applySetQuota(t, c)); err != nil {
		return nil, err
	}
	return t.View(), nil
}

// sameQuota reports whether two quotas have the same settings.
func sameQuota(a, b *Quota) bool {
	return a.Running == b.Running && a.Cores == b.Cores && a.TotalCores == b.TotalCores && a.TotalMemMib == b.TotalMemMib &&
		a.Paused == b.Paused && a.Note == b.Note && a.Firm == b.Firm && a.Weight == b.Weight &&
		a.Private == b.Private && a.TaskUser == b.TaskUser && a.StandIn == b.StandIn &&
		a.GuaranteedCores == b.GuaranteedCores && a.GuaranteedMemMib == b.GuaranteedMemMib && slices.Equal(a.AllowedUsers, b.AllowedUsers)
}

// keepFields completes c.Quota with the fields of old that the command leaves alone. old may be nil. The limits and the
// pause are kept if c.Keep selects them. The settings of a queue are kept unless they are set or explicitly
// cleared, so that a client that doesn't know them leaves them alone.
func keepFields(c *fsmpb.SetQuota, old *Quota) {
	q, keep := c.Quota, c.Keep
	if keep.GetRunning() {
		q.Running = old.GetRunning()
	}
	if keep.GetCores() {
		q.Cores = old.GetCores()
	}
	if keep.GetTotalCores() {
		q.TotalCores = old.GetTotalCores()
	}
	if keep.GetTotalMemMib() {
		q.TotalMemMib = old.GetTotalMemMib()
	}
	if keep.GetPaused() {
		q.Paused, q.Note = old.GetPaused(), old.GetNote()
	}
	if !c.ClearGuaranteedCores {
		q.GuaranteedCores = cmp.Or(q.GuaranteedCores, old.GetGuaranteedCores())
	}
	if !c.ClearGuaranteedMemMib {
		q.GuaranteedMemMib = cmp.Or(q.GuaranteedMemMib, old.GetGuaranteedMemMib())
	}
	if !c.ClearFirm && hasGuarantee(q) { // the option ends with the guarantee
		q.Firm = q.Firm || old.GetFirm()
	}
	if !c.ClearWeight {
		q.Weight = cmp.Or(q.Weight, old.GetWeight())
	}
	if !c.ClearPrivate {
		q.Private = q.Private || old.GetPrivate()
	}
	if !c.ClearTaskUser {
		q.TaskUser = cmp.Or(q.TaskUser, old.GetTaskUser())
	}
	if !c.ClearStandIn {
		q.StandIn = q.StandIn || old.GetStandIn()
	}
	if !c.ClearAllowedUsers && len(q.AllowedUsers) == 0 {
		q.AllowedUsers = old.GetAllowedUsers()
	}
}

// hasQueueSettings reports whether a quota has any setting that only queues can have.
func hasQueueSettings(q *Quota) bool {
	return hasGuarantee(q) || q.Firm || len(q.AllowedUsers) > 0 || q.Weight > 0 || q.Private || q.TaskUser != "" || q.StandIn
}

// hasGuarantee reports whether q guarantees cores or memory. q may be nil.
func hasGuarantee(q *Quota) bool { return q.GetGuaranteedCores() > 0 || q.GetGuaranteedMemMib() > 0 }

// sizeWithoutUsers returns the encoded size of a quota without its allowed users, who have a limit of their own.
func sizeWithoutUsers(q *Quota) int {
	return proto.Size(q) - proto.Size(&Quota{AllowedUsers: q.AllowedUsers})
}

// hasLimits reports whether q sets any limit other than a pause. q may be nil.
func hasLimits(q *Quota) bool {
	return q.GetRunning() > 0 || q.GetCores() > 0 || q.GetTotalCores() > 0 || q.GetTotalMemMib() > 0
}

// withoutTime returns a copy of a stored quota without ChangedMs. applySetQuota checks the size before it sets that
// field, so Restore must do the same, or it could reject a quota that Apply has accepted.
func withoutTime(q *Quota) *Quota {
	clone := proto.CloneOf(q)
	if clone != nil {
		clone.ChangedMs = 0
	}
	return clone
}

// validateQuota returns what is wrong with a quota, or "" if it is valid.
func validateQuota(q *Quota) string {
	switch {
	case q == nil || (q.Queue == "") == (q.User == ""):
		return "a quota is for a queue or for a user"
	case sizeWithoutUsers(q) > maxText:
		return "the texts of the quota are too long"
	case !finite(q.Cores) || q.Cores < 0:
		return "the number of cores must be from 0 on"
	case !finite(q.TotalCores) || q.TotalCores < 0 || q.TotalMemMib < 0:
		return "total cores and total memory must be numbers, and not negative"
	case !finite(q.GuaranteedCores) || q.GuaranteedCores < 0 || q.GuaranteedMemMib < 0:
		return "guaranteed cores and guaranteed memory must be numbers, and not negative"
	case !finite(q.Weight) || q.Weight < 0:
		return "the weight must be a number, and not negative"
	case q.User != "" && q.Weight > 0:
		return "only a queue can have a weight"
	case q.User != "" && hasQueueSettings(q):
		return "only a queue can have a guarantee or allowed users"
	}
	return validateAllowedUsers(q.AllowedUsers)
}

// Limit names a part of a Quota.
type Limit string

// The limits, in the order in which they are checked.
const (
	LimitPause       Limit = "pause"
	LimitRunning     Limit = "running"
	LimitCores       Limit = "cores"
	LimitTotalCores  Limit = "total-cores"
	LimitTotalMemory Limit = "total-memory"
)

// Exceeds returns the first limit of q that forbids adding more to u, or "". A limit only stops what it
// counts: a pause stops no executor, and too much memory stops no task that needs none. q may be nil.
func (u Usage) Exceeds(q *Quota, more Usage) Limit {
	_, limit := u.countFitting(q, more, 1)
	return limit
}

// countFitting returns how many of n launches of the size each fit within q on top of u, and the limit that stops the
// others. q may be nil.
func (u Usage) countFitting(q *Quota, each Usage, n int) (fit int, limitedBy Limit) {
	if q == nil {
		return n, ""
	}
	if q.Paused && each.Running > 0 {
		return 0, LimitPause
	}
	// bound lowers n to the number of launches that one limit allows. A limit of 0 is no limit.
	bound := func(name Limit, limit, used, size float64) {
		if limit > 0 && size > 0 {
			if maxFit := math.Floor(max(limit-used, 0) / size); maxFit < float64(n) {
				n, limitedBy = int(maxFit), name
			}
		}
	}
	// Cores are compared in whole thousandths, so that rounding errors cannot change the quotient.
	milli := func(cores float64) float64 { return math.Round(cores * 1000) }
	boundCores := func(name Limit, limit, used, size float64) {
		if limit > 0 {
			// A tiny limit must not be rounded to 0, which would lift it, so it gets a positive floor. belowOneMilli
			// keeps the floor under one thousandth of a core, so that it admits no launch and raises no other limit.
			const belowOneMilli = 0.5
			floor := min(limit, belowOneMilli)
			bound(name, max(milli(limit), floor), milli(used), milli(size))
		}
	}
	bound(LimitRunning, float64(q.Running), float64(u.Running), float64(each.Running))
	boundCores(LimitCores, q.Cores, u.Cores, each.Cores)
	boundCores(LimitTotalCores, q.TotalCores, u.TotalCores, each.TotalCores)
	bound(LimitTotalMemory, float64(q.TotalMemMib), float64(u.TotalMemMiB), float64(each.TotalMemMiB))
	return n, limitedBy
}

// checkLimits returns the refusal of a launch that adds more to these accounts and would exceed a limit, or else nil.
// The leader's policies check this as well, but they decide concurrently and on earlier states, so only this check is
// authoritative.
func (t *txn) checkLimits(accounts []Account, more Usage) *fsmpb.Result {
	if t.set < commandset.SharingSince {
		return nil
	}
	for _, a := range accounts {
		if limit := t.records.usageOf(a).Exceeds(t.records.quotaOf(a), more); limit != "" {
			return refuse(CodeConflict, "held back by %s", limit.describe(a))
		}
	}
	return nil
}

// describe names the limit l of the account a, for messages.
func (l Limit) describe(a Account) string {
	if l == LimitPause {
		return "the pause of " + a.String()
	}
	return "the --" + string(l) + " limit of " + a.String()
}
