package redact

import "strings"

// scanner finds the values of secrets in one text; see valueOf and valueAt. To delimit a value, it needs context, such
// as whether a quote is open. It caches that context as it moves forward, because reading the text again for each value
// would take quadratic time.
type scanner struct {
	text     string
	before   preceding
	brackets map[int]int           // the ends of lists and objects, by their start; nil until needed
	quotes   map[string]quoteState // by the quote, with the backslashes that escape it
	first    map[byte]int          // the index of the first occurrence of an opening bracket, or -1; nil until needed
	lastTag  int                   // the index of the last "<", or -1
	closers  span                  // the run of punctuation that isCloser has read last
	wordEnd  int                   // the last result of endOfWord

	unclosedEnd int // the end of the last span that unclosedString has found
}

// endOfWord returns the index of the first wordEnd from i on, or the length of the text. i must not decrease from call to call.
func (s *scanner) endOfWord(i int) int {
	if s.wordEnd < i {
		word, _, _ := strings.Cut(s.text[i:], wordEnd)
		s.wordEnd = i + len(word)
	}
	return s.wordEnd
}

// occursBefore reports whether c occurs in the text before end.
func (s *scanner) occursBefore(end int, c byte) bool {
	if s.first == nil {
		s.first = make(map[byte]int)
	}
	if _, known := s.first[c]; !known {
		s.first[c] = strings.IndexByte(s.text, c)
	}
	return s.first[c] >= 0 && s.first[c] < end
}

// isCloser reports whether the quote or bracket at j can close the text around a value: the rest of its word is punctuation, or it is
// a quote before a delimiter.
func (s *scanner) isCloser(j int) bool {
	if j < s.closers.from || j >= s.closers.to {
		s.closers = span{j, len(s.text) - len(strings.TrimLeft(s.text[j:], ")]}>,;.:'\"`\\"))}
	}
	rest := s.text[s.closers.to:]
	return rest == "" || strings.Contains(blanks, rest[:1]) || quoteAndDelimiter.MatchString(s.text[j:])
}

// amidDelimiters reports whether text[j] is in a run of delimiters, after its start and far from its end. nextAssignment reads to the
// end of the run, so trying it there would take quadratic time.
func amidDelimiters(text string, j int) bool {
	const far = 16
	return j > 0 && j+far <= len(text) && strings.TrimLeft(text[j-1:j+far], ",;& \t\n\f") == ""
}

// preceding summarizes the text before a position, so that valueOf need not search backward.
type preceding struct {
	length int // the position: how many bytes have been summarized
	// Each of these is the index after the last occurrence of white space, a newline, wordEnd, "://" and "?", or 0 if
	// there is none.
	blank, newline, wordEnd, scheme, question int
}

// extend moves the position forward to the end of text, which must begin with the text summarized so far.
func (p *preceding) extend(text string) {
	for p.length < len(text) {
		p.length++
		switch text[p.length-1] {
		case ' ', '\t':
			p.blank = p.length
		case '\n':
			p.blank, p.newline = p.length, p.length
		case wordEnd[0]:
			p.wordEnd = p.length
		case '?':
			p.question = p.length
		case '/':
			if strings.HasSuffix(text[:p.length], "://") {
				p.scheme = p.length
			}
		}
	}
}

// bracketEnd returns the index after the bracket that closes the list or object at i, or 0 if there is none in the same
// word. The first call that needs it pairs up all brackets of the text, without regard to their kind.
func (s *scanner) bracketEnd(i int) int {
	if i >= len(s.text) || (s.text[i] != '[' && s.text[i] != '{') {
		return 0
	}
	if s.brackets == nil {
		s.brackets = make(map[int]int)
		var open []int
		for j := range len(s.text) {
			switch s.text[j] {
			case wordEnd[0]:
				open = open[:0]
			case '[', '{':
				open = append(open, j)
			case ']', '}':
				if last := len(open) - 1; last >= 0 {
					s.brackets[open[last]], open = j+1, open[:last]
				}
			}
		}
	}
	return s.brackets[i]
}

// quoteState records how far isQuoted has read for one kind of quote, and whether that quote is open there.
type quoteState struct {
	at   int
	open bool
}

// isQuoted reports whether quote has been opened, and not closed, before end in the same line and word. A quote
// directly after a name is taken for an apostrophe, and opens nothing. Each call resumes where the previous one for
// this quote has stopped, unless end lies before that.
func (s *scanner) isQuoted(end int, quote string) bool {
	text, state := strings.TrimRight(s.text[:end], `\`), s.quotes[quote]
	if state.at > len(text) {
		state = quoteState{}
	}
	for state.at < len(text) {
		// text[i:last+1] is one character with the backslashes before it. text doesn't end with a backslash, so last
		// stays in range.
		i, last := state.at, state.at
		for text[last] == '\\' {
			last++
		}
		switch {
		case text[last] == '\n' || text[last] == wordEnd[0]:
			state.open = false
		case text[i:last+1] == quote && (state.open || i == 0 || !isNameByte(text[i-1])):
			state.open = !state.open
		}
		state.at = last + 1
	}
	if s.quotes == nil {
		s.quotes = make(map[string]quoteState)
	}
	s.quotes[quote] = state
	return state.open
}
