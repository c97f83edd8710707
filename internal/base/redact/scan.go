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

// valueSoFar summarizes the part of a value that valueAt has read.
type valueSoFar struct {
	end    int      // the index up to which counts are complete
	counts [256]int // how often each byte occurs
	run    span     // the last run of punctuation
}

// punctuation has the characters that the patterns nextAssignment and closers skip.
const punctuation = ",;& \t\n\f\r)]}>{.:'\"`\\"

// runMargin is how near to the start or the end of a run of punctuation a value can end.
const runMargin = 16

// advance moves to the index j of text, and reports whether the value may end there. It may not in the middle of a long run of
// punctuation: the patterns read to the end of the run, so trying them at each of its positions would take quadratic time.
func (v *valueSoFar) advance(text string, j int) (mayEnd bool) {
	for ; v.end < j; v.end++ {
		v.counts[text[v.end]]++
	}
	if j >= v.run.to && strings.IndexByte(punctuation, text[j]) >= 0 {
		v.run = span{j, len(text) - len(strings.TrimLeft(text[j:], punctuation))}
	}
	return j-v.run.from < runMargin || v.run.to-j <= runMargin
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
