package sparkconf

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile"
)

// MaxPropertiesSize is the maximum size of a properties file, in bytes.
const MaxPropertiesSize = 1 << 20

// SyntaxError is a syntax error in a properties file.
type SyntaxError struct {
	Line   int // first line of the entry, starting at 1
	Reason string
}

func (e *SyntaxError) Error() string {
	return fmt.Sprintf("properties file, line %d: %s", e.Line, e.Reason)
}

// ErrPropertiesTooLarge means that a file is larger than MaxPropertiesSize.
var ErrPropertiesTooLarge = errors.New("the properties file is larger than 1 MiB; split it or remove what is not needed")

// ParseProperties parses a file such as spark-defaults.conf, in
// java.util.Properties syntax and UTF-8. It returns only keys that start with
// "spark.". Like Spark, it trims spaces and control characters from the values,
// except for line ends.
//
//	entry   := blank* key ( blank* ("=" | ":") blank* | blank+ ) value
//	comment := blank* ("#" | "!") anything
//	blank   := space | tab | form feed
//
// A line that ends with an odd number of backslashes continues on the next one,
// without that line's leading blanks. `\t`, `\n`, `\r`, `\f` and `\uXXXX` are
// escapes; any other character after a backslash stands for itself. If a key
// occurs twice, the last value wins. Errors are a *SyntaxError,
// ErrPropertiesTooLarge, or those of r.
func ParseProperties(r io.Reader) (map[string]string, error) {
	return ParsePropertiesFunc(r, func(int) {})
}

// ParsePropertiesFunc is like ParseProperties, and calls ignored with the line
// number of each entry whose key does not start with "spark.".
func ParsePropertiesFunc(r io.Reader, ignored func(line int)) (map[string]string, error) {
	data, err := io.ReadAll(io.LimitReader(r, MaxPropertiesSize+1))
	if err != nil {
		return nil, err
	}
	if len(data) > MaxPropertiesSize {
		return nil, ErrPropertiesTooLarge
	}
	out := make(map[string]string)
	lines := strings.Split(string(textfile.Normalize(data)), "\n")
	for i := 0; i < len(lines); i++ {
		firstLine := i + 1
		entry := strings.TrimLeft(lines[i], propertyBlanks)
		if entry == "" || entry[0] == '#' || entry[0] == '!' {
			continue
		}
		for isContinued(entry) {
			entry = entry[:len(entry)-1]
			if i+1 == len(lines) {
				break
			}
			i++
			entry += strings.TrimLeft(lines[i], propertyBlanks)
		}
		key, value, err := parseEntry(entry)
		if err != nil {
			return nil, &SyntaxError{Line: firstLine, Reason: err.Error()}
		}
		switch {
		case strings.HasPrefix(key, "spark."):
			out[key] = strings.TrimFunc(value, func(r rune) bool { return r <= ' ' && r != '\n' && r != '\r' })
		case CheckName(key) != "", key == "--conf" && strings.HasPrefix(value, MesosPrefix+"dispatcher."): // maybe a security setting
			return nil, &SyntaxError{Line: firstLine, Reason: `a property of the dispatcher must start its line with "spark."`}
		default:
			ignored(firstLine)
		}
	}
	return out, nil
}

// propertyBlanks are the characters that java.util.Properties treats as white space within a line.
const propertyBlanks = " \t\f"

// isContinued reports whether line continues on the next one, which it does if it ends with an odd number of
// backslashes.
func isContinued(line string) bool {
	n := len(line) - len(strings.TrimRight(line, `\`))
	return n%2 == 1
}

// parseEntry splits an entry, whose continuation lines have been joined, into its key and its value, and unescapes
// both.
func parseEntry(entry string) (key, value string, err error) {
	end := keyEnd(entry)
	rest := strings.TrimLeft(entry[end:], propertyBlanks)
	if rest != "" && (rest[0] == '=' || rest[0] == ':') {
		rest = strings.TrimLeft(rest[1:], propertyBlanks)
	}
	if key, err = unescape(entry[:end]); err != nil {
		return "", "", err
	}
	value, err = unescape(rest)
	return key, value, err
}

// keyEnd returns the index of the first unescaped separator in entry, or its length if there is none.
func keyEnd(entry string) int {
	for i := 0; i < len(entry); i++ {
		switch entry[i] {
		case '\\':
			i++
		case '=', ':', ' ', '\t', '\f':
			return i
		}
	}
	return len(entry)
}

// unescape replaces the backslash escapes in s. A backslash at the very end is kept.
func unescape(s string) (string, error) {
	if strings.IndexByte(s, '\\') < 0 {
		return s, nil
	}
	var b strings.Builder
	for i := 0; i < len(s); {
		if s[i] != '\\' || i+1 == len(s) {
			b.WriteByte(s[i])
			i++
			continue
		}
		if s[i+1] == 'u' {
			r, n, err := unicodeEscape(s[i:])
			if err != nil {
				return "", err
			}
			b.WriteRune(r)
			i += n
			continue
		}
		b.WriteByte(controlEscape(s[i+1]))
		i += 2
	}
	return b.String(), nil
}

// controlEscape returns the character that a backslash followed by c stands for.
func controlEscape(c byte) byte {
	switch c {
	case 't':
		return '\t'
	case 'n':
		return '\n'
	case 'r':
		return '\r'
	case 'f':
		return '\f'
	}
	return c
}

// unicodeEscape decodes one \uXXXX, or a surrogate pair of two, at the start of s. It returns the rune and the number
// of bytes read, which is 6 for each escape. An unpaired surrogate becomes utf8.RuneError.
func unicodeEscape(s string) (rune, int, error) {
	hi, ok := parseCodeUnit(s)
	if !ok {
		return 0, 0, fmt.Errorf(`malformed \uXXXX escape in %.6q`, s)
	}
	if utf16.IsSurrogate(hi) {
		if lo, ok := parseCodeUnit(s[6:]); ok {
			if r := utf16.DecodeRune(hi, lo); r != utf8.RuneError {
				return r, 12, nil
			}
		}
		return utf8.RuneError, 6, nil
	}
	return hi, 6, nil
}

// parseCodeUnit parses the UTF-16 code unit in a \uXXXX escape at the start of s.
func parseCodeUnit(s string) (rune, bool) {
	if len(s) < 6 || s[0] != '\\' || s[1] != 'u' {
		return 0, false
	}
	v, err := strconv.ParseUint(s[2:6], 16, 16)
	return rune(v), err == nil
}
