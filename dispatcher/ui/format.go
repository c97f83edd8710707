package ui

import (
	"strconv"
	"strings"
	"time"
)

// stamp is a time in the format of Spark's pages, in ISO format, short for lists,
// and as an age.
type stamp struct{ Text, ISO, Short, Age string }

// dateFormat is Spark's, yyyy/MM/dd HH:mm:ss.
const dateFormat = "2006/01/02 15:04:05"

// at formats a time in milliseconds since 1970. It is empty for 0 and for the zero time.Time.
func (p *Pages) at(ms int64) stamp {
	if ms <= 0 {
		return stamp{}
	}
	now := p.cfg.Clock().In(p.cfg.Location)
	t := time.UnixMilli(ms).In(p.cfg.Location)
	out := stamp{
		Text: t.Format(dateFormat), ISO: t.Format("2006-01-02T15:04:05.000Z07:00"), Short: t.Format("15:04:05"), Age: age(now.Sub(t)),
	}
	if t.Format(time.DateOnly) != now.Format(time.DateOnly) {
		out.Short = t.Format("01/02 15:04")
	}
	return out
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
		return strconv.FormatFloat(d.Seconds(), 'f', 1, 64) + " s"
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

func decimalInt(n int64) string { return strconv.FormatInt(n, 10) }
