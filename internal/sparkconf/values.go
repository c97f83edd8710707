package sparkconf

import (
	"cmp"
	"iter"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
)

// This file parses the values of properties in Spark's syntax.

// Descriptions of valid values, for error messages and documentation.
const (
	AllowedBool   = `"true" or "false"`
	AllowedInt    = "a whole number"
	AllowedDouble = "a number"
	AllowedMemory = "a whole number with an optional unit b, k, kb, m, mb, g, gb, t, tb, p or pb (such as 512m)"
	AllowedTime   = "a whole number with an optional unit us, ms, s, m, min, h or d (such as 30s)"
)

// ValueError means that a property has an invalid value.
type ValueError struct {
	Key     string
	Value   string
	Allowed string // description of valid values
	// OutOfRange means that Value is a valid number, but too small or too large. Reader.Int sets it.
	OutOfRange bool
}

func (e *ValueError) Error() string { return "property " + e.Key + " " + e.Reason() }

// Reason says what is wrong, without naming the property. It omits the value if the key or the value looks like a secret.
func (e *ValueError) Reason() string {
	return "has the value " + strconv.Quote(redact.Value(redact.DefaultPattern, e.Key, e.Value)) + "; expected " + e.Allowed
}

// memoryUnits maps the suffix of a memory size to the base-2 logarithm of its bytes.
var memoryUnits = map[string]uint{
	"": 0, "b": 0, "k": 10, "kb": 10, "m": 20, "mb": 20, "g": 30, "gb": 30, "t": 40, "tb": 40, "p": 50, "pb": 50,
}

// ParseMemory parses a memory size and returns bytes:
//
//	memory := digits [unit]
//	unit   := "b" | "k" | "kb" | "m" | "mb" | "g" | "gb" | "t" | "tb" | "p" | "pb"
//
// Units are binary (1k = 1024) and may be upper case; the default is bytes.
// Surrounding whitespace is ignored; fractions, signs and sizes beyond the
// range of int64 are refused.
func ParseMemory(value string) (bytes int64, ok bool) {
	return ParseMemoryUnit(value, "b")
}

// ParseMemoryUnit is ParseMemory with a different unit for plain numbers. It
// panics if unit is not one of the grammar's units.
func ParseMemoryUnit(value, unit string) (bytes int64, ok bool) {
	n, suffix, ok := cutNumber(value)
	if !ok {
		return 0, false
	}
	suffix = cmp.Or(suffix, unit)
	shift, known := memoryUnits[suffix]
	if !known {
		if suffix == unit {
			panic("sparkconf: unknown memory unit " + unit)
		}
		return 0, false
	}
	if n > math.MaxInt64>>shift {
		return 0, false
	}
	return n << shift, true
}

// MiB converts bytes to whole mebibytes, rounding down.
func MiB(bytes int64) int64 { return bytes >> 20 }

// timeUnits maps the suffix of a duration to its unit.
var timeUnits = map[string]time.Duration{
	"us": time.Microsecond, "ms": time.Millisecond, "s": time.Second, "m": time.Minute, "min": time.Minute,
	"h": time.Hour, "d": 24 * time.Hour,
}

// ParseTime parses a duration; plain numbers are in unit:
//
//	time := digits [ "us" | "ms" | "s" | "m" | "min" | "h" | "d" ]
//
// Units may be upper case. Surrounding whitespace is ignored; fractions, signs
// and durations beyond the range of time.Duration (292 years) are refused.
// (Spark also reads negative numbers, which no property allows.)
func ParseTime(value string, unit time.Duration) (d time.Duration, ok bool) {
	n, suffix, ok := cutNumber(value)
	if !ok {
		return 0, false
	}
	if suffix != "" {
		if unit, ok = timeUnits[suffix]; !ok {
			return 0, false
		}
	}
	if n > math.MaxInt64/int64(unit) {
		return 0, false
	}
	return time.Duration(n) * unit, true
}

// cutNumber splits "12kb" into 12 and "kb"; it returns the suffix in lower
// case.
func cutNumber(value string) (n int64, suffix string, ok bool) {
	value = strings.ToLower(strings.TrimSpace(value))
	suffix = strings.TrimLeft(value, "0123456789")
	n, err := strconv.ParseInt(strings.TrimSuffix(value, suffix), 10, 64)
	return n, suffix, err == nil
}

// ParseList splits at commas, trims each item and drops blank ones. It returns
// nil if none are left.
func ParseList(value string) []string { return slices.Collect(listItems(value)) }

// listItems yields the items that ParseList returns.
func listItems(value string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for item := range strings.SplitSeq(value, ",") {
			if item = strings.TrimSpace(item); item != "" && !yield(item) {
				return
			}
		}
	}
}

// ParseBool parses "true" or "false", in any case and with surrounding
// whitespace.
func ParseBool(value string) (v, ok bool) {
	switch strings.ToLower(strings.TrimSpace(value)) {
	case "true":
		return true, true
	case "false":
		return false, true
	}
	return false, false
}

// ParseInt parses a whole decimal number with an optional sign.
func ParseInt(value string) (n int64, ok bool) {
	n, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64)
	return n, err == nil
}

// ParseDouble parses a number like Java: decimal or hexadecimal (0x1p3), with
// an optional exponent and an optional suffix d or f. It refuses infinities,
// NaN and numbers too large for a double, which no property allows.
func ParseDouble(value string) (v float64, ok bool) {
	value = strings.TrimSpace(value)
	if strings.Contains(value, "_") { // valid in Go, not in Java
		return 0, false
	}
	if value != "" && strings.IndexByte("dDfF", value[len(value)-1]) >= 0 {
		value = value[:len(value)-1]
	}
	v, err := strconv.ParseFloat(value, 64)
	if err != nil || math.IsInf(v, 0) || math.IsNaN(v) {
		return 0, false
	}
	return v, true
}
