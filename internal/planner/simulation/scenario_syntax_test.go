package simulation

import (
	"strconv"
	"strings"
	"testing"
	"time"
)

// event is a line of a scenario: a verb, perhaps a subject, and options such as cores=2 or firm.
type event struct {
	t                   *testing.T
	line, verb, subject string
	options             map[string]string // those that have not been read yet
}

func parseEvent(t *testing.T, line string) *event {
	words := strings.Fields(line)
	e := &event{t: t, line: strings.TrimSpace(line), verb: words[0], options: make(map[string]string)}
	for i, word := range words[1:] {
		key, value, isPair := strings.Cut(word, "=")
		if i == 0 && !isPair {
			e.subject = word
		} else {
			e.options[key] = value
		}
	}
	return e
}

func (e *event) must(err error) {
	if err != nil {
		e.t.Fatalf("cannot carry out %q: %v", e.line, err)
	}
}

func (e *event) text(key string) string {
	defer delete(e.options, key)
	return e.options[key]
}

// option parses an option, or returns nil if it is absent.
func option[T any](e *event, key string, parse func(string) (T, error)) *T {
	if _, found := e.options[key]; !found {
		return nil
	}
	value, err := parse(e.text(key))
	e.must(err)
	return &value
}

func orZero[T any](p *T) (value T) {
	if p != nil {
		value = *p
	}
	return value
}

func parseInt(s string) (int64, error)     { return strconv.ParseInt(s, 10, 64) }
func parseFloat(s string) (float64, error) { return strconv.ParseFloat(s, 64) }

func parseFlag(s string) (bool, error) {
	if s == "" {
		return true, nil
	}
	return strconv.ParseBool(s)
}

func (e *event) number(key string) int64           { return orZero(option(e, key, parseInt)) }
func (e *event) flag(key string) bool              { return orZero(option(e, key, parseFlag)) }
func (e *event) duration(key string) time.Duration { return orZero(option(e, key, time.ParseDuration)) }
