package network

import "regexp"

// maxIDLen is the maximum length of an ID, in bytes.
const maxIDLen = 63

var idPattern = regexp.MustCompile(`^[A-Za-z0-9._-]+$`)

// ValidID reports whether id can name a node: it must consist of 1 to 63 ASCII letters, digits, dots, underscores and
// hyphens.
func ValidID(id string) bool {
	return len(id) <= maxIDLen && idPattern.MatchString(id)
}
