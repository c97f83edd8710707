// Package percent decodes parts of URIs that may or may not be percent-encoded.
package percent

import "net/url"

// Decode decodes the percent escapes in text. It returns text unchanged if one of them is malformed.
func Decode(text string) string {
	if plain, err := url.PathUnescape(text); err == nil {
		return plain
	}
	return text
}
