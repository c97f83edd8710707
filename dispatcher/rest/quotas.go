package rest

import (
	"cmp"
	"context"
	"math"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/internal/schedulequery"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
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
