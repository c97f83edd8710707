package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"text/tabwriter"
	"unicode"
)

// NewTable returns a writer that aligns tab-separated cells in columns, two spaces apart. The caller must flush it.
func NewTable(w io.Writer) *tabwriter.Writer { return tabwriter.NewWriter(w, 0, 8, 2, ' ', 0) }

// Show prints the result of a command to standard output. With asJSON, it prints v. Otherwise, it calls table with a
// writer that aligns tab-separated cells.
func Show(asJSON bool, v any, table func(w io.Writer)) error {
	if asJSON {
		return PrintJSON(os.Stdout, v)
	}
	w := NewTable(os.Stdout)
	table(w)
	return w.Flush()
}

// PrintJSON prints v as indented JSON.
func PrintJSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	return e.Encode(v)
}

// PrintJSONLine prints v as JSON on one line, for commands that print a sequence.
func PrintJSONLine(w io.Writer, v any) error { return json.NewEncoder(w).Encode(v) }

// PrintWarnings prints a server's warnings to standard error.
func PrintWarnings(warnings []string) {
	for _, w := range warnings {
		fmt.Fprintln(os.Stderr, "warning:", Plain(w))
	}
}

// Plain makes untrusted text, such as names and reasons, safe for a terminal. It escapes unprintable characters as Go
// does, because line breaks could forge rows and escape sequences could control the terminal.
func Plain(text string) string {
	if strings.IndexFunc(text, func(r rune) bool { return !unicode.IsPrint(r) }) < 0 {
		return text
	}
	quoted := strconv.Quote(text)
	// Remove the quotation marks that Quote has added, and undo its escaping of quotation marks and backslashes.
	return strings.NewReplacer(`\"`, `"`, `\\`, `\`).Replace(quoted[1 : len(quoted)-1])
}

// PlainLines is like Plain, but keeps the line breaks in text.
func PlainLines(text string) string {
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		lines[i] = Plain(line)
	}
	return strings.Join(lines, "\n")
}

// FirstLine returns text up to its first line break.
func FirstLine(text string) string {
	line, _, _ := strings.Cut(text, "\n")
	return line
}
