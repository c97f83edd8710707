package dev

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
)

// The man pages are generated from the same texts and groups as the help, in roff with the man macros.

// newMan returns the 'man' command. It is hidden, because only packaging uses it.
func newMan() *cobra.Command {
	return &cobra.Command{
		Use:     "man DIR",
		Short:   "Generate man pages from the help texts",
		Example: "  ha-dispatcher man /usr/local/share/man/man1",
		Hidden:  true,
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			return errors.Join(os.MkdirAll(args[0], 0o755), writeManuals(args[0], c.Root()))
		},
	}
}

// writeManuals writes the pages of c and all its visible subcommands to dir.
func writeManuals(dir string, c *cobra.Command) error {
	if c.Hidden || c.Name() == "help" {
		return nil
	}
	err := os.WriteFile(filepath.Join(dir, manualName(c)+".1"), []byte(renderManual(c)), 0o644)
	for _, sub := range c.Commands() {
		err = errors.Join(err, writeManuals(dir, sub))
	}
	return err
}

// manualName returns the name of the page of c, such as ha-dispatcher-cluster-join.
func manualName(c *cobra.Command) string { return strings.ReplaceAll(c.CommandPath(), " ", "-") }

// renderManual returns the page of c in roff.
func renderManual(c *cobra.Command) string {
	c.InitDefaultHelpFlag()
	var b strings.Builder
	fmt.Fprintf(&b, ".TH %s 1 \"\" \"ha-dispatcher %s\"\n", strings.ToUpper(manualName(c)), escapeRoff(c.Root().Version))
	fmt.Fprintf(&b, ".SH NAME\n%s \\- %s\n.SH SYNOPSIS\n%s\n", escapeRoff(manualName(c)), escapeRoff(c.Short), escapeRoff(c.UseLine()))
	if c.Long != "" {
		b.WriteString(".SH DESCRIPTION\n" + roffParagraphs(c.Long))
	}
	if c.HasAvailableSubCommands() {
		b.WriteString(".SH COMMANDS\n")
		writeManualGroups(&b, cli.CommandGroups(c), manualCommand)
	}
	b.WriteString(".SH OPTIONS\n")
	writeManualGroups(&b, cli.FlagGroups(c), manualFlag)
	if c.Example != "" {
		b.WriteString(".SH EXAMPLES\n" + roffParagraphs(c.Example))
	}
	b.WriteString(".SH EXIT STATUS\n0: done; 1: failed; 2: usage error, no request was sent; 3: no server or no leader, nothing was done; 4: the outcome is unknown, or only a part was done\n")
	if c.HasParent() {
		fmt.Fprintf(&b, ".SH SEE ALSO\n.BR %s (1)\n", escapeRoff(manualName(c.Parent())))
	}
	return b.String()
}

// writeManualGroups writes the entry of each member of groups. If there are several groups, each becomes a subsection.
func writeManualGroups[T any](b *strings.Builder, groups []cli.Group[T], entry func(T) string) {
	for _, group := range groups {
		if len(groups) > 1 {
			b.WriteString(".SS " + escapeRoff(group.Title) + "\n")
		}
		for _, member := range group.Members {
			b.WriteString(entry(member))
		}
	}
}

// manualCommand returns the entry of a subcommand, which refers to the subcommand's own page.
func manualCommand(c *cobra.Command) string {
	entry := fmt.Sprintf(".TP\n.B %s\n%s", escapeRoff(c.Name()), escapeRoff(c.Short))
	if c.Name() == "help" { // writeManuals gives 'help' no page
		return entry + "\n"
	}
	return fmt.Sprintf("%s; see\n.BR %s (1)\n", entry, escapeRoff(manualName(c)))
}

// manualFlag returns the entry of a flag, with its names in bold and its value in italics.
func manualFlag(f *pflag.Flag) string {
	names, value, usage := cli.DescribeFlag(f)
	return fmt.Sprintf(".TP\n\\fB%s\\fR \\fI%s\\fR\n%s\n", escapeRoff(names), escapeRoff(value), escapeRoff(usage))
}

// roffParagraphs renders a help text. Indented lines are examples, and keep their line breaks: the request .nf turns
// filling off, and .fi turns it on again. Outside of examples, a blank line starts a paragraph.
func roffParagraphs(text string) string {
	var b strings.Builder
	verbatim := false
	for line := range strings.SplitSeq(text, "\n") {
		if indented := strings.HasPrefix(line, "  "); line != "" && indented != verbatim {
			if indented {
				b.WriteString(".PP\n.nf\n")
			} else {
				b.WriteString(".fi\n")
			}
			verbatim = indented
		}
		if line == "" {
			line = ".PP"
			if verbatim {
				line = ""
			}
			b.WriteString(line + "\n")
			continue
		}
		b.WriteString(escapeRoff(line) + "\n")
	}
	if verbatim {
		b.WriteString(".fi\n")
	}
	return b.String()
}

// escapeRoff escapes text, so that roff prints it literally. A line that starts with a period or an apostrophe would be
// a request, so such lines get the zero-width character \& in front.
func escapeRoff(text string) string {
	text = strings.NewReplacer(`\`, `\e`, "-", `\-`, "\n", "\n\\&").Replace(text)
	if strings.HasPrefix(text, ".") || strings.HasPrefix(text, "'") {
		text = `\&` + text
	}
	return text
}
