package redact

import (
	"math"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// Mask replaces a hidden value, as in Spark.
const Mask = "*********(redacted)"

// DefaultPattern is Spark's default pattern for the names of secrets. This package extends it to all common
// names, such as DB_PASS and api-key; see isSecretName. Any other pattern adds to these names.
var DefaultPattern = regexp.MustCompile(`(?i)secret|password|token|(?:access|account|private)[.]?key`)

// Text hides the secrets in a text: known secrets wherever they appear, values whose name matches pattern
// in any common notation, credentials in URLs and commands, and anything that looks like a key or a token.
// Everything that users can read about a driver or an application goes through it, or through Value or
// Redactor.Words, which do the same for values whose boundaries are known. An empty pattern only hides
// credentials in URLs. Redacting a text again does not change it.
func Text(pattern *regexp.Regexp, text string, known ...string) string {
	return Redactor{pattern, newDictionary(known, len(text))}.Text(text)
}

// Value redacts the value of a property or an environment variable. As in Spark, the whole value is
// hidden if its key matches pattern.
func Value(pattern *regexp.Regexp, key, value string, known ...string) string {
	return New(pattern, known).Value(key, value)
}

// Redactor redacts many texts with the same known secrets. The cost of a text doesn't depend on their number.
type Redactor struct {
	pattern *regexp.Regexp
	known   dictionary
}

// New returns a Redactor. It takes the same pattern and known secrets as Text.
func New(pattern *regexp.Regexp, known []string) Redactor {
	return Redactor{pattern, newDictionary(known, math.MaxInt32)}
}

// Text is like the function Text, with the Redactor's pattern and known secrets.
func (r Redactor) Text(text string) string { return r.redact(text, false /* words */) }

// redact hides all secrets in text. words says whether text consists of words that are separated by wordEnd.
func (r Redactor) redact(text string, words bool) string {
	if known := r.known.find(text); len(known) > 0 {
		// Hiding a known secret may also hide the name that marks another one, so look for those before and after.
		text = hide(text, append(known, find(r.pattern, text, words)...))
	}
	return hide(text, find(r.pattern, text, words))
}

// Value is like the function Value, with the Redactor's pattern and known secrets.
func (r Redactor) Value(key, value string) string {
	if value != "" && !isOff(r.pattern) && isSecretKey(r.pattern, key) {
		return Mask
	}
	first, _, _ := strings.Cut(r.redact(value, true /* words */), wordEnd)
	return first
}

// Words redacts the arguments of a command. It examines them together, because an option such as --password makes the
// next word a secret.
func (r Redactor) Words(words []string) []string {
	if len(words) == 0 {
		return []string{}
	}
	return strings.Split(r.redact(strings.Join(words, wordEnd), true /* words */), wordEnd)
}

// Secrets returns what Redactor.Words hides, possibly more than once. For user:password in a URL, it returns the
// password, both as written and decoded. A word changes the meaning of the next, so pass each field of a record separately.
func Secrets(pattern *regexp.Regexp, words []string) []string {
	secrets := secretsIn(pattern, strings.Join(words, wordEnd))
	if len(words) > 1 {
		// After a switch such as --no-password, all of token=x looks like a secret. But a text may repeat only x.
		for _, word := range words {
			secrets = append(secrets, secretsIn(pattern, word)...)
		}
	}
	return append(secrets, secretOptions(pattern, words)...)
}

// secretOptions returns the whole values of the secret options, properties and variables among words, if they resemble lists, as in
// -Dpassword=a,b=c, --password a,b=c or DB_PASSWORD=a,b=c. The rules for texts find all of any other value.
func secretOptions(pattern *regexp.Regexp, words []string) (secrets []string) {
	const delimiters = ",;& \t\n"
	for i, word := range words {
		name, value, assigned := strings.Cut(word, "=")
		if !assigned && strings.HasPrefix(name, "-") && i+1 < len(words) && !option.MatchString(words[i+1]) {
			value = words[i+1]
		}
		value = strings.TrimRight(value, delimiters)
		if !strings.ContainsAny(value, delimiters) || strings.HasPrefix(value, Mask) {
			continue
		}
		// A word that begins with a variable and has white space is a script, as in bash -c "TOKEN=a ./job".
		isVariable := variableName.MatchString(name) && !strings.ContainsAny(value, blanks)
		if (isVariable || settingName.MatchString(name)) && isSecretPair(pattern, name, value) {
			secrets = append(secrets, value)
		}
	}
	return secrets
}

var (
	// settingName matches the name of an option, or of a property with a dot.
	settingName = regexp.MustCompile(`^(?:-\S+|[\w-]+\.[\w.-]+)$`)
	// variableName matches the name of a variable in capitals.
	variableName = regexp.MustCompile(`^[A-Z\d_]+$`)
)

// isSecretPair reports whether value is a secret because it belongs to key, which may begin with -D.
func isSecretPair(pattern *regexp.Regexp, key, value string) bool {
	name := strings.TrimPrefix(key, "-D")
	return value != "" && !isOff(pattern) && isSecretName(pattern, name) && !isHarmless(pattern, name, value)
}

// SecretsOfPair returns the secrets in a property or a variable. In a text, a secret may end where another pair seems to begin, as
// in password=abc,user=x. Here, all of the value is known to belong to the key, so that is a secret too.
func SecretsOfPair(pattern *regexp.Regexp, key, value string) []string {
	secrets := secretsIn(pattern, key+"="+value)
	if isSecretPair(pattern, key, value) {
		secrets = append(secrets, value)
	}
	if strings.HasPrefix(strings.TrimSpace(value), "-") { // options, such as an executor's for Java
		// A field may be only the start of a value in quotes. The rules for texts find all of such a value.
		isQuoted := func(secret string) bool { return quoteAt(secret, 0) != "" }
		secrets = append(secrets, slices.DeleteFunc(secretOptions(pattern, strings.Fields(value)), isQuoted)...)
	}
	return secrets
}

// secretsIn returns the secrets in words that are separated by wordEnd.
func secretsIn(pattern *regexp.Regexp, text string) (secrets []string) {
	if isCustom(pattern) { // it may hide a whole URL, whose password is still a secret by itself
		secrets = secretsIn(DefaultPattern, text)
	}
	valueMode, nameMode := findInBothModes(pattern, text, true /* words */)
	for _, s := range slices.Concat(mergeSpans(valueMode), mergeSpans(nameMode)) {
		secret := text[s.from:s.to]
		if strings.HasSuffix(text[:s.from], "://") {
			_, secret, _ = strings.Cut(secret, ":")
			if plain, err := url.PathUnescape(secret); err == nil && plain != secret {
				secrets = append(secrets, plain)
			}
		}
		secrets = append(secrets, secret)
	}
	return secrets
}

// wordEnd separates the words of a command while they are searched as one text. It is NUL, which no argument of a
// process can contain. The patterns in this package write it as \x00.
const wordEnd = "\x00"

// span is the byte range [from, to) of a secret in a text.
type span struct{ from, to int }

// hide replaces the secrets in text with Mask. Spans that overlap share one Mask.
func hide(text string, secrets []span) string {
	if len(secrets) == 0 {
		return text
	}
	var out strings.Builder
	shown := 0
	for _, s := range mergeSpans(secrets) {
		out.WriteString(text[shown:s.from])
		out.WriteString(Mask)
		shown = s.to
	}
	return out.String() + text[shown:]
}

// mergeSpans returns the union of spans as a sorted list without overlaps or empty spans. It sorts its argument in
// place.
func mergeSpans(spans []span) (out []span) {
	slices.SortFunc(spans, func(a, b span) int { return a.from - b.from })
	for _, s := range spans {
		if last := len(out) - 1; last >= 0 && s.from < out[last].to {
			out[last].to = max(out[last].to, s.to)
		} else if s.from < s.to {
			out = append(out, s)
		}
	}
	return out
}

// isOff reports whether pattern disables the search by name and by shape. Credentials in URLs are still found.
func isOff(pattern *regexp.Regexp) bool { return pattern == nil || pattern.String() == "" }

// isCustom reports whether pattern is a user's own.
func isCustom(pattern *regexp.Regexp) bool { return pattern != DefaultPattern && !isOff(pattern) }

// find returns the spans of the secrets in text, in any order and possibly overlapping. words says whether text
// consists of words that are separated by wordEnd.
func find(pattern *regexp.Regexp, text string, words bool) []span {
	valueMode, nameMode := findInBothModes(pattern, text, words)
	if isCustom(pattern) { // its names change how the text around them is read
		nameMode = append(nameMode, find(DefaultPattern, text, words)...)
	}
	return append(valueMode, nameMode...)
}

// findInBothModes returns the secrets that are found with asValue, and those that are found with asName. The modes
// differ only after a secret's name and white space or a quote, so the second search is often skipped.
func findInBothModes(pattern *regexp.Regexp, text string, words bool) (valueMode, nameMode []span) {
	valueMode = findInMode(pattern, text, words, asValue)
	if len(valueMode) == 0 || !strings.ContainsAny(text, blanks+"\"'`") {
		return valueMode, nil
	}
	return valueMode, findInMode(pattern, text, words, asName)
}

// findInMode runs all searches except that for known secrets, with one parseMode.
func findInMode(pattern *regexp.Regexp, text string, words bool, mode parseMode) []span {
	bytes := bytesOf(text)
	secrets := findInURLs(text, bytes)
	if isOff(pattern) {
		return secrets
	}
	secrets = append(secrets, findByShape(text, bytes)...)
	if bytes.hasAny(separators) {
		secrets = append(secrets, findByName(pattern, text, words, mode)...)
	}
	if words {
		secrets = splitAtWordEnds(text, secrets)
		secrets = append(secrets, findWholeWords(pattern, text, secrets)...)
	}
	return secrets
}

// splitAtWordEnds splits the spans that extend over several words, such as a private key, so that hiding them preserves
// the number of words.
func splitAtWordEnds(text string, secrets []span) (out []span) {
	for _, s := range secrets {
		for at := strings.Index(text[s.from:s.to], wordEnd); at >= 0; at = strings.Index(text[s.from:s.to], wordEnd) {
			out = append(out, span{s.from, s.from + at})
			s.from += at + len(wordEnd)
		}
		out = append(out, s)
	}
	return out
}

// findWholeWords returns the words, and the values after =, that themselves match pattern, such as my-token. It skips
// options, and the words that overlap a span in found. Unless a custom pattern matches, it also skips paths, sentences and
// other structured words, which name a secret rather than being one.
func findWholeWords(pattern *regexp.Regexp, text string, found []span) (secrets []span) {
	to, covered := -len(wordEnd), 0
	found = slices.Clone(found)
	slices.SortFunc(found, func(a, b span) int { return a.from - b.from })
	for word := range strings.SplitSeq(text, wordEnd) {
		from := to + len(wordEnd)
		to = from + len(word)
		if _, value, assigned := strings.Cut(word, "="); assigned {
			word, from = value, to-len(value)
		} else if strings.HasPrefix(word, "-") {
			continue
		}
		// Advance covered to the furthest end of the spans that begin before this word ends.
		for ; len(found) > 0 && found[0].from < to; found = found[1:] {
			covered = max(covered, found[0].to)
		}
		if word == "" || covered > from {
			continue
		}
		if isCustomName(pattern, word) || isOpaqueSecret(word) {
			secrets = append(secrets, span{from, to})
		}
	}
	return secrets
}

// isOpaqueSecret reports whether a word contains a built-in name, and has none of the forms that only refer to a secret.
func isOpaqueSecret(word string) bool {
	return mayBeSecret(word) && opaque.MatchString(word) && DefaultPattern.MatchString(word) &&
		!onlyName.MatchString(word) && !shellVariable.MatchString(word)
}

var (
	// opaque matches a word without the structure of a path, a URL or a sentence.
	opaque = regexp.MustCompile(`^[\w!@#$%^&*+~-]+$`)
	// onlyName matches a word that merely names a kind of secret, such as "password", or resembles such a name.
	onlyName = regexp.MustCompile(`(?i)^(?:(?:access|refresh|id)[_-]?)?(?:secrets?|passwords?|tokens?)$|tokeni[sz]|secretar`)
)
