package shuffle

import (
	"fmt"
	"math"
	"regexp"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// properties reads sparkconf's keys by this service's rules. Its methods record an invalid value as a problem and carry
// on, so that FromProperties can report all of them at once. Unlike a sparkconf.Reader, it treats a blank value as not
// set, and allows spaces before a unit.
type properties struct {
	conf     sparkconf.Conf
	problems []string // make FromProperties fail
	warnings []string // become Config.Warnings
}

// newProperties returns a reader for values, with each value trimmed and the blank ones dropped.
func newProperties(values map[string]string) *properties {
	trimmed := make(map[string]string, len(values))
	for key, value := range values {
		if value = strings.TrimSpace(value); value != "" {
			trimmed[key] = value
		}
	}
	return &properties{conf: sparkconf.View(trimmed)}
}

// addProblem records an invalid setting, which makes FromProperties fail.
func (p *properties) addProblem(format string, args ...any) {
	p.problems = append(p.problems, fmt.Sprintf(format, args...))
}

// warn records a suspicious setting for Config.Warnings.
func (p *properties) warn(format string, args ...any) {
	p.warnings = append(p.warnings, fmt.Sprintf(format, args...))
}

// bool returns the value of a boolean property, or its default if it is not set or is invalid.
func (p *properties) bool(key *sparkconf.Property[bool]) bool {
	v, err := key.Get(p.conf)
	if err != nil {
		p.addProblem("%s is %q, must be true or false", key.Name, key.Raw(p.conf))
	}
	return v
}

// int is intBetween with the range that the property declares.
func (p *properties) int(key *sparkconf.Property[int64]) int64 {
	minValue, maxValue := key.Range()
	return p.intBetween(key, minValue, maxValue)
}

// intBetween returns the value of an integer property, or its default if it is not set or is invalid. A value outside
// [minValue, maxValue] is invalid.
func (p *properties) intBetween(key *sparkconf.Property[int64], minValue, maxValue int64) int64 {
	n, err := key.Get(p.conf)
	inRange := err == nil && n >= minValue && n <= maxValue
	switch {
	case !key.IsSet(p.conf) || inRange:
		return n
	case minValue == math.MinInt64:
		p.addProblem("%s is %q, must be a whole number", key.Name, key.Raw(p.conf))
	case maxValue == math.MaxInt64:
		p.addProblem("%s is %q, must be a whole number from %d", key.Name, key.Raw(p.conf), minValue)
	default:
		p.addProblem("%s is %q, must be a whole number from %d to %d", key.Name, key.Raw(p.conf), minValue, maxValue)
	}
	return key.DefaultValue()
}

// quantityPattern matches a duration or a size in lower case. Its groups are the number and the unit, which may be
// empty.
var quantityPattern = regexp.MustCompile(`^\+?(-?[0-9]+)\s*([a-z]*)$`)

// quantityOrOff reads a duration or a size for which Spark accepts any number. It returns off if the value is zero,
// negative or too large to represent, and otherwise behaves like quantityOr.
func quantityOrOff[T ~int64](p *properties, key *sparkconf.Property[T], def, off T) T {
	if m := quantityPattern.FindStringSubmatch(strings.ToLower(key.Raw(p.conf))); m != nil && key.IsSet(p.conf) {
		// Parse fails both for an unknown unit and for an overflow. Parsing the unit with the number 1 tells them
		// apart.
		_, knownUnit := key.Parse("1" + m[2])
		if n, ok := key.Parse(m[1] + m[2]); knownUnit && (!ok || n <= 0) {
			return off
		}
	}
	return quantityOr(p, key, def)
}

// quantity is quantityOr with the property's own default.
func quantity[T ~int64](p *properties, key *sparkconf.Property[T]) T {
	return quantityOr(p, key, key.DefaultValue())
}

// quantityOr reads a duration or a size that must be positive. It returns def if the property is not set or is invalid.
func quantityOr[T ~int64](p *properties, key *sparkconf.Property[T], def T) T {
	if !key.IsSet(p.conf) {
		return def
	}
	v := strings.ToLower(key.Raw(p.conf))
	if n, ok := key.Parse(quantityPattern.ReplaceAllString(v, "$1$2")); ok && n > 0 {
		return n
	}
	p.addProblem("%s is %q, must be a positive whole number, optionally with one of the units %s",
		key.Name, v, strings.Join(key.Units(), " "))
	return def
}
