package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// This file builds ClusterEvent.Change, which describes what a command has changed in a quota, a token or a schedule.
// These texts are stored in the state, so rewording one needs a new command set.

// setting is a name and a value as the journal shows them. The value is empty if it is not set.
type setting struct{ name, value string }

// changedSettings describes the differences between before and after, which must list the same settings in the same order.
func changedSettings(before, after []setting) (changes []string) {
	for i, s := range after {
		switch prev := before[i].value; prev {
		case s.value:
		case "":
			changes = append(changes, s.name+" "+s.value)
		default:
			changes = append(changes, fmt.Sprintf("%s %s (was %s)", s.name, cmp.Or(s.value, "none"), prev))
		}
	}
	return changes
}

// amountText formats a number with its unit. Like memoryText and durationText, it returns "" for 0, which means "not set".
func amountText(n float64, unit string) string {
	if n == 0 {
		return ""
	}
	return strconv.FormatFloat(n, 'f', -1, 64) + unit
}

// memoryText formats an amount of memory in GiB if that is a whole number, and otherwise in MiB.
func memoryText(mib int64) string {
	if mib%1024 == 0 {
		return amountText(float64(mib/1024), " GiB")
	}
	return amountText(float64(mib), " MiB")
}

// durationText formats milliseconds as a time.Duration, or as a plain number if they would overflow one.
func durationText(ms int64) string {
	if d := time.Duration(ms) * time.Millisecond; ms != 0 && d.Milliseconds() == ms {
		return d.String()
	}
	return amountText(float64(ms), "ms")
}

// quotaChange describes how q differs from old, which may be nil.
func quotaChange(old, q *Quota) string {
	settings := func(q *Quota) []setting {
		return []setting{
			{"running", amountText(float64(q.GetRunning()), "")}, {"cores", amountText(q.GetCores(), "")},
			{"total cores", amountText(q.GetTotalCores(), "")}, {"total memory", memoryText(q.GetTotalMemMib())},
			{"guaranteed cores", amountText(q.GetGuaranteedCores(), "")}, {"guaranteed memory", memoryText(q.GetGuaranteedMemMib())},
			{"weight", amountText(q.GetWeight(), "")}, {"Unix user", q.GetTaskUser()},
		}
	}
	changes := changedSettings(settings(old), settings(q))
	addToggle := func(was, is bool, on, off string) {
		if is && !was {
			changes = append(changes, on)
		} else if was && !is {
			changes = append(changes, off)
		}
	}
	addToggle(old.GetFirm(), q.Firm, "firm", "no longer firm")
	addToggle(old.GetPrivate(), q.Private, "private", "no longer private")
	addToggle(old.GetStandIn(), q.StandIn, "users stand in for each other", "users no longer stand in for each other")
	addToggle(old.GetPaused(), q.Paused, "paused", "resumed")
	if q.Paused == old.GetPaused() && q.Note != old.GetNote() {
		changes = append(changes, "note changed")
	}
	return strings.Join(append(changes, accessChanges(old.GetAllowedUsers(), q.AllowedUsers)...), ", ")
}

// accessChanges describes the change between two sorted lists of allowed users. It names only the users that differ,
// because the lists can be long.
func accessChanges(before, after []string) (changes []string) {
	switch {
	case slices.Equal(before, after):
		return nil
	case len(after) == 0:
		return []string{"open to everybody"}
	case len(before) == 0:
		return []string{"restricted to " + strings.Join(after, " ")}
	}
	add := func(verb string, users, except []string) {
		users = slices.DeleteFunc(slices.Clone(users), func(user string) bool {
			_, found := slices.BinarySearch(except, user)
			return found
		})
		if len(users) > 0 {
			changes = append(changes, verb+strings.Join(users, " "))
		}
	}
	add("now allows ", after, before)
	add("no longer allows ", before, after)
	return changes
}

// tokenChange describes a new token, apart from its name and role.
func tokenChange(k *Token, validMs int64) string {
	var changes []string
	if k.User != "" && k.User != k.Name {
		changes = append(changes, "user "+k.User)
	}
	if validMs > 0 {
		changes = append(changes, "valid for "+durationText(validMs))
	}
	return strings.Join(changes, ", ")
}

// scheduleChange describes how s differs from old, which may be nil. This package cannot interpret the schedule's
// submission, so the proposer describes any change to that in the argument submission.
func scheduleChange(old, s *Schedule, submission string) string {
	settings := func(s *Schedule) []setting {
		return []setting{
			{"cron", s.Cron}, {"time zone", s.Timezone}, {"overlap", s.Overlap}, {"catch-up", durationText(s.CatchUpMs)},
			{"jitter", durationText(s.JitterMs)}, {"keep", amountText(float64(s.Keep), "")}, {"owner", s.Driver.GetUser()},
		}
	}
	changes := changedSettings(settings(cmp.Or(old, &Schedule{})), settings(s))
	if submission != "" || (old != nil && !slices.Equal(old.Driver.Spec, s.Driver.Spec)) {
		changes = append(changes, cmp.Or(submission, "submission changed"))
	}
	return strings.Join(changes, ", ")
}
