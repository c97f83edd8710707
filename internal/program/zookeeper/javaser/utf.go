package javaser

import (
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// decodeUTF decodes Java's modified UTF-8, and reports whether raw is valid. In that encoding, NUL takes two bytes, and
// a character outside the Basic Multilingual Plane is a pair of surrogates of three bytes each. An unpaired surrogate
// becomes U+FFFD, because UTF-8 cannot encode it.
func decodeUTF(raw []byte) (string, bool) {
	if isPlainASCII(raw) {
		return string(raw), true
	}
	var b strings.Builder
	b.Grow(len(raw))
	for i := 0; i < len(raw); {
		unit, n := codeUnit(raw[i:])
		if n == 0 {
			return "", false
		}
		i += n
		if !utf16.IsSurrogate(unit) {
			b.WriteRune(unit)
			continue
		}
		low, lowLen := rune(0), 0
		if i < len(raw) {
			low, lowLen = codeUnit(raw[i:])
		}
		if r := utf16.DecodeRune(unit, low); lowLen > 0 && r != utf8.RuneError {
			b.WriteRune(r)
			i += lowLen
			continue
		}
		b.WriteRune(utf8.RuneError)
	}
	return b.String(), true
}

// isPlainASCII reports whether raw has only ASCII characters other than NUL, which need no conversion.
func isPlainASCII(raw []byte) bool {
	for _, c := range raw {
		if c == 0 || c >= 0x80 {
			return false
		}
	}
	return true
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
