package fsmpb

import "strings"

// MaxTimeMs is the latest time that the state accepts, the end of the year 9999.
const MaxTimeMs = 253402300799999

// Clip makes external text safe for the state: valid UTF-8, as the encoding
// requires, and at most limit bytes long.
func Clip(s string, limit int) string {
	return strings.ToValidUTF8(s[:min(len(s), limit)], "")
}
