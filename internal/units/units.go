// Package units parses sizes, durations and periods of time as people write them, and as commands and the web UI print
// them.
package units

import (
	"errors"
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// Day is 24 hours, regardless of daylight saving time.
const Day = 24 * time.Hour

// ErrRange means that a value does not fit in an int64. Like the other errors of this package, its text is meant to
// follow the name of the setting.
var ErrRange = errors.New("is too large")

var (
	errSize     = errors.New("must be a size such as 512m, 64g or 1.5GiB")
	errDuration = errors.New("must be a duration such as 90s, 1h30m or 7d")
)

// numberPattern captures a decimal number without a sign, and skips the white space after it.
const numberPattern = `(\d+\.?\d*|\.\d+)\s*`

var (
	// sizePattern captures either a whole number of bytes (group 1), or a number and its unit (groups 2 and 3).
	sizePattern = regexp.MustCompile(`^(?:(\d+)\s*b?|` + numberPattern + `([kmgtp])i?b?)$`)
	// durationPartPattern captures the first number of a duration and the name of its unit.
	durationPartPattern = regexp.MustCompile(`^` + numberPattern + `(\pL+)\s*`)
)

// ParseSize returns the bytes in a size such as 64g, 64Gi or "1.5 GiB". As in Spark, all units are binary and may
// be in either case. A whole number without a unit is in bytes.
func ParseSize(text string) (int64, error) {
	switch m := sizePattern.FindStringSubmatch(strings.ToLower(strings.TrimSpace(text))); {
	case m == nil:
		return 0, errSize
	case m[1] != "":
		return scale(m[1], 1)
	default:
		return scale(m[2], 1024<<(10*strings.Index("kmgtp", m[3])))
	}
}

// ParseDuration accepts what time.ParseDuration does, and also days, weeks, spaces and longer names of units, as
// in "2 d 3 h" or "90 minutes". "none" is 0.
func ParseDuration(text string) (time.Duration, error) {
	text = strings.TrimSpace(text)
	if d, err := time.ParseDuration(text); err == nil || strings.EqualFold(text, "none") {
		return d, nil
	}
	text = strings.TrimPrefix(text, "+")
	var sum time.Duration
	for {
		// Units are case-insensitive, but a leading M is rejected, because 6M could be meant as months.
		m := durationPartPattern.FindStringSubmatch(text)
		if m == nil || timeUnit(m[2]) == 0 || (m[2] == "M" && sum == 0) {
			return 0, errDuration
		}
		n, err := scale(m[1], int64(timeUnit(m[2])))
		sum += time.Duration(n)
		if err != nil || sum < 0 {
			return 0, ErrRange
		}
		if text = text[len(m[0]):]; text == "" {
			return sum, nil
		}
	}
}

// timeUnit returns the duration of the unit with this name, or 0 if the name is unknown.
func timeUnit(name string) time.Duration {
	switch strings.ToLower(name) {
	case "ns":
		return time.Nanosecond
	case "us", "µs":
		return time.Microsecond
	case "ms":
		return time.Millisecond
	case "s", "sec", "secs", "second", "seconds":
		return time.Second
	case "m", "min", "mins", "minute", "minutes":
		return time.Minute
	case "h", "hr", "hrs", "hour", "hours":
		return time.Hour
	case "d", "day", "days":
		return Day
	case "w", "week", "weeks":
		return 7 * Day
	}
	return 0
}

// scale multiplies a decimal number by unit, in exact arithmetic. It rounds up, so that a small positive value does not
// become 0, which often means that there is no limit.
func scale(decimal string, unit int64) (int64, error) {
	r, ok := new(big.Rat).SetString(decimal)
	if !ok {
		return 0, ErrRange
	}
	r.Mul(r, big.NewRat(unit, 1))
	n := new(big.Int).Quo(r.Num(), r.Denom())
	if !r.IsInt() {
		n.Add(n, big.NewInt(1))
	}
	if !n.IsInt64() {
		return 0, ErrRange
	}
	return n.Int64(), nil
}

// FormatSize formats a number of bytes, such as "12 B" or "1.5 GiB".
func FormatSize(bytes int64) string {
	n, unitNames := float64(bytes), []string{"B", "KiB", "MiB", "GiB", "TiB"}
	for n >= 1024 && len(unitNames) > 1 {
		n, unitNames = n/1024, unitNames[1:]
	}
	return strings.TrimSuffix(strconv.FormatFloat(n, 'f', 1, 64), ".0") + " " + unitNames[0]
}
