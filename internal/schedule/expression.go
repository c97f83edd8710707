package schedule

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/netresearch/go-cron"
)

// This file has the syntax of cron expressions. The library go-cron parses them. The code here adds a few spellings,
// and produces errors and warnings that name the field at fault.

// parserOptions are for the five fields of cron, and @daily, @every 90s and the like.
const parserOptions = cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow | cron.Descriptor |
	cron.DowOrDom | cron.StepWildcard // either day field may match, as in crontab

// parser accepts all valid expressions. strictParser refuses those that Warnings may warn of; see isLenient.
var (
	parser       = cron.MustNewParser(parserOptions | cron.Extended | cron.LenientSteps)
	strictParser = cron.MustNewParser(parserOptions | cron.Extended)
)

// isLenient reports whether a valid expression has a step that is not smaller than its range, a weekday such as 5L, or an
// interval in days.
func isLenient(expression string) bool {
	_, err := strictParser.Parse(expression)
	return err != nil
}

// fields describes the five fields of an expression.
var fields = [...]struct {
	name, values string
	first        string // the lowest value
	cycle        int    // how many values the field has; 0 if that varies
	unit         string // the unit of @every that corresponds to a step, or "" if there is none
}{
	{"minute", "0 to 59", "0", 60, "m"},
	{"hour", "0 to 23", "0", 24, "h"},
	{"day of the month", "1 to 31, L, LW or 15W", "1", 0, "d"},
	{"month", "1 to 12 or JAN to DEC", "1", 12, ""},
	{"day of the week", "0 to 7, SUN to SAT, FRI#2 or 5L", "SUN", 7, "d"},
}

// These match the spellings that parseSpec translates: 5L for the last Friday of a month, and an interval in days.
var (
	lastWeekday = regexp.MustCompile(`(?i)\b([0-7]|sun|mon|tue|wed|thu|fri|sat)L\b`)
	everyDays   = regexp.MustCompile(`^@every (\d+(?:\.\d+)?)d(.*)$`)
)

// parseSpec parses an expression, after translating the spellings that the library lacks.
func parseSpec(expression string) (cron.Schedule, error) {
	if m := everyDays.FindStringSubmatch(expression); m != nil {
		days, _ := strconv.ParseFloat(m[1], 64) // the library refuses what is out of range
		return parser.Parse("@every " + strconv.FormatFloat(24*days, 'f', 9, 64) + "h" + m[2])
	}
	return parser.Parse(lastWeekday.ReplaceAllString(expression, "$1#L"))
}

// withOnlyField returns an expression that has text as its field with index i, and * for all others. It serves to test
// one field at a time.
func withOnlyField(i int, text string) string {
	words := slices.Repeat([]string{"*"}, len(fields))
	words[i] = text
	return strings.Join(words, " ")
}

// syntaxError returns an error that says what is wrong with an expression that cannot be parsed, and how to correct it.
func syntaxError(expression string) error {
	words := strings.Fields(expression)
	switch {
	case len(expression) > cron.MaxSpecLength:
		return fmt.Errorf("it is longer than %d characters", cron.MaxSpecLength)
	case strings.HasPrefix(expression, "@every"):
		return errors.New("@every needs an interval of at least one second, such as 90s, 10m, 1h30m or 1d")
	case len(words) > 0 && words[0][0] == '@':
		return errors.New("use exactly one of @hourly, @daily, @weekly, @monthly and @yearly, or an interval such as @every 10m")
	case len(words) > len(fields):
		return fmt.Errorf("it needs 5 fields, but has %d; leave out the seconds, the year or the command%s", len(words), quartzAdvice(words))
	case len(words) < len(fields):
		return fmt.Errorf("it needs 5 fields (minute, hour, day of the month, month and day of the week), but has %d", len(words))
	}
	for i, f := range fields {
		for part := range strings.SplitSeq(words[i], ",") {
			if _, err := parseSpec(withOnlyField(i, part)); err == nil || part == "" {
				continue
			}
			if _, step, found := strings.Cut(part, "/"); found {
				if n, err := strconv.Atoi(step); err != nil || n < 1 {
					return fmt.Errorf("the %s cannot be '%s'; the step after / must be a whole number of at least 1", f.name, part)
				}
			}
			return fmt.Errorf("the %s cannot be '%s'; use *, or values such as %s", f.name, part, f.values)
		}
	}
	return errors.New("use five fields, such as '0 2 * * *'")
}

// quartzWeekday matches a weekday that is a number, but not the number after a / or a #.
var quartzWeekday = regexp.MustCompile(`(^|[,-])[1-7]`)

// quartzOpenRange matches a weekday with a step but no end. Such a range ends on Saturday in Quartz, and on Sunday here.
var quartzOpenRange = regexp.MustCompile(`(^|,)([1-7])/`)

// quartzAdvice returns a clause that says how to write the weekdays of an expression from Quartz, or "" if they are not
// numbers. They are in the sixth word, or in the fifth if the seconds are left out, which the ? for the day of the month shows.
func quartzAdvice(words []string) string {
	numbers := words[4]
	if words[2] != "?" && len(words) > len(fields) {
		numbers = words[5]
	}
	names := quartzWeekday.ReplaceAllStringFunc(quartzOpenRange.ReplaceAllString(numbers, "$1$2-7/"), func(match string) string {
		last := len(match) - 1
		return match[:last] + strings.ToUpper(time.Weekday(match[last] - '1').String()[:3])
	})
	if _, err := parseSpec(withOnlyField(4, names)); err != nil || names == numbers {
		return ""
	}
	return fmt.Sprintf("; weekday 1 is Monday here, but Sunday in Quartz, so write Quartz's '%s' as '%s'", numbers, names)
}

// Warnings returns the ways in which a valid expression may not do what its author expects. For example, */90 as the
// minute matches only minute 0, and not every 90 minutes.
func Warnings(expression string) (warnings []string) {
	if everyDays.MatchString(expression) {
		return []string{"a day in @every is 24 hours, counted from when the schedule is set; for a fixed time of day, use an expression such as '0 2 * * *'"}
	}
	words := strings.Fields(expression)
	if len(words) != len(fields) {
		return nil
	}
	if advice := quartzAdvice(words); advice != "" && words[2] == "?" {
		warnings = append(warnings, "the ? suggests an expression from Quartz"+advice)
	}
	for i, f := range fields {
		for part := range strings.SplitSeq(words[i], ",") {
			span, text, _ := strings.Cut(part, "/")
			first, _, bounded := strings.Cut(span, "-")
			step, err := strconv.Atoi(text)
			// Warn only about a step that is too large for its range. But */60 does mean every 60 minutes.
			if err != nil || !isLenient(withOnlyField(i, part)) || (step == f.cycle && !bounded) {
				continue
			}
			if first == "*" || first == "?" {
				first = f.first
			}
			w := fmt.Sprintf("as the %s, '%s' means only %s, because a step does not continue past the end of its range", f.name, part, first)
			if !bounded && f.unit != "" {
				w += fmt.Sprintf("; for an interval, use '@every %d%s'", step, f.unit)
			}
			warnings = append(warnings, w)
		}
	}
	return warnings
}
