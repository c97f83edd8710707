package zkmigrate

import (
	"slices"
	"unicode/utf16"
	"unicode/utf8"
)

// decodeUTF decodes Java's modified UTF-8, and reports whether raw is valid. In that encoding, NUL takes two bytes, and
// a character outside the Basic Multilingual Plane is a pair of surrogates of three bytes each. An unpaired surrogate
// becomes U+FFFD, because UTF-8 cannot encode it.
func decodeUTF(raw []byte) (string, bool) {
	if !slices.ContainsFunc(raw, func(c byte) bool { return c == 0 || c >= utf8.RuneSelf }) {
		return string(raw), true
	}
	units := make([]uint16, 0, len(raw))
	for len(raw) > 0 {
		unit, n := codeUnit(raw)
		if n == 0 {
			return "", false
		}
		units, raw = append(units, uint16(unit)), raw[n:]
	}
	return string(utf16.Decode(units)), true
}

// codeUnit decodes the UTF-16 code unit at the start of b, which must not be empty. It also returns the unit's length
// in bytes, which is 0 if the encoding is invalid.
func codeUnit(b []byte) (rune, int) {
	// A continuation byte has the form 10xxxxxx.
	continuation := func(i int) (rune, bool) {
		if i >= len(b) || b[i]&0xc0 != 0x80 {
			return 0, false
		}
		return rune(b[i] & 0x3f), true
	}
	switch c := b[0]; {
	case c != 0 && c < 0x80: // 0xxxxxxx
		return rune(c), 1
	case c&0xe0 == 0xc0: // 110xxxxx, and one continuation byte
		if low, midOK := continuation(1); midOK {
			return rune(c&0x1f)<<6 | low, 2
		}
	case c&0xf0 == 0xe0: // 1110xxxx, and two continuation bytes
		mid, midOK := continuation(1)
		low, lowOK := continuation(2)
		if midOK && lowOK {
			return rune(c&0x0f)<<12 | mid<<6 | low, 3
		}
	}
	return 0, 0
}
