package cli

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile"
)

// This file sets a command's flags from a file, such as that of 'serve --config' or a client's context.
//
// Each line of a file is KEY = VALUE, where KEY is the name of a flag. A value may be in single or double quotes, and
// a line that starts with # is a comment. Only the key of a flag that takes a list may appear more than once.

// ConfigFile records which lines of a file have taken effect, so that later errors can point to them. The zero ConfigFile has none.
type ConfigFile struct {
	path     string
	entries  []entry
	rejected map[string]bool // the flags that lack their value because of a mistake in the file
}

// entry is a line that sets a flag.
type entry struct {
	line       int
	key, value string
}

// ApplyConfig sets the flags that are in the file at path, but not on the command line. For repeatable flags such as --conf,
// it merges the values, with the command line's last so that they take precedence.
//
// The valid keys are the flags of known. ApplyConfig passes each value to check and tries it on known before it changes flags, so
// known must be a fresh command that is used for nothing else. The error lists every mistake in the file, and the other
// lines take effect all the same. The ConfigFile is nil only if the file could not be read.
func ApplyConfig(path string, flags *pflag.FlagSet, known *cobra.Command, check func(*pflag.Flag, string) error) (*ConfigFile, error) {
	raw, err := textfile.ReadRaw(path)
	if err != nil {
		return nil, fmt.Errorf("configuration file: %w", err)
	}
	lines, err := textfile.Lines(raw)
	if err != nil {
		return nil, fmt.Errorf("configuration file %s, %w", path, err)
	}
	f := &ConfigFile{path: path, rejected: make(map[string]bool)}
	firstLines := make(map[string]int)
	values := make(map[string][]string)
	var errs []error
	for _, line := range lines {
		key, value, err := parseSetting(line.Text)
		flag := known.Flags().Lookup(key)
		switch {
		case err != nil:
		case flag == nil || commandLineOnly[key]:
			if strings.HasPrefix(key, "spark.") { // in a line from spark-defaults.conf, the first = may be part of a secret value
				key = strings.Fields(key)[0]
			}
			err = fmt.Errorf("unknown key %q%s", key, suggestion(key, known))
		case firstLines[key] > 0 && !isList(flag):
			err = fmt.Errorf("%s is already set in line %d", key, firstLines[key])
		default:
			firstLines[key] = cmp.Or(firstLines[key], line.Number)
			if err = flag.Value.Set(value); err != nil {
				err = fmt.Errorf("%s = %s: %w", key, value, err)
			}
			err = cmp.Or(check(flag, value), err)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%s:%d: %w", path, line.Number, err))
			f.rejected[intendedKey(line.Text, known)] = true
			continue
		}
		values[key] = append(values[key], value)
		if !isOverridden(flags.Lookup(key), value) {
			f.entries = append(f.entries, entry{line.Number, key, value})
		}
	}
	for key := range values {
		errs = append(errs, setFlag(flags, key, values[key]))
	}
	maps.DeleteFunc(f.rejected, func(key string, _ bool) bool { return flags.Changed(key) })
	return f, errors.Join(errs...)
}

// intendedKey returns the flag or property that a line with a mistake was probably meant to set.
func intendedKey(text string, known *cobra.Command) string {
	word := strings.TrimSpace(text)
	if end := strings.IndexAny(word, "=: \t"); end >= 0 {
		word = word[:end]
	}
	if known.Flags().Lookup(word) != nil {
		return word
	}
	return cmp.Or(NearestFlag(word, known), word)
}

// isOverridden reports whether the command line replaces this value of a flag. For --conf, it must set the same property.
func isOverridden(flag *pflag.Flag, value string) bool {
	if flag == nil || flag.Name != "conf" {
		return flag != nil && flag.Changed
	}
	property, _, _ := strings.Cut(value, "=")
	return slices.ContainsFunc(flag.Value.(pflag.SliceValue).GetSlice(), func(v string) bool { return strings.HasPrefix(v, property+"=") })
}

// commandLineOnly lists the flags that only make sense on the command line.
var commandLineOnly = map[string]bool{"help": true, "config": true}

// setFlag gives a flag the values from the file. If the command line has set the flag, it keeps its value, except that
// a string array gets the file's values in front of its own.
func setFlag(flags *pflag.FlagSet, key string, values []string) error {
	flag := flags.Lookup(key)
	if flag == nil { // a context also has defaults for flags that only some commands have
		return nil
	}
	if flag.Changed && flag.Value.Type() == "stringArray" {
		list := flag.Value.(pflag.SliceValue)
		return list.Replace(append(values, list.GetSlice()...))
	}
	if flag.Changed {
		return nil
	}
	for _, v := range values {
		if err := flags.Set(key, v); err != nil {
			return err
		}
	}
	return nil
}

// isList reports whether a flag may be given more than once.
func isList(f *pflag.Flag) bool {
	_, ok := f.Value.(pflag.SliceValue)
	return ok
}

// parseSetting splits a line into its key and its unquoted value. Its errors never quote the value, which may be
// secret.
func parseSetting(text string) (key, value string, err error) {
	key, rest, found := strings.Cut(text, "=")
	key, value = strings.TrimSpace(key), strings.TrimSpace(rest)
	if !found || key == "" {
		return "", "", errors.New("must be KEY = VALUE")
	}
	if value != "" && strings.Contains(`"'`, value[:1]) {
		plain, ok := unquote(value)
		if !ok {
			return "", "", fmt.Errorf("the value of %s must end with its closing quote", key)
		}
		return key, plain, nil
	}
	// A property may be written like a key of the file: with spaces around its =, and with its value in quotes.
	if property, text, found := strings.Cut(value, "="); found && key == "conf" {
		property, text = strings.TrimSpace(property), strings.TrimSpace(text)
		if plain, ok := unquote(text); ok {
			return key, property + "=" + plain, nil
		}
		value = property + "=" + text
	}
	if curlyQuote.MatchString(value) {
		return "", "", fmt.Errorf(`the value of %s begins with a typographic quote: use " or '`, key)
	}
	if mark := trailingComment.FindString(rest); mark != "" {
		return "", "", fmt.Errorf("the value of %s contains %q: put a comment on a line of its own, or the value in quotes", key, mark)
	}
	return key, value, nil
}

var (
	// trailingComment matches what starts a comment at the end of a line in other formats.
	trailingComment = regexp.MustCompile(`[\s\pZ](#|;|//)|#[\s\pZ]`)
	// curlyQuote matches a quote from a word processor at the start of a value, or of a property's value.
	curlyQuote = regexp.MustCompile(`^([^=]*=)?[“”„‘’]`)
)

// unquote removes the single or double quotes around text, and reports whether it was properly quoted. Inside double
// quotes, a backslash starts an escape sequence as in Go.
func unquote(text string) (plain string, ok bool) {
	if inner, single := strings.CutPrefix(text, "'"); single {
		plain, ok = strings.CutSuffix(inner, "'")
		return plain, ok && !strings.Contains(plain, "'")
	}
	if !strings.HasPrefix(text, `"`) {
		return text, false
	}
	plain, err := strconv.Unquote(text)
	return plain, err == nil
}

// Rejected reports whether the flag or property with this name lacks its value because of a mistake in the file.
func (f *ConfigFile) Rejected(name string) bool { return f.rejected[name] }

// Position returns PATH:LINE for an error about the named flags or properties, or "" if the file sets none of them. Of
// several lines, it prefers one whose value the message quotes.
func (f *ConfigFile) Position(names []string, message string) string {
	var candidates []entry
	for _, name := range names {
		for _, e := range slices.Backward(f.entries) { // the last value of a property counts
			if e.key == name || (e.key == "conf" && strings.HasPrefix(e.value, name+"=")) {
				candidates = append(candidates, e)
			}
		}
	}
	if len(candidates) == 0 {
		return ""
	}
	words := strings.FieldsFunc(message, func(r rune) bool { return strings.ContainsRune(` ",`, r) })
	isQuoted := func(value string) bool { return slices.Contains(words, value) || slices.Contains(words, value+":") }
	quoted := slices.IndexFunc(candidates, func(e entry) bool {
		return slices.ContainsFunc(strings.Split(e.value, ","), func(v string) bool { return isQuoted(strings.TrimSpace(v)) })
	})
	return fmt.Sprintf("%s:%d", f.path, candidates[max(quoted, 0)].line)
}

// suggestion returns advice to append to the error about an unknown key.
func suggestion(key string, known *cobra.Command) string {
	near := NearestFlag(key, known)
	if near == "" && strings.HasPrefix(key, "spark.") && known.Flags().Lookup("conf") != nil {
		return fmt.Sprintf("; write a property as 'conf = %s=VALUE'", key)
	}
	if near == "" || commandLineOnly[near] {
		return fmt.Sprintf("; 'ha-dispatcher %s --help' lists the names", known.CommandPath())
	}
	return fmt.Sprintf("; did you mean %q?", near)
}

// NearestFlag returns the name of the flag of c that was most likely meant by the misspelled name, or "" if none is
// close.
func NearestFlag(name string, c *cobra.Command) string {
	return sparkconf.Nearest(strings.TrimLeft(name, "-"), func(yield func(string) bool) {
		more := true
		c.Flags().VisitAll(func(f *pflag.Flag) { more = more && yield(f.Name) })
	})
}
