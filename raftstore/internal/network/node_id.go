package network

// maxIDLen is the maximum length of an ID, in bytes.
const maxIDLen = 63

// ValidID reports whether id can name a node: it must consist of 1 to 63 ASCII letters, digits, dots, underscores and
// hyphens.
func ValidID(id string) bool {
	if len(id) == 0 || len(id) > maxIDLen {
		return false
	}
	for _, r := range id {
		ok := (r >= 'a' && r <= 'z') || (r >= 'A' && r <= 'Z') || (r >= '0' && r <= '9') || r == '.' || r == '_' || r == '-'
		if !ok {
			return false
		}
	}
	return true
}
