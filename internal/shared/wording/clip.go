package wording

import "strings"

// Truncate shortens text from a request so that a reply can quote it.
func Truncate(text string) string {
	const most = 200 // bytes
	if len(text) <= most {
		return text
	}
	return strings.ToValidUTF8(text[:most], "") + "…"
}
