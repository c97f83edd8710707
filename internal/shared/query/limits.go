package query

import (
	"fmt"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
)

// OverLimit explains why an account that holds used cannot add more, or returns "" if it can. what names
// the thing to be launched, such as "the driver".
func OverLimit(a fsm.Account, q *fsm.Quota, used, more fsm.Usage, what string) string {
	switch used.Exceeds(q, more) {
	case fsm.LimitPause:
		return strings.TrimSuffix(a.String()+" is paused: "+Redact(q.Note), ": ")
	case fsm.LimitRunning:
		return fmt.Sprintf("%s runs %d of %s", a, used.Running, wording.Count(float64(q.Running), "driver"))
	case fsm.LimitCores:
		return fmt.Sprintf("%s uses %g of %s, and %s needs %g", a, used.Cores, wording.Count(q.Cores, "core"), what, more.Cores)
	case fsm.LimitTotalCores:
		return fmt.Sprintf("%s uses %g of %s in total, and %s needs %g", a, used.TotalCores, wording.Count(q.TotalCores, "core"), what, more.TotalCores)
	case fsm.LimitTotalMemory:
		return fmt.Sprintf("%s uses %s of %s in total, and %s needs %s", a, memory(used.TotalMemMiB), memory(q.TotalMemMib), what, memory(more.TotalMemMiB))
	}
	return ""
}

func memory(mib int64) string { return wording.Memory(float64(mib)) }

// TooLarge explains why something of this size exceeds a limit of one of its accounts even if nothing else
// runs, or returns "". A pause doesn't count. what is as for OverLimit.
func TooLarge(v *fsm.View, accounts []fsm.Account, size fsm.Usage, what string) string {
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
			needs, allowed = memory(size.TotalMemMiB), memory(q.TotalMemMib)
		default:
			continue
		}
		return fmt.Sprintf("%s needs %s, but %s is limited to %s (--%s); ask for less, or have the limit raised", what, needs, a, allowed, limit)
	}
	return ""
}
