package rest

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
)

// This file serves the queues, and the quotas of queues and users. Most of it finds warnings: a change that is valid
// but probably not what the operator meant is made all the same, and the response says what looks wrong.

// listQuotas handles GET /v1/quotas.
func (x *exchange) listQuotas() {
	if v, ok := x.readView(); ok {
		list := query.Quotas(v)
		list.Usage = query.Usage(v)
		x.replyJSON(list)
	}
}

// setQuota handles POST /v1/quotas. It responds with all quotas after the change, and with warnings about it.
func (x *exchange) setQuota() {
	var c api.QuotaChange
	f := x.decodeBody(&c)
	x.target = cmp.Or(c.Queue, c.User)
	if f == nil {
		f = checkQuotaChange(&c)
	}
	if f == nil && c.Private != nil && *c.Private && !x.srv.auth.required {
		f = refuse(http.StatusConflict, "This node does not require authentication, so its clients could make the queue public again. "+
			"Start all nodes with --auth-tokens before you make a queue private.")
	}
	if f != nil {
		x.fail(f)
		return
	}
	request, ok := x.beginChange()
	if !ok {
		return
	}
	before, err := x.srv.service.View(x.r.Context(), dispatcher.Stale)
	if err != nil {
		x.failWith(err)
		return
	}
	undeclared := query.UndeclaredQueueWarning(c.Queue, x.srv.cfg.Queues)
	if c.Queue != "" && undeclared != "" && !query.QueueIsInUse(before, c.Queue) { // most likely misspelled
		x.fail(refuse(http.StatusConflict, undeclared))
		return
	}
	v, ok := x.changeQuota(c, request)
	if !ok {
		return
	}
	list := query.Quotas(v)
	if cmp.Or(c.AllowedUsers, c.AddUsers, c.RemoveUsers) != nil || c.TaskUser != nil {
		list.Warnings, list.JobsAtRisk = x.jobsAtRisk(v, &c, before.LastFinishSeq())
	}
	if c.Queue != "" && undeclared != "" {
		list.Warnings = slices.Insert(list.Warnings, 0, undeclared)
	}
	list.Warnings = append(list.Warnings, x.settingWarnings(v, &c)...)
	x.replyJSON(list)
}

// settingWarnings returns the warnings about the settings in c that may not work as intended. v is the state after the change.
func (x *exchange) settingWarnings(v *fsm.View, c *api.QuotaChange) (warnings []string) {
	if c.AllowedUsers != nil && len(*c.AllowedUsers) > 0 && !x.srv.auth.required {
		warnings = append(warnings,
			"this node requires no credentials, and clients without them cannot use a restricted queue; start the nodes with --auth-tokens")
	}
	if warning := query.GuaranteeOverLimit(v, c.Queue); warning != "" {
		warnings = append(warnings, warning)
	}
	if own := v.Quota("", c.User); c.User != "" {
		if all := query.Limits(v.QuotaOf(fsm.Account{User: c.User})); all != query.Limits(own) {
			warnings = append(warnings, "with the default limits of '*', this user has: "+all+"; to lift one, give the user a higher value")
		}
	}
	if c.Weight != nil && *c.Weight > 0 && !v.Policy().FairShares {
		warnings = append(warnings, query.SharesAreOff)
	}
	if c.GuaranteedCores != nil || c.GuaranteedMemoryMiB != nil {
		if warning := x.excessGuaranteesWarning(v); warning != "" {
			warnings = append(warnings, warning)
		}
	}
	return append(warnings, x.srv.auth.unknownUserWarnings(v, c)...)
}

// changeQuota makes a change, unless it is a dry run, and returns the state that results from it. If the result is false,
// the response has been sent.
func (x *exchange) changeQuota(c api.QuotaChange, r dispatcher.Request) (*fsm.View, bool) {
	ctx := x.r.Context()
	if c.DryRun {
		v, err := x.srv.service.PreviewQuota(ctx, c, r)
		if err != nil {
			x.failChange(err)
			return nil, false
		}
		x.outcome = notExecuted
		return query.CallerOf(ctx).View(v), true
	}
	if err := x.srv.service.SetQuota(ctx, c, r); err != nil {
		x.failChange(err)
		return nil, false
	}
	v, err := x.srv.service.View(ctx, dispatcher.Linearizable)
	if err != nil {
		x.failAfterChange(err)
	}
	return v, err == nil
}

// checkQuotaChange checks that a change names either a queue or a user, and that its amounts are in range.
func checkQuotaChange(c *api.QuotaChange) *failure {
	switch {
	case (c.Queue == "") == (c.User == ""), strings.TrimSpace(cmp.Or(c.Queue, c.User)) == "":
		return badRequest("set either 'queue' or 'user' to a name; the user '*' has the default limits of all users")
	case isNegative(c.Cores), isNegative(c.TotalCores), isNegative(c.TotalMemoryMiB):
		return badRequest("'cores', 'totalCores' and 'totalMemoryMiB' must not be negative; 0 removes a limit")
	case isNegative(c.GuaranteedCores), isNegative(c.GuaranteedMemoryMiB):
		return badRequest("'guaranteedCores' and 'guaranteedMemoryMiB' must not be negative; 0 removes a guarantee")
	case isNegative(c.Weight):
		return badRequest("'weight' must not be negative; 0 restores the default")
	case exceedsMaxMiB(c.TotalMemoryMiB), exceedsMaxMiB(c.GuaranteedMemoryMiB):
		return badRequest("'totalMemoryMiB' and 'guaranteedMemoryMiB' must be at most %d; 0 removes a limit", maxMiB)
	}
	return nil
}

// maxMiB is the largest amount of memory, in MiB, whose size in bytes fits in an int64.
const maxMiB int64 = math.MaxInt64 >> 20

// exceedsMaxMiB reports whether an optional amount of memory is set and too large.
func exceedsMaxMiB(mib *int64) bool { return mib != nil && *mib > maxMiB }

// isNegative reports whether an optional amount is set and negative.
func isNegative[N int64 | float64](n *N) bool { return n != nil && *n < 0 }

// unknownUserWarnings returns a warning for each user in a change whose name is probably a mistake. A user counts as
// known if they have a token, a certificate role of their own, or drivers that are running or waiting.
func (a *authenticator) unknownUserWarnings(v *fsm.View, c *api.QuotaChange) (warnings []string) {
	var names []string
	if c.User != "" && c.User != fsm.AnyUser {
		names = append(names, c.User)
	}
	if c.AllowedUsers != nil && a.required { // without authentication, settingWarnings warns once about the whole list
		names = append(names, *c.AllowedUsers...)
	}
	if c.AddUsers != nil {
		names = append(names, *c.AddUsers...)
	}
	known, userByTokenName := map[string]bool{}, map[string]string{}
	for _, name := range a.tokens.Names() {
		known[name] = true
	}
	for t := range v.Tokens {
		known[cmp.Or(t.User, t.Name)] = true
		userByTokenName[t.Name] = t.User
	}
	// Users who have drivers may authenticate with a certificate, or with a token in another node's file.
	for _, u := range query.Usage(v) {
		known[u.User] = known[u.User] || u.Running > 0 || u.Waiting > 0
	}
	for _, name := range names {
		if known[name] || a.cfg.Auth.CertificateRoles[name] != "" {
			continue
		}
		advice := "check the spelling against 'ha-dispatcher token list'"
		switch {
		case !a.required:
			advice = "this node requires no credentials, so drivers have no user; start the nodes with --auth-tokens"
		case userByTokenName[name] != "":
			advice = fmt.Sprintf("the token with that name belongs to %q", userByTokenName[name])
		case a.cfg.TLS.ClientCAFile != "" && a.cfg.Auth.callerByCertificate(name).role != "":
			advice = "check the spelling, unless it is the name in a client certificate"
		}
		warnings = append(warnings, fmt.Sprintf("no token belongs to the user %q; %s", name, advice))
		known[name] = true // warn only once
	}
	return warnings
}

// listQueues handles GET /v1/queues.
func (x *exchange) listQueues() {
	v, ok := x.readView()
	if !ok {
		return
	}
	list := query.Queues(v, x.srv.cfg.Queues, query.Usage(v))
	x.flagExcessGuarantees(v, list.Queues)
	x.replyJSON(list)
}

// capacityTimeout is how long a response waits for the size of the cluster, which only a warning needs.
const capacityTimeout = 2 * time.Second

// excessGuaranteesWarning returns a warning if the queues' guarantees are known to exceed the capacity of the active
// agents, or else "".
func (x *exchange) excessGuaranteesWarning(v *fsm.View) string {
	if x.srv.cfg.Agents == nil {
		return ""
	}
	return query.ExcessGuarantees(v, func() []api.AgentResource {
		ctx, cancel := context.WithTimeout(x.r.Context(), capacityTimeout)
		defer cancel()
		// The resources cover all pages, so one agent is enough. Only invalid parameters would cause an error.
		list, _ := x.srv.cfg.Agents(ctx, x.reader(), url.Values{"state": {api.AgentActive}, "limit": {"1"}})
		return list.Resources
	})
}

// flagExcessGuarantees appends the result of excessGuaranteesWarning to the GuaranteeProblem of each queue that has a
// guarantee.
func (x *exchange) flagExcessGuarantees(v *fsm.View, queues []api.Queue) {
	warning := x.excessGuaranteesWarning(v)
	for i := range queues {
		q := &queues[i]
		if quota := v.Quota(q.Name, ""); warning != "" && (quota.GetGuaranteedCores() > 0 || quota.GetGuaranteedMemMib() > 0) {
			q.GuaranteeProblem = strings.TrimPrefix(q.GuaranteeProblem+"; "+warning, "; ")
		}
	}
}
