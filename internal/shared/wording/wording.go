// Package wording builds the phrases that user-facing messages share: counts, amounts of memory, shortened
// quotations, and the explanation of why a driver or an executor is waiting.
package wording

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// Truncate shortens text from a request so that a reply can quote it.
func Truncate(text string) string {
	const most = 200 // bytes
	if len(text) <= most {
		return text
	}
	return strings.ToValidUTF8(text[:most], "") + "…"
}

// Count returns "1 cpu" or "2 cpus".
func Count(n float64, what string) string {
	if n != 1 {
		what += "s"
	}
	return strconv.FormatFloat(n, 'g', -1, 64) + " " + what
}

// Memory formats an amount in GiB if that is exact, and otherwise in MiB, so that rounding never makes it look as
// if it would fit.
func Memory(mib float64) string {
	if n := int64(mib); n >= 1024 && n%1024 == 0 {
		return strconv.FormatInt(n/1024, 10) + " GiB"
	}
	return strconv.FormatInt(int64(mib), 10) + " MiB"
}

// Room describes an agent's free resources. It mentions GPUs only if some are needed.
func Room(cpus, mem, gpus float64, needsGPUs bool) string {
	text := Count(cpus, "cpu") + ", " + Memory(mem)
	if needsGPUs {
		text += ", " + Count(gpus, "gpu")
	}
	return text
}

// Backfill describes the progress of a backfill. paused says whether its schedule is paused.
func Backfill(b *api.BackfillProgress, paused bool) string {
	text := fmt.Sprintf("%d of %d succeeded", b.Succeeded, b.Total)
	add := func(n int, what string) {
		if n > 0 {
			text += fmt.Sprintf(", %d %s", n, what)
		}
	}
	open := b.Total - b.Succeeded - b.Failed - b.Cancelled
	add(b.Failed, "failed")
	add(b.Cancelled, "cancelled")
	add(open-b.Waiting, "in progress")
	add(b.Waiting, "waiting")
	if paused && !b.IgnorePause && open > 0 {
		text += "; held until the schedule is resumed"
	}
	if b.User != "" {
		text += "; requested by " + b.User
	}
	return text
}

// QueueDeniedProblem begins the problem of a schedule whose queue refuses its runs. Released nodes send the same words.
const QueueDeniedProblem = "its runs are skipped, because its owner may not use its queue"

// NotStarted counts the runs that a schedule has missed or skipped.
// Scripts parse this text, so it names the queue only if that has refused runs. Before command set 10, only the problem shows that.
func NotStarted(s *api.Schedule) string {
	text := fmt.Sprintf("%d missed, %d skipped because an earlier run was in progress", s.Missed, s.Skipped)
	if s.Refused > 0 || (s.Skipped > 0 && strings.Contains(s.Problem, QueueDeniedProblem)) {
		text += " or the queue refused them"
	}
	return text
}

// Maintenance describes a maintenance window. It formats times with layout, in the time zone of now.
func Maintenance(m *api.Maintenance, now time.Time, layout string) string {
	text := "maintenance"
	if now.Before(m.Begin) {
		text += " planned"
	}
	text += " from " + m.Begin.In(now.Location()).Format(layout)
	if m.End != nil {
		text += " to " + m.End.In(now.Location()).Format(layout)
	}
	return text
}

// Deadlock describes a deadlock and its remedy in one line.
func Deadlock(d api.Deadlock) string {
	text := "deadlock: " + d.Problem + "; " + d.Remedy
	if d.Probable {
		return "probable " + text
	}
	return text
}

// StateDiffersAdvice is the advice for a node whose state differs.
const StateDiffersAdvice = `follow the runbook "Repair a node whose state differs"`
