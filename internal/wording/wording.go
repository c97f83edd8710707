// Package wording builds the phrases that the API, the command line and the web UI share, so that they describe the
// same thing in the same words: counts, amounts of memory, shortened quotations, the state of a schedule, and the
// explanation of why a driver or an executor is waiting.
package wording

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// Truncate shortens text from a request, without splitting a character, so that a response can quote it.
func Truncate(text string) string {
	const maxBytes = 200
	if len(text) <= maxBytes {
		return text
	}
	return strings.ToValidUTF8(text[:maxBytes], "") + "…"
}

// Count returns n followed by noun, in the plural unless n is 1, as in "1 cpu" or "2 cpus".
func Count(n float64, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return strconv.FormatFloat(n, 'g', 15, 64) + " " + noun
}

// Memory formats an amount of MiB. It uses GiB only if that is exact, so that rounding never makes something look as if
// it would fit.
func Memory(mib float64) string {
	if n := int64(mib); n >= 1024 && n%1024 == 0 {
		return strconv.FormatInt(n/1024, 10) + " GiB"
	}
	return strconv.FormatInt(int64(mib), 10) + " MiB"
}

// Room describes an agent's free resources, with mem in MiB. It mentions GPUs only if needsGPUs is set.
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
	appendCount := func(n int, label string) {
		if n > 0 {
			text += fmt.Sprintf(", %d %s", n, label)
		}
	}
	unfinished := b.Total - b.Succeeded - b.Failed - b.Cancelled
	appendCount(b.Failed, "failed")
	appendCount(b.Cancelled, "cancelled")
	appendCount(unfinished-b.Waiting, "in progress")
	appendCount(b.Waiting, "waiting")
	if paused && !b.IgnorePause && unfinished > 0 {
		text += "; held until the schedule is resumed"
	}
	if b.User != "" {
		text += "; requested by " + b.User
	}
	return text
}

// QueueDeniedProblem is the start of api.Schedule.Problem if a schedule's queue rejects its runs. In the command
// sets of releases 0.5.0 and 0.6.0, nothing else reveals that to NotStarted, so the words must not change.
const QueueDeniedProblem = "its runs are skipped, because its owner may not use its queue"

// NotStarted describes how many runs a schedule has missed or skipped. Scripts parse this text, so it mentions the
// queue only if the queue has rejected runs. Before command set 10, such runs are not counted in s.Refused, and only
// s.Problem reveals them.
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

// StateDiffersAdvice tells an operator what to do about a node whose replicated state differs from the other nodes' state.
const StateDiffersAdvice = `follow the runbook "Repair a node whose state differs"`

// OtherJob says that a submission was not started, because its named run belongs to the driver id, whose job differs in parts.
func OtherJob(id string, parts []string) string {
	return "your job was not started, because this run belongs to " + id + ", whose job differs in: " + strings.Join(parts, ", ")
}
