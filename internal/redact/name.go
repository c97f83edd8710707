package redact

import (
	"hash/maphash"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
)

// This file finds secrets by their names: it decides which names refer to secrets, and value.go finds the value that
// follows such a name. Regular expressions are slow, so two cheap filters run first.

// keyKinds are the words that make a following "key" a secret.
var keyKinds = []string{"api", "access", "account", "private", "auth", "signing", "encryption", "shared", "master", "ssh"}

var (
	// commonSecretName matches common names of secrets, in the form that nameWords returns.
	commonSecretName = regexp.MustCompile(`secret|passw(?:or)?d|pass_?phrase|passcode|token|credential|(?:pass|pwd|_pw|_creds?|_cookie)\d*_|` +
		`(?:` + strings.Join(keyKinds, "|") + `)_?key`)
	// nonSecretName matches names that only resemble a secret's, such as "tokenizer", or that refer to a secret's
	// location or type, such as "password_file". It also expects the form that nameWords returns.
	nonSecretName = regexp.MustCompile(`tokeni[sz]|secretar|_(?:max|min|num|new)_(?:\w+_)?tokens_|(?:by|com|tres)pass_|` +
		`_(?:file|path|dir|ur[il]|type|provider|class|exception|error|ttl|timeout|enabled|length|limit|stdin)_$`)
	// className matches a Java class with its package.
	className = regexp.MustCompile(`^(?:[\w$]+\.)+[A-Z][\w$]*$`)
	// harmlessValue matches values that are never secret, whatever their name, and placeholders for variables.
	harmlessValue = regexp.MustCompile(`(?i)^(?:true|false|null|none|nil|yes|no|\{\{\w+\}\}|` + regexp.QuoteMeta(Mask) + `)$`)
	// shellVariable matches a reference to a shell variable.
	shellVariable = regexp.MustCompile(`^\$(?:\{\w+\}|\w+)$`)
	// previousField matches the text before a field of a connection string or of a URL's query. nextField matches a field's value
	// and the key of the next field.
	previousField = regexp.MustCompile(`(?:\?|(?:=[^;&\n\x00]*|\})[;&][; \t]*)$`)
	nextField     = regexp.MustCompile(`^[^\s\x00]*[ \t]*[;&][; \t]*(?:(?:[A-Z]\w*|user|data|initial) )*\w+ *=`)
	// connectionKey matches a key that tells a connection string from a list of shell variables.
	connectionKey = regexp.MustCompile(`(?i)\b(?:uid|logonid|user ?(?:id|name)?|dsn|dbq|driver|server|host(?:name)?|database|data source) ?=`)
	// unfinishedURL matches a text that ends within a URL.
	unfinishedURL = regexp.MustCompile(`://[^\s\x00]*$`)
	// numericValue matches a value that begins with a number.
	numericValue = regexp.MustCompile(`^[\d.]+(?:[,\s].*)?$`)
)

// isSecretName reports whether a name in free text refers to a secret. For the built-in names, it is stricter than
// isSecretKey, because it excludes what nonSecretName matches.
func isSecretName(pattern *regexp.Regexp, name string) bool {
	return isCustomName(pattern, name) || (isCommonName(name) && !nonSecretName.MatchString(nameWords(name)))
}

// isSecretKey reports whether key, the name of a property or an environment variable, refers to a secret. As in Spark,
// a match anywhere in the key is enough.
func isSecretKey(pattern *regexp.Regexp, key string) bool {
	return isCustomName(pattern, key) || isCommonName(key)
}

// isCustomName reports whether a user's own pattern matches name. Such a pattern adds to the built-in names.
func isCustomName(pattern *regexp.Regexp, name string) bool {
	return pattern != DefaultPattern && pattern.MatchString(name)
}

// isCommonName reports whether key contains one of the built-in names of secrets.
func isCommonName(key string) bool {
	if !mayBeSecret(key) {
		return false
	}
	slot := &recentNames[maphash.String(nameSeed, key)%uint64(len(recentNames))]
	if known := slot.Load(); known != nil && known.name == key {
		return known.isCommon
	}
	words := nameWords(key)
	isCommon := mayBeCommonName(words) && commonSecretName.MatchString(words)
	if len(key) <= maxCachedName {
		slot.Store(&judgedName{strings.Clone(key), isCommon})
	}
	return isCommon
}

// judgedName is a result of isCommonName.
type judgedName struct {
	name     string
	isCommon bool
}

// maxCachedName is the length of the longest name in recentNames, in bytes.
const maxCachedName = 100

var (
	// recentNames is a cache by the hash of the name, because a cluster's jobs have the same few secret properties.
	recentNames [512]atomic.Pointer[judgedName]
	nameSeed    = maphash.MakeSeed()
)

// mayBeCommonName is the second filter before commonSecretName, and takes the result of nameWords. The regular
// expression takes microseconds, and many ordinary properties pass mayBeSecret, such as those with "mapreduce" or
// "keytab".
func mayBeCommonName(words string) bool {
	has := func(word string) bool { return strings.Contains(words, word) }
	return slices.ContainsFunc([]string{"secret", "pass", "pw", "token", "cred", "cookie"}, has) ||
		(has("key") && slices.ContainsFunc(keyKinds, has))
}

// mayBeSecret is the first filter before commonSecretName: every name that it matches contains one of the letter
// sequences below, in either case. Setting the bit 0x20 turns an ASCII letter into lower case.
func mayBeSecret(name string) bool {
	for i := 0; i+1 < len(name); i++ {
		next := byte('_')
		if i+2 < len(name) {
			next = name[i+2] | 0x20
		}
		switch [3]byte{name[i] | 0x20, name[i+1] | 0x20, next} {
		case [3]byte{'s', 'e', 'c'}, [3]byte{'p', 'a', 's'}, [3]byte{'t', 'o', 'k'},
			[3]byte{'k', 'e', 'y'}, [3]byte{'r', 'e', 'd'}, [3]byte{'c', 'o', 'o'}:
			return true
		}
		if name[i]|0x20 == 'p' && name[i+1]|0x20 == 'w' {
			return true
		}
	}
	return false
}

// nameWords splits name into words, at punctuation and at camelCase boundaries, and returns them in lower case, each
// between underscores. For example, -DdbPass becomes _ddb_pass_.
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
		case c >= 'a' && c <= 'z', c >= '0' && c <= '9':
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

// isNameByte reports whether c can be part of the name of a property, a variable or an option.
func isNameByte(c byte) bool {
	return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '_' || c == '-' || c == '.'
}

// parseMode says how to interpret the word that follows a secret's name after white space. The word is ambiguous, and
// each mode finds secrets that the other misses.
type parseMode int

const (
	asValue parseMode = iota // it is only the value, and the search continues after it
	asName                   // it may also be the next name, as in --no-password --db.token x
)

// findByName returns the spans of the values that follow the name of a secret. words says whether text consists of
// words that are separated by wordEnd.
func findByName(pattern *regexp.Regexp, text string, words bool, mode parseMode) (secrets []span) {
	s := scanner{text: text, lastTag: strings.LastIndexByte(text, '<')}
	covered := 0 // the end of the values so far
	for i := 0; i < len(text); i++ {
		if !isNameByte(text[i]) {
			continue
		}
		end := i
		for end < len(text) && isNameByte(text[end]) {
			end++
		}
		if name := text[i:end]; isSecretName(pattern, name) && !isPasswdVolume(text, i) {
			v := s.valueOf(i, end, words)
			if v.from < v.to && (!isHarmless(pattern, name, text[v.from:v.to]) || isODBCPassword(text, span{i, end}, v)) {
				secrets = append(secrets, v)
				if mode == asName { // only in one mode, so that Secrets also returns the shorter value and the secrets after it
					secrets = append(secrets, s.unclosedString(v.from, words))
				}
				// Skip the value, unless it may itself be a name. A value within an earlier one is always skipped,
				// because searching nested values would take quadratic time.
				if mode == asValue || v.from < covered || !strings.ContainsAny(text[end:v.from], blanks) {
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

// ZooKeeperLogin matches a zk:// URL up to the end of its password, which may contain any character.
var ZooKeeperLogin = regexp.MustCompile(`(?s)zk://.*@`)

// passwdVolume matches the rest of a volume such as /etc/passwd:/etc/passwd:ro, from either "passwd" to the end of the next field.
var passwdVolume = regexp.MustCompile(`^passwd:(?:/etc/passwd|r[ow])(?:[\s\x00,:"']|$)`)

// isPasswdVolume reports whether the name that begins at the given offset is the list of users in a container's volume.
func isPasswdVolume(text string, at int) bool {
	return strings.HasSuffix(text[:at], "/etc/") && passwdVolume.MatchString(text[at:])
}

// isHarmless reports whether value may be shown although it follows the name of a secret.
func isHarmless(pattern *regexp.Regexp, name, value string) bool {
	if len(value) > maxHarmlessLen {
		return false
	}
	return harmlessValue.MatchString(value) ||
		(shellVariable.MatchString(value) && isSecretName(pattern, value)) || // $DB_PASSWORD
		(strings.Contains(strings.ToLower(name), "tokens") && numericValue.MatchString(value)) || // --max-tokens 512
		isWorkingDirectory(name, value)
}

// maxHarmlessLen is the length of the longest harmless value. The search continues inside such a value, so without a limit, it could
// take quadratic time.
const maxHarmlessLen = 1024

// isWorkingDirectory reports whether a variable looks like a shell's working directory.
func isWorkingDirectory(name, value string) bool {
	return (name == "PWD" || name == "OLDPWD") && strings.HasPrefix(value, "/")
}

// isODBCPassword reports whether what looks like a working directory is a field of a connection string, such as UID=a;PWD=/b.
func isODBCPassword(text string, name, value span) bool {
	if text[name.from:name.to] != "PWD" || text[value.from] != '/' {
		return false
	}
	before, after := text[max(0, name.from-maxFieldLen):name.from], text[value.from:min(value.to+maxFieldLen, len(text))]
	isField := previousField.MatchString(before) || nextField.MatchString(after) || nextField.MatchString(after[value.to-value.from:])
	after = strings.Replace(after, " ; USER=", "", 1) // in sudo's log, this follows a working directory
	return isField && (connectionKey.MatchString(before+" "+after) || unfinishedURL.MatchString(before))
}

// maxFieldLen is how far isODBCPassword looks in each direction.
const maxFieldLen = 256
