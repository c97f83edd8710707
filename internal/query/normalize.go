package query

import (
	"strings"
)

// placeholder replaces the parts that differ between equivalent messages.
const placeholder = "…"

// codeLabels is the set of words that introduce a meaningful number, such as an exit status.
var codeLabels = map[string]bool{"status": true, "code": true, "signal": true, "errno": true, "http": true}

// NormalizeCause normalizes a message by masking numbers and the words that contain them, except for numbers that identify
// the error, as in "exited with status 137". It is idempotent.
func NormalizeCause(text string) string {
	var out strings.Builder
	// The previous word, the separator after it that has yet to be written, and whether that word was masked
	// completely.
	var previous, gap string
	var masked bool
	for text != "" {
		end := runLength(text, true /* alphanumeric */)
		word := text[:end]
		text = text[end:]
		shown := word
		switch {
		case masked && gap == "-" && isHex(word): // the rest of a UUID
			shown = placeholder
		case strings.ContainsAny(word, "0123456789") && !codeLabels[strings.ToLower(previous)]:
			shown = maskDigits(word)
		}
		// Use a single placeholder for all of 10.0.0.1:8080 or 2026/11/22.
		if continues := masked && shown == placeholder && len(gap) == 1 && gap != " "; !continues {
			out.WriteString(gap)
			out.WriteString(shown)
		}
		end = runLength(text, false /* alphanumeric */)
		previous, gap = word, text[:end]
		masked = shown == placeholder
		text = text[end:]
	}
	return out.String() + gap
}

// runLength returns the length of the leading run of ASCII letters and digits in text or, if alphanumeric is false,
// of other bytes.
func runLength(text string, alphanumeric bool) int {
	for i := range len(text) {
		// Setting the bit 0x20 converts an ASCII letter to lower case.
		if lower := text[i] | 0x20; ((lower >= 'a' && lower <= 'z') || isDigit(text[i])) != alphanumeric {
			return i
		}
	}
	return len(text)
}

func isDigit(c byte) bool { return c >= '0' && c <= '9' }

// isHex reports whether word is not empty, and has only hexadecimal digits.
func isHex(word string) bool {
	return word != "" && strings.Trim(word, "0123456789abcdefABCDEF") == ""
}

// maskDigits masks a word that contains digits. A word that looks like a number, a hash or an ID is replaced
// completely. Otherwise, only trailing digits are, as in node12, so that names such as s3a and Py4JJavaError survive.
func maskDigits(word string) string {
	digitRuns := 0
	for i := range len(word) {
		if isDigit(word[i]) && (i == 0 || !isDigit(word[i-1])) {
			digitRuns++
		}
	}
	switch {
	case isDigit(word[0]), digitRuns > 2, len(word) >= 6 && isHex(word):
		return placeholder
	case isDigit(word[len(word)-1]):
		return strings.TrimRight(word, "0123456789") + placeholder
	}
	return word
}
