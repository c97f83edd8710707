package redact

import (
	"regexp"
	"strings"
	"unicode"
)

// This file finds the value that follows the name of a secret. The notation of the text is unknown: it may be a shell
// command, JSON, YAML, XML, SQL, source code or a URL. valueOf infers the notation from what surrounds the name, and
// valueAt finds where the value ends.

// These patterns match at the start of the text that follows a name. wordEnd counts as whitespace.
// Each has a single ^, because regexp searches the whole text for a pattern such as ^a|^b.
var (
	// assigns matches what stands between a name and its value: = and : with quotes around the name, as in
	// JSON, YAML, properties and commands; the arrows of Python, Scala and Ruby; and %3D in a URL.
	assigns = regexp.MustCompile(`^(?:\\*["'` + "`" + `])?[\])]*(?:[ \t\x00]+(?:[=-]>|:=|==?|:)[ \t\x00]+|[ \t]*:[ \t\x00]*|[ \t]*(?:[=-]>|:=|==?)[ \t]*|%3[AaDd])`)
	// pairs matches ("name", "value"), setPassword("value") and SQL's PASSWORD 'value', up to the quote.
	pairs = regexp.MustCompile(`^(?:\(|\\*["'][ \t]*,[ \t\x00]*|[ \t\x00]+)(\\*["'])`)
	// element matches what follows <name> in XML, and <name>name</name><value> in Hadoop's files.
	element = regexp.MustCompile(`^(?:</name>\s*<value)?>([^<]*)<`)
	// inFile matches what follows a key in spark-defaults.conf.
	inFile = regexp.MustCompile(`^[ \t]+[^\s=:]+[ \t]*(?:[\r\n]|$)`)
	// nextWord matches what stands between an option and its value.
	nextWord = regexp.MustCompile(`^(?:\\*["'])?(?:[ \t\x00]|\\\n)+`)
	// option matches another option instead of the value.
	option = regexp.MustCompile(`^["']?--?[A-Za-z][\w-]*(?:[\s\x00=]|$)`)
	// operator matches a shell operator instead of the value.
	operator = regexp.MustCompile(`^[|;&<>]+(?:[\s\x00]|$)`)
	// nextAssignment matches the beginning of another assignment, after a delimiter.
	nextAssignment = regexp.MustCompile(`^(?:[,;&\s]+["'\\{]*[A-Za-z][\w.-]*["'\\]*[ \t]*(?:=|:[^/])|[,;&]?\s*(?:\x00|$)|,\w+://)`)
	// quoteAndDelimiter matches a quote that closes a string, and what follows that string in a list or a command.
	quoteAndDelimiter = regexp.MustCompile(`^\\*["'][ \t]*[,;:)\]}>&|]`)
)

// valueOf returns the span of the value that follows the name s.text[from:to], or an empty span. words says whether the
// text consists of words that are separated by wordEnd. Successive calls must pass the names from left to right.
func (s *scanner) valueOf(from, to int, words bool) span {
	text, before := s.text, &s.before
	before.extend(text[:from])
	line, rest := text[max(before.newline, before.wordEnd):from], text[to:]
	if strings.HasSuffix(text[:from], "nexpected ") { // as in a parser's "Unexpected token: x"
		return span{}
	}
	// An assignment, as in name=value or "name": "value".
	if m := assigns.FindStringIndex(rest); m != nil {
		value := to + m[1]
		switch {
		case strings.HasPrefix(rest, "://"), strings.HasPrefix(rest, "::"):
			return span{}
		case strings.HasPrefix(rest, ": ") && className.MatchString(text[from:to]):
			return span{} // an exception and its message
		}
		term := endsAtBlank
		inURLQuery := min(before.scheme, before.question) > max(before.blank, before.wordEnd)
		switch {
		case strings.TrimRight(line, " \t-\"'") == "" && text[value-1] == ' ' && text[value-2] == ':': // YAML
			if end := yamlBlockEnd(text[:s.endOfWord(value)], from, value); end > 0 {
				return span{value, end}
			}
			term = endsAtLine
		case inURLQuery:
			term = endsInURL
		case words && before.blank <= before.wordEnd: // the word has no white space before the name
			term = endsAtNext
		}
		return s.valueAt(value, term)
	}
	// A quoted argument, as in ("name", "value").
	if m := pairs.FindStringSubmatchIndex(rest); m != nil && !strings.HasPrefix(text[from:], "-") {
		return s.valueAt(to+m[2], endsAtBlank)
	}
	// An XML element.
	if from > 0 && to <= s.lastTag && (text[from-1] == '<' || text[from-1] == '>') {
		if m := element.FindStringSubmatchIndex(rest); m != nil {
			return span{to + m[2], to + m[3]}
		}
	}
	// A line of spark-defaults.conf: a key with a dot, white space, and the value.
	if strings.TrimRightFunc(line, unicode.IsSpace) == "" && strings.Contains(text[from:to], ".") &&
		inFile.MatchString(rest) && !className.MatchString(text[from:to]) {
		return s.valueAt(to+len(rest)-len(strings.TrimLeft(rest, " \t")), endsAtLine)
	}
	// An option whose value is the next word, as in --password value.
	if m := nextWord.FindStringIndex(rest); m != nil && text[from] == '-' &&
		!option.MatchString(rest[m[1]:]) && !operator.MatchString(rest[m[1]:]) {
		if strings.Contains(rest[:m[1]], wordEnd) {
			return s.valueAt(to+m[1], endsAtNext)
		}
		return s.valueAt(to+m[1], endsAtBlank)
	}
	return span{}
}

// yamlBlockEnd returns the end of a YAML block scalar that starts at i with | or >, or 0 if there is none. keyStart is the
// index of the block's key. The block consists of the following lines that are blank or indented more than the key.
func yamlBlockEnd(text string, keyStart, i int) (end int) {
	first, _, more := strings.Cut(text[i:], "\n")
	if !more || strings.Trim(first, "|>+-0123456789 \t\r") != "" || strings.IndexAny(first, "|>") != 0 {
		return 0
	}
	indent := keyStart - strings.LastIndexAny(text[:keyStart], "\n\x00") - 1
	end = i + len(first)
	for line := range strings.Lines(text[end+1:]) {
		if strings.TrimSpace(line) != "" && len(line)-len(strings.TrimLeft(line, " \t")) <= indent {
			break
		}
		end += len(line)
	}
	if end == len(text)-1 && text[end] != '\n' { // the last line has no newline
		end++
	}
	return end
}

// terminator says what ends a value that is not in quotes.
type terminator int

const (
	endsAtBlank terminator = iota // at white space
	endsInURL                     // also at &, # and <
	endsAtNext                    // at another assignment or option, so the value may contain white space
	endsAtLine                    // only at the end of the line
)

// valueAt returns the span of the value that begins at i. A value in quotes ends at the closing quote, and the span
// excludes the quotes. A list or an object ends after its closing bracket. Any other value ends as term says, or at a
// bracket or quote that closes the text around it.
func (s *scanner) valueAt(i int, term terminator) span {
	text := s.text
	if quote := quoteAt(text, i); quote != "" {
		end := closingQuote(text, i+len(quote), quote)
		if after := end + len(quote); end >= 0 && (after >= len(text) || isBoundary(text[after:])) {
			return span{i + len(quote), end}
		}
	}
	if end := s.bracketEnd(i); end > 0 && (end == len(text) || isBoundary(text[end:])) {
		return span{i, end}
	}
	var counts [256]int // of the bytes in text[i:counted]
	counted := i
	j := i
	for ; j < len(text); j++ {
		c := text[j]
		if c == 0 || c == '\r' || (c == '\n' && term != endsAtNext) {
			return span{i, j}
		}
		if term == endsAtLine {
			continue
		}
		switch c {
		case ' ', '\t', '\n':
			if term != endsAtNext {
				return span{i, j}
			}
			if !amidDelimiters(text, j) &&
				(nextAssignment.MatchString(text[j:]) || option.MatchString(strings.TrimLeft(text[j:], " \t\n"))) {
				return span{i, j}
			}
		case ',', ';', '&':
			if (c == '&' && term == endsInURL) || (!amidDelimiters(text, j) && nextAssignment.MatchString(text[j:])) {
				return span{i, j}
			}
		case '#', '<':
			if term == endsInURL {
				return span{i, j}
			}
		case ')', ']', '}', '>':
			opener := `([{<`[strings.IndexByte(`)]}>`, c)]
			// The bracket ends the value only if it was opened before the value.
			for ; counted < j; counted++ {
				counts[text[counted]]++
			}
			if counts[opener] <= counts[c] && s.occursBefore(i, opener) && s.isCloser(j) {
				return span{i, j}
			}
		case '\\', '"', '\'', '`':
			quote := quoteAt(text, j)
			switch {
			case quote == "": // skip the backslashes, and after an odd number, the character that they escape
				run := len(text[j:]) - len(strings.TrimLeft(text[j:], `\`))
				j += run + run%2 - 1
			case s.isCloser(j) && s.isQuoted(i, quote): // it closes a quote that was opened before the value
				return span{i, j}
			case len(quote) > 1: // an escaped quote
				j += len(quote) - 1
			default: // a quoted part of a word
				if end := closingQuote(text, j+len(quote), quote); end >= 0 {
					j = end + len(quote) - 1
				}
			}
		}
	}
	return span{i, min(j, len(text))}
}

// unclosedString returns the span of a value that begins at i with a quote that is never closed, or an empty span. In Spark's Java
// options, such a value extends to the end of the word. In free text, it ends with its line.
func (s *scanner) unclosedString(i int, words bool) span {
	text, quote := s.text, quoteAt(s.text, i)
	if quote == "" || i < s.unclosedEnd || quoteAt(text, i-1) != "" {
		return span{}
	}
	rest := text[i+len(quote):]
	if rest == "" || closingQuote(rest, 0, quote) >= 0 || s.isQuoted(i, quote) {
		return span{}
	}
	// isQuoted misses a string with a prefix, as in f"token="+t or -d"token="$T. What follows the quote shows that it closes one.
	if (isBoundary(rest) || strings.IndexByte("+.$", rest[0]) >= 0) && s.occursBefore(i, quote[len(quote)-1]) {
		return span{}
	}
	ends := "\r\n" + wordEnd
	if words {
		ends = wordEnd
	}
	s.unclosedEnd = i + len(beforeAny(text[i:], ends))
	return span{i, s.unclosedEnd}
}

// quoteAt returns the quote at i with the backslashes before it, or "".
func quoteAt(text string, i int) string {
	end := i
	for end < len(text) && text[end] == '\\' {
		end++
	}
	if end < len(text) && strings.IndexByte("\"'`", text[end]) >= 0 {
		return text[i : end+1]
	}
	return ""
}

// closingQuote returns the index of the quote that closes a string whose content begins at i, or -1 if the word ends
// first. quote includes the backslashes that escape it. A quote with a different number of backslashes is part of the
// value, unless the extra ones are escaped backslashes at the value's end.
func closingQuote(text string, i int, quote string) int {
	depth := len(quote) - 1 // the number of backslashes in quote
	for run := 0; i < len(text); i++ {
		switch text[i] {
		case 0:
			return -1
		case '\\':
			run++
			continue
		case quote[depth]:
			// At this level of escaping, a literal backslash is written as 2*(depth+1) backslashes.
			if run%(2*(depth+1)) == depth {
				return i - depth
			}
		}
		run = 0
	}
	return -1
}

// isBoundary reports whether a quoted value ends where rest begins. In a shell, a word can continue after a
// closing quote.
func isBoundary(rest string) bool {
	return strings.IndexByte(" \t\r\n\x00,;:&|)]}>\"'`\\<", rest[0]) >= 0 && !strings.HasPrefix(rest, `\'`)
}
