// Package configfile sets a command's flags from a file, such as that of 'serve --config' or a client's context.
//
// Each line of a file is KEY = VALUE, where KEY is the name of a flag. A value may be in single or double quotes, and
// a line that starts with # is a comment. Only the key of a flag that takes a list may appear more than once.
package configfile

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/textfile"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// File records where a file has set each flag, so that Annotate can point later errors to the right line.
type File struct {
	path      string
	keyLines  map[string]int // the line on which each key first appears
	pathLines map[string]int // the line on which each value that is an absolute path first appears
}

// Apply sets the flags that are in the file at path, but not on the command line. For repeatable flags such as --conf,
// it merges the values, with the command line's last so that they take precedence.
//
// The valid keys are the flags of known. Apply tries each value on known before it changes flags, so known must be a
// fresh command that is used for nothing else. The error lists every problem in the file.
func Apply(path string, flags *pflag.FlagSet, known *cobra.Command) (*File, error) {
	raw, err := textfile.ReadRaw(path)
	if err != nil {
		return nil, fmt.Errorf("configuration file: %w", err)
	}
	lines, err := textfile.Lines(raw)
	if err != nil {
		return nil, fmt.Errorf("configuration file %s, %w", path, err)
	}
	f := &File{path: path, keyLines: make(map[string]int), pathLines: make(map[string]int)}
	values := make(map[string][]string)
	var keys []string // in the order of the file
	var problems []error
	reject := func(line int, format string, args ...any) {
		problems = append(problems, fmt.Errorf("%s:%d: "+format, append([]any{path, line}, args...)...))
	}
	for _, line := range lines {
		key, value, err := parseSetting(line.Text)
		flag := known.Flags().Lookup(key)
		switch {
		case err != nil:
			reject(line.Number, "%w", err)
		case flag == nil || commandLineOnly[key]:
			reject(line.Number, "unknown key %q%s", key, suggestion(key, known))
		case f.keyLines[key] > 0 && !isList(flag):
			reject(line.Number, "%s is already set in line %d", key, f.keyLines[key])
		case f.keyLines[key] == 0:
			f.keyLines[key] = line.Number
			keys = append(keys, key)
			fallthrough
		default:
			if err := flag.Value.Set(value); err != nil {
				reject(line.Number, "%s = %s: %s", key, value, ExplainValueError(err))
			}
			values[key] = append(values[key], value)
			if _, found := f.pathLines[value]; !found && filepath.IsAbs(value) {
				f.pathLines[value] = line.Number
			}
		}
	}
	if len(problems) > 0 {
		return nil, errors.Join(problems...)
	}
	for _, key := range keys {
		if err := setFlag(flags, key, values[key]); err != nil {
			return nil, err
		}
	}
	return f, nil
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
	key, value, found := strings.Cut(text, "=")
	key, value = strings.TrimSpace(key), strings.TrimSpace(value)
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
	if strings.Contains(value, " #") {
		return "", "", fmt.Errorf(`the value of %s contains " #": put a comment on a line of its own, or the value in quotes`, key)
	}
	// Remove the quotes in conf = KEY="VALUE", as a shell does for --conf KEY="VALUE".
	if property, text, found := strings.Cut(value, "="); found && key == "conf" {
		if plain, ok := unquote(text); ok {
			value = property + "=" + plain
		}
	}
	return key, value, nil
}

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

// flagPattern matches a flag in an error message, and captures its name.
var flagPattern = regexp.MustCompile(`--([a-z-]+)`)

// Annotate prefixes each line of an error message with the position in the file of the flag or path that the line
// mentions. Other lines stay unchanged. It searches the text, because many of these errors come from packages that know
// nothing of flags or files. Only the prefix depends on a match.
func (f *File) Annotate(message string) string {
	lines := strings.Split(message, "\n")
	for i, text := range lines {
		if at := f.lineOf(text); at > 0 {
			lines[i] = fmt.Sprintf("%s:%d: %s", f.path, at, text)
		}
	}
	return strings.Join(lines, "\n")
}

// lineOf returns the number of the line that sets the first flag that text mentions, or else of the first line with a
// path that text mentions. It returns 0 if there is none.
func (f *File) lineOf(text string) (line int) {
	if m := flagPattern.FindStringSubmatch(text); m != nil && f.keyLines[m[1]] > 0 {
		return f.keyLines[m[1]]
	}
	for path, at := range f.pathLines {
		if strings.Contains(text, path) && (line == 0 || at < line) {
			line = at
		}
	}
	return line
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

// ExplainValueError returns the message of err, an error from setting a flag. It replaces strconv's syntax errors,
// which name a Go function, with a statement of what the flag accepts.
func ExplainValueError(err error) string {
	var numErr *strconv.NumError
	if !errors.As(err, &numErr) || errors.Is(err, strconv.ErrRange) {
		return err.Error()
	}
	want := "must be a number"
	if numErr.Func == "ParseBool" {
		want = "must be true or false"
	}
	return strings.Replace(err.Error(), numErr.Error(), want, 1)
}
