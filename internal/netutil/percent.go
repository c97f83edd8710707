package netutil

import "net/url"

// This file decodes parts of URIs that may or may not be percent-encoded.

// DecodePercent decodes the percent escapes in text. It returns text unchanged if one of them is malformed.
func DecodePercent(text string) string {
	if plain, err := url.PathUnescape(text); err == nil {
		return plain
	}
	return text
}
