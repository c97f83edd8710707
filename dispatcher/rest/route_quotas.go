package rest

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net/url"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/internal/schedulequery"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
)

// Quotas limits queues and users. If a Dispatcher implements it, the server can change quotas.
type Quotas interface {
	SetQuota(ctx context.Context, c api.QuotaChange, r dispatcher.Request) error
}

// listQuotas handles GET /v1/quotas.
func (x *exchange) listQuotas() {
	if v, ok := x.readView(); ok {
		list := query.Quotas(v)
		list.Usage = query.Usage(v)
		x.replyJSON(list)
	}
}

// setQuota handles POST /v1/quotas.
func (x *exchange) setQuota() {
	var c api.QuotaChange
	quotas, unsupported := x.s.service.quotas.get()
	f := cmp.Or(x.readInto(&c), unsupported)
	x.arg = cmp.Or(c.Queue, c.User)
	if f == nil {
		f = checkQuotaChange(&c)
	}
	if f != nil {
		x.fail(f)
		return
	}
	request, ok := x.beginChange()
	if !ok {
		return
	}
	if err := quotas.SetQuota(x.r.Context(), c, request); err != nil {
		x.failChange(err)
		return
	}
	v, err := x.s.service.View(x.r.Context(), dispatcher.Linearizable)
	if err != nil {
		x.failAfterChange(err)
		return
	}
	list := query.Quotas(v)
	if warning := query.UndeclaredQueueWarning(c.Queue, x.s.cfg.Queues); c.Queue != "" && warning != "" {
		list.Warnings = []string{warning}
	}
	if c.AllowedUsers != nil {
		if warning := schedulequery.LockedOutOf(v, c.Queue); warning != "" {
			list.Warnings = append(list.Warnings, warning)
		}
		if len(*c.AllowedUsers) > 0 && !x.s.auth.required {
			list.Warnings = append(list.Warnings, "this node requires no credentials, and clients without them cannot use a restricted queue; start the nodes with --auth-tokens")
		}
	}
	if warning := query.GuaranteeOverLimit(v, c.Queue); warning != "" {
		list.Warnings = append(list.Warnings, warning)
	}
	if c.GuaranteedCores != nil || c.GuaranteedMemoryMiB != nil {
		if warning := x.excessGuarantees(v); warning != "" {
			list.Warnings = append(list.Warnings, warning)
		}
	}
	list.Warnings = append(list.Warnings, x.s.auth.unknownUsers(v, &c)...)
	x.replyJSON(list)
}

func checkQuotaChange(c *api.QuotaChange) *failure {
	switch {
	case (c.Queue == "") == (c.User == ""), strings.TrimSpace(c.Queue+c.User) == "":
		return badRequest("set either 'queue' or 'user' to a name; the user '*' stands for each user who has no limit of their own")
	case negative(c.Cores), negative(c.TotalCores), negative(c.TotalMemoryMiB):
		return badRequest("'cores', 'totalCores' and 'totalMemoryMiB' must not be negative; 0 removes a limit")
	case negative(c.GuaranteedCores), negative(c.GuaranteedMemoryMiB):
		return badRequest("'guaranteedCores' and 'guaranteedMemoryMiB' must not be negative; 0 removes a guarantee")
	case overflows(c.TotalMemoryMiB), overflows(c.GuaranteedMemoryMiB):
		return badRequest("'totalMemoryMiB' and 'guaranteedMemoryMiB' must be at most %d; 0 removes a limit", maxMiB)
	}
	return nil
}

// maxMiB is the largest amount of memory whose bytes can be counted.
const maxMiB int64 = math.MaxInt64 >> 20

func overflows(mib *int64) bool { return mib != nil && *mib > maxMiB }

func negative[N int64 | float64](n *N) bool { return n != nil && *n < 0 }

// unknownUsers returns a warning for each user in a change whose name is probably a mistake.
func (a *authenticator) unknownUsers(v *fsm.View, c *api.QuotaChange) (warnings []string) {
	var names []string
	if c.User != "" && c.User != fsm.AnyUser {
		names = append(names, c.User)
	}
	if c.AllowedUsers != nil && a.required { // otherwise, there is one warning for the whole list
		names = append(names, *c.AllowedUsers...)
	}
	known, userOfToken := map[string]bool{}, map[string]string{}
	for _, name := range a.tokens.Names() {
		known[name] = true
	}
	v.Tokens(func(t *fsm.Token) bool {
		known[cmp.Or(t.User, t.Name)], userOfToken[t.Name] = true, t.User
		return true
	})
	for _, u := range query.Usage(v) { // they may have a certificate, or a token in another node's file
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
		case userOfToken[name] != "":
			advice = fmt.Sprintf("the token with that name belongs to %q", userOfToken[name])
		case a.cfg.TLS.ClientCAFile != "" && a.cfg.Auth.callerByCertificate(name).role != "":
			advice = "check the spelling, unless it is the name in a client certificate"
		}
		warnings = append(warnings, fmt.Sprintf("no token belongs to the user %q; %s", name, advice))
		known[name] = true // warn only once
	}
	return warnings
}

// queues handles GET /v1/queues.
func (x *exchange) queues() {
	consistency, ok := x.beginRead()
	if !ok {
		return
	}
	v, err := x.s.service.View(x.r.Context(), consistency)
	if err != nil {
		x.failWith(err)
		return
	}
	list := query.Queues(v, x.s.cfg.Queues, query.Usage(v))
	x.flagExcessGuarantees(v, list.Queues)
	x.replyJSON(list)
}

// capacityTimeout is how long a response waits for the size of the cluster, which only a warning needs.
const capacityTimeout = 2 * time.Second

// excessGuarantees returns a warning if the guarantees are known to exceed the cluster, or else "".
func (x *exchange) excessGuarantees(v *fsm.View) string {
	if x.s.cfg.Agents == nil {
		return ""
	}
	return query.ExcessGuarantees(v, func() []api.AgentResource {
		ctx, cancel := context.WithTimeout(x.r.Context(), capacityTimeout)
		defer cancel()
		list, _ := x.s.cfg.Agents(ctx, url.Values{"state": {api.AgentActive}, "limit": {"1"}}) // the parameters are valid
		return list.Resources
	})
}

// flagExcessGuarantees adds that warning to the queues that have a guarantee.
func (x *exchange) flagExcessGuarantees(v *fsm.View, queues []api.Queue) {
	warning := x.excessGuarantees(v)
	for i := range queues {
		q := &queues[i]
		if quota := v.Quota(q.Name, ""); warning != "" && (quota.GetGuaranteedCores() > 0 || quota.GetGuaranteedMemMib() > 0) {
			q.GuaranteeProblem = strings.TrimPrefix(q.GuaranteeProblem+"; "+warning, "; ")
		}
	}
}
