package sparkconf

import (
	"strings"
)

// Host converts Mesos' name for a host to Spark's. They differ for an IPv6 address, which Spark only accepts
// in brackets.
func Host(name string) string {
	if strings.Contains(name, ":") && !strings.HasPrefix(name, "[") {
		return "[" + name + "]"
	}
	return name
}
