package redact

import (
	"math/rand/v2"
	"regexp"
	"regexp/syntax"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestPrecedingAgreesWithSearchingBackwards(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	parts := []string{"a", " ", "\t", "\n", wordEnd, "?", ":", "/", "://"}
	for range 500 {
		text, got := "", preceding{}
		for range 20 {
			if text += parts[random.IntN(len(parts))]; random.IntN(2) == 0 {
				continue
			}
			after := func(anyOf string) int { return strings.LastIndexAny(text, anyOf) + 1 }
			want := preceding{length: len(text), blank: after(" \t\n"), newline: after("\n"), wordEnd: after(wordEnd), question: after("?")}
			if at := strings.LastIndex(text, "://"); at >= 0 {
				want.scheme = at + len("://")
			}
			if got.extend(text); got != want {
				t.Fatalf("%q: got %+v, want %+v", text, got, want)
			}
		}
	}
}

func TestAScanAgreesWithReadingAgain(t *testing.T) {
	bracket := func(text string, i int) int {
		for j, open := i, 0; j < len(text) && text[j] != 0; j++ {
			if open += strings.Count("[{", text[j:j+1]) - strings.Count("]}", text[j:j+1]); open == 0 {
				return j + 1
			}
		}
		return 0
	}
	isQuoted := func(text, quote string) (open bool) {
		text = text[strings.LastIndexAny(text, "\n\x00")+1:]
		for i := 0; i < len(text); i += max(len(quoteAt(text, i)), 1) {
			if quoteAt(text, i) == quote && (open || i == 0 || !isNameByte(text[i-1])) {
				open = !open
			}
		}
		return open
	}
	random := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		const characters = "a \n\x00[{]}\\\\\"\"'"
		var s scanner
		for range 24 {
			s.text += string(characters[random.IntN(len(characters))])
		}
		for range 24 {
			i, quote := random.IntN(len(s.text)), []string{`"`, `'`, `\"`}[random.IntN(3)]
			if got := s.isQuoted(i, quote); got != isQuoted(s.text[:i], quote) {
				t.Fatalf("%q, %s at %d: got %t", s.text, quote, i, got)
			}
			if got := s.bracketEnd(i); strings.Contains("[{", s.text[i:i+1]) && got != bracket(s.text, i) {
				t.Fatalf("%q, bracket at %d: got %d", s.text, i, got)
			}
		}
	}
}

// If this took quadratic time, each of these texts would take minutes, and the test would time out.
func TestAValueWithALongRunOfPunctuationIsHidden(t *testing.T) {
	for _, unit := range []string{",", " ", "\n", ")", `"`, `\"`, "]'", ", "} {
		text := "(password=a" + strings.Repeat(unit, 30_000) + "!!hunter2"
		assert.Equal(t, "the word with a run of "+unit, New(DefaultPattern, nil).Words([]string{text})[0], "(password="+Mask)
	}
}

func TestAQuoteInALongRunOfPunctuationEndsAValue(t *testing.T) {
	run := strings.Repeat(")", 20)
	text := `f("password=a;"` + run + ` --token "hunter2 x9z"`
	assert.Equal(t, "the text", Text(DefaultPattern, text), `f("password=`+Mask+`"`+run+` --token "`+Mask+`"`)
}

// These would take minutes too.
func TestManyNamesOfSecretsAreReadOnce(t *testing.T) {
	elements := strings.Repeat("token>", 30_000)
	assert.Equal(t, "names without values are unchanged", Text(DefaultPattern, elements) == elements, true)
	assert.Equal(t, "nested parameters", Text(DefaultPattern, strings.Repeat("?key=", 30_000)), "?key="+Mask)
	assert.Equal(t, "nested commands", Text(DefaultPattern, strings.Repeat(`mysql -pa\\""`, 20_000)), "mysql -p"+Mask)
}

func TestAVeryLongValueIsNeverHarmless(t *testing.T) {
	assert.Equal(t, "the text", Text(DefaultPattern, strings.Repeat("-tokens=1,", 1000)), "-tokens="+Mask+",")
}

// These patterns are tried at many positions, so searching the rest of the text would take quadratic time.
func TestPatternsForValuesAreAnchored(t *testing.T) {
	for _, pattern := range []*regexp.Regexp{assigns, pairs, element, inFile, nextWord, option, operator, nextAssignment, quoteAndDelimiter} {
		parsed, _ := syntax.Parse(pattern.String(), syntax.Perl)
		program, err := syntax.Compile(parsed.Simplify())
		if err != nil {
			t.Fatalf("%v: compiling: got the error %v, want none", pattern, err)
		}
		if program.StartCond()&syntax.EmptyBeginText == 0 {
			t.Errorf("got the pattern %v, want it anchored at the start of the text", pattern)
		}
	}
}
