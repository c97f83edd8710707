package mesosutil

import (
	"errors"
	"fmt"
	"maps"
	"strings"
)

// This file has what the parsers of Spark properties in this package share: access to the properties, Spark's list
// syntax, and ParseError. It also has FrameworkIDKey, a property that needs no parser.

// Lookup returns the value of a Spark property and whether it is set. Functions
// that read several properties take a Lookup, so that they depend on no
// configuration type. MapLookup adapts a plain map.
type Lookup func(key string) (value string, ok bool)

// MapLookup reads properties from m, which must not change while it is used.
func MapLookup(m map[string]string) Lookup {
	return func(key string) (string, bool) {
		v, ok := m[key]
		return v, ok
	}
}

// splitList splits a Spark list property as Spark 3 does: at commas, trimming
// each item and dropping blank ones. It returns nil if nothing is left.
//
//	list := item ("," item)*
func splitList(text string) []string {
	var out []string
	for item := range strings.SplitSeq(text, ",") {
		if item = strings.TrimSpace(item); item != "" {
			out = append(out, item)
		}
	}
	return out
}

// FrameworkIDKey is the property in which a dispatcher gives a driver the framework id to
// register with.
const FrameworkIDKey = "spark.mesos.driver.frameworkId"

// WithoutFrameworkID returns a copy of conf without FrameworkIDKey. Call it after the first
// registration, so that a second application in the same process does not take over the id of the
// first. The backends and the plug-in add a number to the id instead.
func WithoutFrameworkID(conf map[string]string) map[string]string {
	out := make(map[string]string, len(conf))
	maps.Copy(out, conf)
	delete(out, FrameworkIDKey)
	return out
}

// maxSettingLength is the maximum size, in bytes, of one textual setting (a
// complete constraint string, label list, volume list …). Longer text is
// refused with a *ParseError, so that a single property cannot use up a
// scheduler's time or fill a task message.
const maxSettingLength = 64 << 10

// ParseError names the malformed part of a setting and says what was expected.
// The parsers of Spark properties return it, so callers can show users the one
// bad item instead of the whole list.
type ParseError struct {
	// Key is the Spark property that the text came from; empty if the caller
	// passed only the text.
	Key string
	// Kind names what was parsed: "constraint", "volume", "port mapping" …
	Kind string
	// Item is the malformed part exactly as given. It is empty for secrets,
	// whose text must never reach a log or a response.
	Item string
	// Reason says what is wrong and what would be valid.
	Reason string
}

// Error returns a message of the form `key: bad kind "item": reason`, without the parts that are empty.
func (e *ParseError) Error() string {
	var b strings.Builder
	if e.Key != "" {
		b.WriteString(e.Key)
		b.WriteString(": ")
	}
	b.WriteString("bad ")
	b.WriteString(e.Kind)
	if e.Kind == "secret" {
		b.WriteString(" setting") // the word after "secret:" would be redacted
	}
	if e.Item != "" {
		fmt.Fprintf(&b, " %q", e.Item)
	}
	b.WriteString(": ")
	b.WriteString(e.Reason)
	return b.String()
}

// withKey sets Key in the *ParseError that err contains, unless Key is already set. It returns err.
func withKey(err error, key string) error {
	if pe, ok := errors.AsType[*ParseError](err); ok && pe.Key == "" {
		pe.Key = key
	}
	return err
}

// checkLength returns a *ParseError of the given kind if text is longer than maxSettingLength. The error does not quote
// the text.
func checkLength(kind, text string) error {
	if len(text) <= maxSettingLength {
		return nil
	}
	return &ParseError{
		Kind:   kind,
		Reason: fmt.Sprintf("the text has %d bytes, at most %d are allowed", len(text), maxSettingLength),
	}
}

// parseItems applies parse to each item. It returns the valid results and the
// errors, each in the order of the items.
func parseItems[T any](items []string, parse func(string) (T, error)) ([]T, []error) {
	var (
		values []T
		errs   []error
	)
	for _, item := range items {
		v, err := parse(item)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		values = append(values, v)
	}
	return values, errs
}

// parseAll is the strict form of parseItems: it returns the first error.
func parseAll[T any](items []string, parse func(string) (T, error)) ([]T, error) {
	values, errs := parseItems(items, parse)
	if len(errs) > 0 {
		return nil, errs[0]
	}
	return values, nil
}
