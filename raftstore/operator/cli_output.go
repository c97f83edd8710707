package operator

import (
	"encoding/json"
	"io"
	"strings"
	"text/tabwriter"
	"unicode"
)

// This file formats the output of the subcommands.

// printTable aligns the tab-separated columns that writeRows writes.
func printTable(to io.Writer, writeRows func(io.Writer)) error {
	w := tabwriter.NewWriter(to, 0, 8, 2, ' ', 0)
	writeRows(w)
	return w.Flush()
}

// show prints v as indented JSON if asJSON is set, and otherwise the table that writeRows writes.
func (inv *invocation) show(asJSON bool, v any, writeRows func(io.Writer)) error {
	if !asJSON {
		return printTable(inv.out, writeRows)
	}
	return inv.printJSON(v)
}

// printJSON prints v as indented JSON.
func (inv *invocation) printJSON(v any) error {
	e := json.NewEncoder(inv.out)
	e.SetIndent("", "  ")
	return e.Encode(v)
}

// printable replaces unprintable characters with spaces. It is for text from another machine, which must neither break
// a line nor control the terminal.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, text)
}
