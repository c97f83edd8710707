package sparkconf

import (
	"slices"
	"strconv"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/units"
)

// This file converts sizes and durations from the lenient syntax of package units to Spark's, which values.go parses.

// Normalize rewrites the value of a size or duration property in Spark's syntax: "1.5 GiB" becomes 1536m, and 1h30m
// becomes 90m. Values that are already in that syntax, invalid values and other properties are returned unchanged.
func Normalize(name, value string) string {
	i := slices.IndexFunc(declared, func(k Key) bool { return k.Name == name })
	if i < 0 || declared[i].accepts(value) {
		return value
	}
	if bytes, err := units.ParseSize(value); err == nil && declared[i].Type == TypeMemory {
		if bytes > 1<<20 && bytes%1024 != 0 { // round down to MiB, because the JVM's -Xmx has no unit b
			bytes = MiB(bytes) << 20
		}
		// Use the largest unit that is exact.
		for _, unit := range []string{"g", "m", "k", "b"} {
			if shift := memoryUnits[unit]; bytes%(1<<shift) == 0 {
				return strconv.FormatInt(bytes>>shift, 10) + unit
			}
		}
	}
	if d, err := units.ParseDuration(value); err == nil && d >= 0 && declared[i].Type == TypeTime {
		for _, unit := range []string{"d", "h", "m", "s", "ms", "us"} {
			if d%timeUnits[unit] == 0 {
				return strconv.FormatInt(int64(d/timeUnits[unit]), 10) + unit
			}
		}
	}
	return value
}

// NormalizeSubmission applies Normalize, in place, to those properties of a submission that a node interprets: the
// extensions and the driver's memory. The others are left for Spark to judge.
func NormalizeSubmission(properties map[string]string) {
	for name, value := range properties {
		if k, _ := FindKey(name); k.Extension() || name == DriverMemory.Name {
			properties[name] = Normalize(name, value)
		}
	}
}

// NormalizeDaemon applies Normalize, in place, to the properties of a node or a shuffle service, including the defaults
// for drivers.
func NormalizeDaemon(properties map[string]string) {
	for name, value := range properties {
		properties[name] = Normalize(strings.TrimPrefix(name, DriverDefaults.Name), value)
	}
}
