package ui

import (
	"cmp"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// This file has the formats of times, durations and amounts, so that all pages show them alike, and the small value
// types that the templates share.

// timestamp is a point in time in the three forms that the templates use: in dateFormat, in ISO 8601, and as an age.
// The zero value means that the time is not set.
type timestamp struct {
	Text, ISO, Age string
	ms             int64 // Unix milliseconds, for sorting
}

const (
	// dateFormat is the layout of all times on all pages.
	dateFormat = time.DateTime
	// zonedFormat adds the zone, for times that are not in Config.Location.
	zonedFormat = dateFormat + " MST"
)

// timeAt formats a time in Unix milliseconds. It returns the zero timestamp unless ms is positive, which covers both an
// unset time and the zero time.Time.
func (p *Pages) timeAt(ms int64) timestamp {
	if ms <= 0 {
		return timestamp{}
	}
	t := time.UnixMilli(ms).In(p.cfg.Location)
	const isoFormat = "2006-01-02T15:04:05.000Z07:00"
	return timestamp{Text: t.Format(dateFormat), ISO: t.Format(isoFormat), Age: formatAge(p.cfg.Clock().Sub(t)), ms: ms}
}

// formatAge formats a duration as "… ago", or as "in …" if it is negative.
func formatAge(d time.Duration) string {
	switch {
	case d >= time.Second:
		return formatDuration(d, 1) + " ago"
	case d <= -time.Second:
		return "in " + formatDuration(-d, 1)
	}
	return "now"
}

// formatDouble formats a number of moderate size as Java formats a double, with at least one decimal.
func formatDouble(f float64) string {
	text := strconv.FormatFloat(f, 'f', -1, 64)
	if !strings.Contains(text, ".") {
		text += ".0"
	}
	return text
}

// withCommas formats an integer with thousands separators. Negative numbers become 0.
func withCommas[N int | uint64](n N) string {
	text := strconv.FormatUint(uint64(max(n, 0)), 10)
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// formatSpan formats the time between two instants in milliseconds. It uses tenths of a second below ten seconds, and
// otherwise at most two units.
func formatSpan(fromMs, toMs int64) string {
	d := time.Duration(max(toMs-fromMs, 0)) * time.Millisecond
	if d < 10*time.Second {
		return formatNumber(math.Round(d.Seconds()*10)/10) + " s"
	}
	return formatDuration(d, 2)
}

// formatDuration formats a duration of a second or more in at most maxUnits adjacent units, such as "2 h 5 min". It
// truncates the rest.
func formatDuration(d time.Duration, maxUnits int) string {
	var parts []string
	for _, u := range []struct {
		size time.Duration
		name string
	}{{24 * time.Hour, " d"}, {time.Hour, " h"}, {time.Minute, " min"}, {time.Second, " s"}} {
		if n := d / u.size; n > 0 {
			parts = append(parts, strconv.Itoa(int(n))+u.name)
		} else if len(parts) > 0 {
			break
		}
		d %= u.size
		if len(parts) == maxUnits {
			break
		}
	}
	return strings.Join(parts, " ")
}

// formatNumber formats n with as few decimals as are needed, and without an exponent.
func formatNumber(n float64) string { return strconv.FormatFloat(n, 'f', -1, 64) }

// formatMemory formats an amount in MiB in the largest unit that fits, with at most one decimal.
func formatMemory(mib float64) string { return formatMemoryWith(mib, math.Round) }

// formatMemoryWith is like formatMemory, but rounds the decimal with round.
func formatMemoryWith(amount float64, round func(float64) float64) string {
	units := []string{" MiB", " GiB", " TiB"}
	for amount >= 1024 && len(units) > 1 {
		amount, units = amount/1024, units[1:]
	}
	return formatNumber(round(amount*10)/10) + units[0]
}

// formatRoom formats the cores and the memory of a driver or an executor.
func formatRoom(cores float64, memMiB int64) string {
	return wording.Count(cores, "cpu") + ", " + formatMemory(float64(memMiB))
}

var (
	// durationPattern matches a time.Duration in Go's format after a space. It includes a preceding "@every", so that
	// restyle can recognize a cron expression.
	durationPattern = regexp.MustCompile(`(?:@every)? (?:\d+h)?(?:\d+m)?\d+(?:\.\d+)?s\b`)
	// mibPattern matches amounts of 1000 MiB and more.
	mibPattern = regexp.MustCompile(`\b\d{4,} MiB\b`)
)

// restyle rewrites the durations and the amounts of memory in a sentence that the pages share with the command line, so
// that they have the formats of the pages. It must not be applied to a task's own output. The amounts stay exact if
// rounding would hide the difference between two of them.
//
// restyle has to parse the text, because most of these sentences arrive without their numbers: all releases up to 0.9.0
// store them, or send them from the leader, as plain strings. Only the format depends on a match, never the meaning.
func restyle(text string) string {
	text = durationPattern.ReplaceAllStringFunc(text, func(match string) string {
		d, err := time.ParseDuration(match[1:])
		if err != nil { // the match begins with "@every"
			return match
		}
		return " " + formatSpan(0, d.Milliseconds())
	})
	// exactByRounded maps each rounded amount to the one that it stands for.
	exactByRounded, ambiguous := map[string]string{}, false
	rounded := mibPattern.ReplaceAllStringFunc(text, func(match string) string {
		mib, _ := strconv.ParseFloat(strings.TrimSuffix(match, " MiB"), 64) // it has only digits
		shown := formatMemory(mib)
		collides := exactByRounded[shown] != "" && exactByRounded[shown] != match
		if collides || strings.Contains(text, " "+shown) {
			ambiguous = true
		}
		exactByRounded[shown] = match
		return shown
	})
	if ambiguous {
		return text
	}
	return rounded
}

// field is one row of a table of names and values. The template shows At if it is set, and otherwise Value, with an
// optional link.
type field struct {
	Name, Value string
	At          timestamp
	Link        string
}

// resourceNames maps Mesos' names of resources to their headings.
var resourceNames = map[string]string{"cpus": "Cores", "mem": "Memory", "gpus": "GPUs", "disk": "Disk"}

// formatAmount formats an amount of the Mesos resource with this name.
func formatAmount(name string, n float64) string { return formatAmountWith(name, n, math.Round) }

// formatAmountWith is like formatAmount, but rounds memory and disk space with round.
func formatAmountWith(name string, n float64, round func(float64) float64) string {
	switch {
	case name == "mem" || name == "disk":
		return formatMemoryWith(n, round)
	case n >= 1000:
		return withCommas(int(n))
	}
	return formatNumber(math.Round(n*1000) / 1000) // as precise as Mesos
}

// orDash returns s, or a dash if s is empty.
func orDash(s string) string { return cmp.Or(s, "—") }

// formatCount formats a number of drivers, with a plus sign if there are more.
func formatCount(n int, more bool) string {
	if more {
		return withCommas(n) + "+"
	}
	return withCommas(n)
}

// formatMillisIfSet formats a duration in milliseconds, or returns "" for 0.
func formatMillisIfSet(ms int64) string {
	if ms == 0 {
		return ""
	}
	return formatSpan(0, ms)
}

// bar is a segment of a horizontal bar in an SVG image. Unless stated otherwise, the whole bar is 1000 units long.
type bar struct{ From, Length int64 }
