package ui

import (
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
)

// stamp is a time in the format of the pages, in ISO format, and as an age.
type stamp struct {
	Text, ISO, Age string
	ms             int64
}

const (
	// dateFormat is that of all times on all pages.
	dateFormat = time.DateTime
	// zonedTime adds the zone, for times that are not in Config.Location.
	zonedTime = dateFormat + " MST"
)

// at formats a time in milliseconds since 1970. It is empty for 0 and for the zero time.Time.
func (p *Pages) at(ms int64) stamp {
	if ms <= 0 {
		return stamp{}
	}
	t := time.UnixMilli(ms).In(p.cfg.Location)
	return stamp{Text: t.Format(dateFormat), ISO: t.Format("2006-01-02T15:04:05.000Z07:00"), Age: age(p.cfg.Clock().Sub(t)), ms: ms}
}

// age formats a duration as "… ago", or as "in …" if it is negative.
func age(d time.Duration) string {
	switch {
	case d >= time.Second:
		return formatDuration(d, 1) + " ago"
	case d <= -time.Second:
		return "in " + formatDuration(-d, 1)
	}
	return "now"
}

// decimal formats a number like a double in Java (of moderate size).
func decimal(f float64) string {
	text := strconv.FormatFloat(f, 'f', -1, 64)
	if !strings.Contains(text, ".") {
		text += ".0"
	}
	return text
}

// withCommas formats an integer with thousands separators.
func withCommas[N int | uint64](n N) string {
	text := strconv.FormatUint(uint64(max(n, 0)), 10)
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// span formats the time between two stamps with at most two units.
func span(fromMs, toMs int64) string {
	d := time.Duration(max(toMs-fromMs, 0)) * time.Millisecond
	if d < 10*time.Second {
		return number(math.Round(d.Seconds()*10)/10) + " s"
	}
	return formatDuration(d, 2)
}

// formatDuration formats a time of a second or more with at most this many units.
func formatDuration(d time.Duration, most int) string {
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
		if d %= u.size; len(parts) == most {
			break
		}
	}
	return strings.Join(parts, " ")
}

func number(n float64) string { return strconv.FormatFloat(n, 'f', -1, 64) }

// memory formats an amount in the largest unit that fits, with at most one decimal.
func memory(mib float64) string { return roundedMemory(mib, math.Round) }

func roundedMemory(n float64, round func(float64) float64) string {
	units := []string{" MiB", " GiB", " TiB"}
	for n >= 1024 && len(units) > 1 {
		n, units = n/1024, units[1:]
	}
	return number(round(n*10)/10) + units[0]
}

// room formats the size of a driver or an executor.
func room(cores float64, memMiB int64) string {
	return wording.Count(cores, "cpu") + ", " + memory(float64(memMiB))
}

var (
	goDuration = regexp.MustCompile(`(?:@every)? (?:\d+h)?(?:\d+m)?\d+(?:\.\d+)?s\b`)
	inMiB      = regexp.MustCompile(`\b\d{4,} MiB\b`)
)

// restyled converts the durations and the amounts of memory in a sentence that the pages share with the command line.
// It is not for the output of a task. The amounts stay exact if rounding would hide the difference between two of them.
func restyled(text string) string {
	text = goDuration.ReplaceAllStringFunc(text, func(match string) string {
		d, err := time.ParseDuration(match[1:])
		if err != nil { // it is part of a cron expression
			return match
		}
		return " " + span(0, d.Milliseconds())
	})
	exact, ambiguous := map[string]string{}, false
	rounded := inMiB.ReplaceAllStringFunc(text, func(match string) string {
		mib, _ := strconv.ParseFloat(strings.TrimSuffix(match, " MiB"), 64) // it has only digits
		shown := memory(mib)
		if other := exact[shown]; other != "" && other != match || strings.Contains(text, " "+shown) {
			ambiguous = true
		}
		exact[shown] = match
		return shown
	})
	if ambiguous {
		return text
	}
	return rounded
}

// pair is a named value or time, with an optional link.
type pair struct {
	Name, Value string
	At          stamp
	Link        string
}

var resourceNames = map[string]string{"cpus": "Cores", "mem": "Memory", "gpus": "GPUs", "disk": "Disk"}

// amount formats an amount of a resource.
func amount(name string, n float64) string { return roundedAmount(name, n, math.Round) }

func roundedAmount(name string, n float64, round func(float64) float64) string {
	switch {
	case name == "mem" || name == "disk":
		return roundedMemory(n, round)
	case n >= 1000:
		return withCommas(int(n))
	}
	return number(math.Round(n*1000) / 1000) // as precise as Mesos
}

func orDash(s string) string {
	if s == "" {
		return "—"
	}
	return s
}

// counted formats a number of drivers, with a plus sign if there are more.
func counted(n int, more bool) string {
	if more {
		return withCommas(n) + "+"
	}
	return withCommas(n)
}

// length formats a duration in milliseconds, or returns "" for 0.
func length(ms int64) string {
	if ms == 0 {
		return ""
	}
	return span(0, ms)
}

// bar is a part of the timeline, in thousandths of its length.
type bar struct{ From, Length int64 }
