package cli

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"
	"text/tabwriter"

	"github.com/mattn/go-isatty"

	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
)

// IsTerminal reports whether f is a terminal.
func IsTerminal(f *os.File) bool { return isatty.IsTerminal(f.Fd()) }

// NewTable is console.NewTable.
func NewTable(w io.Writer) *tabwriter.Writer { return console.NewTable(w) }

// Show prints the result of a command to standard output. With asJSON, it prints v. Otherwise, it calls table with a
// writer that aligns tab-separated cells.
func Show(asJSON bool, v any, table func(w io.Writer)) error {
	if asJSON {
		return PrintJSON(os.Stdout, v)
	}
	out := bufio.NewWriter(os.Stdout) // a table writes each cell separately
	w := NewTable(out)
	table(w)
	return cmp.Or(w.Flush(), out.Flush())
}

// PrintJSON is console.PrintJSON.
func PrintJSON(w io.Writer, v any) error { return console.PrintJSON(w, v) }

// PrintJSONLine prints v as JSON on one line, for commands that print a sequence.
func PrintJSONLine(w io.Writer, v any) error { return json.NewEncoder(w).Encode(v) }

// PrintWarnings prints a server's warnings to standard error.
func PrintWarnings(warnings []string) {
	for _, w := range warnings {
		fmt.Fprintln(os.Stderr, "warning:", Plain(w))
	}
}

// Plain is console.Plain.
func Plain(text string) string { return console.Plain(text) }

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
