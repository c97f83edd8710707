// Package assert has the assertions that the tests of all packages share. Each checks one expectation. If that is not met, it
// says what was expected and what happened, and ends the test. The parameter what names the value in that message.
package assert

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// T is the part of testing.TB that this package needs.
type T interface {
	Helper()
	Fatalf(format string, args ...any)
}

// NoError checks that err is nil.
func NoError(t T, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("got the error %v, want none", err)
	}
}

// Must returns the result of a call that prepares a test, and panics if the call has failed.
func Must[V any](value V, err error) V {
	if err != nil {
		panic(err)
	}
	return value
}

// Equal checks that got == want.
func Equal[V comparable](t T, what string, got, want V) {
	t.Helper()
	if got != want {
		t.Fatalf("%s: got %+v, want %+v", what, got, want)
	}
}

// Elements checks that two slices have the same elements in the same order.
func Elements[V comparable](t T, what string, got, want []V) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Fatalf("%s: got %+v, want %+v", what, got, want)
	}
}

// ErrorIs checks that got is or wraps want. If want is nil, got must be nil.
func ErrorIs(t T, what string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("%s: got the error %v, want %v", what, got, want)
	}
}

// ErrorContains checks that there is an error, and that its message contains text.
func ErrorContains(t T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got the error %v, want one that contains %q", err, text)
	}
}

// Contains checks that got, as fmt.Sprint prints it, contains each of the parts.
func Contains(t T, got any, parts ...string) {
	t.Helper()
	text := fmt.Sprint(got)
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Fatalf("want %q in this text:\n%s", part, clip(text))
		}
	}
}

// NotContains checks that got, as fmt.Sprint prints it, contains none of the parts.
func NotContains(t T, got any, parts ...string) {
	t.Helper()
	text := fmt.Sprint(got)
	for _, part := range parts {
		if strings.Contains(text, part) {
			t.Fatalf("want no %q in this text:\n%s", part, clip(text))
		}
	}
}

// clip truncates text, so that a response of several megabytes does not bury the failure message.
func clip(text string) string {
	const limit = 8 << 10
	if len(text) <= limit {
		return text
	}
	return fmt.Sprintf("%s\n(and %d more bytes)", text[:limit], len(text)-limit)
}
