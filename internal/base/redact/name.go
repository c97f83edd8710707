package redact

import (
	"regexp"
	"slices"
	"strings"
)

// keyKinds are the words that make a following "key" a secret.
var keyKinds = []string{"api", "access", "account", "private", "auth", "signing", "encryption", "shared", "master", "ssh"}

var (
	// usualName matches common names of secrets, in the form that nameWords returns.
	usualName = regexp.MustCompile(`secret|passw(?:or)?d|pass_?phrase|passcode|token|credential|(?:pass|pwd|_pw|_creds?|_cookie)\d*_|` +
		`(?:` + strings.Join(keyKinds, "|") + `)_?key`)
	// otherName matches names that only look like a secret's, or that refer to its location or type.
	otherName = regexp.MustCompile(`tokeni[sz]|secretar|_(?:max|min|num|new)_(?:\w+_)?tokens_|(?:by|com|tres)pass_|_(?:file|path|dir|ur[il]|type|provider|class|exception|error|ttl|timeout|enabled|length|limit|stdin)_$`)
	// className matches a Java class with its package.
	className = regexp.MustCompile(`^(?:[\w$]+\.)+[A-Z][\w$]*$`)
	// harmless matches values that are never secret, whatever their name, and placeholders for variables.
	harmless = regexp.MustCompile(`(?i)^(?:true|false|null|none|nil|yes|no|\{\{\w+\}\}|` + regexp.QuoteMeta(Mask) + `)$`)
	variable = regexp.MustCompile(`^\$(?:\{\w+\}|\w+)$`)
	number   = regexp.MustCompile(`^[\d.]+(?:[,\s].*)?$`)
)

// secretName reports whether a name in a text refers to a secret.
func secretName(pattern *regexp.Regexp, name string) bool {
	return secretKey(pattern, name) && (pattern != DefaultPattern || !otherName.MatchString(nameWords(name)))
}

// secretKey reports whether a property or an environment variable is a secret. As in Spark, a match anywhere
// in the key is enough. A custom pattern replaces the built-in names.
func secretKey(pattern *regexp.Regexp, key string) bool {
	if pattern != DefaultPattern {
		return pattern.MatchString(key)
	}
	if !mayBeSecret(key) {
		return false
	}
	words := nameWords(key)
	return mayBeUsual(words) && usualName.MatchString(words)
}

// mayBeUsual is a second filter, for what nameWords returns. The pattern takes microseconds, and many ordinary
// properties pass the first filter, such as those with "mapreduce" or "keytab".
func mayBeUsual(words string) bool {
	has := func(word string) bool { return strings.Contains(words, word) }
	return slices.ContainsFunc([]string{"secret", "pass", "pw", "token", "cred", "cookie"}, has) || has("key") && slices.ContainsFunc(keyKinds, has)
}

// mayBeSecret is a fast filter: every name that usualName matches contains one of these sequences.
func mayBeSecret(name string) bool {
	for i := 0; i+1 < len(name); i++ {
		next := byte('_')
		if i+2 < len(name) {
			next = name[i+2] | 0x20
		}
		switch [3]byte{name[i] | 0x20, name[i+1] | 0x20, next} {
		case [3]byte{'s', 'e', 'c'}, [3]byte{'p', 'a', 's'}, [3]byte{'t', 'o', 'k'}, [3]byte{'k', 'e', 'y'}, [3]byte{'r', 'e', 'd'}, [3]byte{'c', 'o', 'o'}:
			return true
		}
		if name[i]|0x20 == 'p' && name[i+1]|0x20 == 'w' {
			return true
		}
	}
	return false
}

// nameWords returns the words of a name in lower case, each between underscores: -DdbPass is _ddb_pass_.
func nameWords(name string) string {
	out := make([]byte, 1, len(name)+8)
	out[0] = '_'
	for i := range len(name) {
		c := name[i]
		switch {
		case c >= 'A' && c <= 'Z':
			if i > 0 && name[i-1] >= 'a' && name[i-1] <= 'z' {
				out = append(out, '_')
			}
			out = append(out, c|0x20)
		case c >= 'a' && c <= 'z' || c >= '0' && c <= '9':
			out = append(out, c)
		case out[len(out)-1] != '_':
			out = append(out, '_')
		}
	}
	if out[len(out)-1] != '_' {
		out = append(out, '_')
	}
	return string(out)
}

func isNameByte(c byte) bool {
	return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '_' || c == '-' || c == '.'
}

// reading says how to understand the word after a secret's name. Each reading finds secrets that the other misses.
type reading int

const (
	asValue reading = iota
	asName          // it may also be the next name, as in --no-password --db.token x
)

// byName returns the values that follow the name of a secret.
func byName(pattern *regexp.Regexp, text string, words bool, next reading) (secrets []span) {
	s := scan{text: text}
	covered := 0 // the end of the values so far
	for i := 0; i < len(text); i++ {
		if !isNameByte(text[i]) {
			continue
		}
		end := i
		for end < len(text) && isNameByte(text[end]) {
			end++
		}
		if name := text[i:end]; secretName(pattern, name) {
			v := s.valueOf(i, end, words)
			if v.from < v.to && !isHarmless(pattern, name, text[v.from:v.to]) {
				secrets = append(secrets, v)
				// Searching the values within a value would take quadratic time.
				if next == asValue || v.from < covered || !strings.ContainsAny(text[end:v.from], blanks) {
					end = max(end, v.to)
				}
				covered = max(covered, v.to)
			}
		}
		i = end - 1 // the byte at end may begin a name
		if end < len(text) && !isNameByte(text[end]) {
			i = end
		}
	}
	return secrets
}

func isHarmless(pattern *regexp.Regexp, name, value string) bool {
	return harmless.MatchString(value) ||
		variable.MatchString(value) && secretName(pattern, value) || // $DB_PASSWORD
		strings.Contains(strings.ToLower(name), "tokens") && number.MatchString(value) || // --max-tokens 512
		strings.HasSuffix(name, "PWD") && len(name) <= len("OLDPWD") && strings.HasPrefix(value, "/") // a shell's working directory
}
