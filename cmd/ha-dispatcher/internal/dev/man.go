package dev

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/cpuguy83/go-md2man/v2/md2man"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
)

// The man pages have the same texts and groups as the help. They are written in Markdown, and md2man turns that into roff.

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

// escapeHyphens escapes those that md2man has not. roff may print them as another character, and a copied flag would not work.
var escapeHyphens = strings.NewReplacer(`\-`, `\-`, "-", `\-`)

// emptyLines matches those that md2man leaves before a request. roff would add them to the space between paragraphs.
var emptyLines = regexp.MustCompile(`\n{2,}\.`)

// writeManuals writes the pages of c and all its visible subcommands to dir.
func writeManuals(dir string, c *cobra.Command) error {
	if c.Hidden || c.Name() == "help" {
		return nil
	}
	page := escapeHyphens.Replace(string(md2man.Render([]byte(manualInMarkdown(c)))))
	page = emptyLines.ReplaceAllString(page, "\n.")
	err := os.WriteFile(filepath.Join(dir, manualName(c)+".1"), []byte(page), 0o644)
	for _, sub := range c.Commands() {
		err = errors.Join(err, writeManuals(dir, sub))
	}
	return err
}

// manualName returns the name of the page of c, such as ha-dispatcher-cluster-join.
func manualName(c *cobra.Command) string { return strings.ReplaceAll(c.CommandPath(), " ", "-") }

// exitStatus is the section that all pages have about exit codes.
const exitStatus = "# EXIT STATUS\n\n0: done; 1: failed; 2: usage error, no request was sent; " +
	"3: no server or no leader, nothing was done; 4: the outcome is unknown, or only a part was done\n\n"

// manualInMarkdown returns the page of c.
func manualInMarkdown(c *cobra.Command) string {
	c.InitDefaultHelpFlag()
	var b strings.Builder
	fmt.Fprintf(&b, "# %s 1 \"\" \"ha-dispatcher %s\"\n\n", strings.ToUpper(manualName(c)), c.Root().Version)
	fmt.Fprintf(&b, "# NAME\n\n%s - %s\n\n# SYNOPSIS\n\n%s\n\n", manualName(c), cli.Markdown(c.Short), cli.Markdown(c.UseLine()))
	if c.Long != "" {
		b.WriteString("# DESCRIPTION\n\n" + cli.MarkdownParagraphs(strings.Split(c.Long, "\n\n")...) + "\n")
	}
	if c.HasAvailableSubCommands() {
		writeManualSection(&b, "COMMANDS", cli.CommandGroups(c), manualCommand)
	}
	writeManualSection(&b, "OPTIONS", cli.FlagGroups(c), manualFlag)
	if c.Example != "" {
		b.WriteString("# EXAMPLES\n\n" + cli.MarkdownParagraphs(c.Example) + "\n")
	}
	b.WriteString(exitStatus)
	if c.HasParent() {
		fmt.Fprintf(&b, "# SEE ALSO\n\n**%s**(1)\n", manualName(c.Parent()))
	}
	return b.String()
}

// writeManualSection lists the members of groups with their meanings. If there are several groups, each becomes a subsection.
func writeManualSection[T any](b *strings.Builder, title string, groups []cli.Group[T], describe func(T) (term, meaning string)) {
	b.WriteString("# " + title + "\n\n")
	for _, group := range groups {
		if len(groups) > 1 {
			b.WriteString("### " + group.Title + "\n\n")
		}
		for _, member := range group.Members {
			term, meaning := describe(member)
			b.WriteString(term + "\n: " + meaning + "\n\n")
		}
	}
}

// manualCommand describes a subcommand, and refers to its own page.
func manualCommand(c *cobra.Command) (term, meaning string) {
	meaning = cli.Markdown(c.Short)
	if c.Name() != "help" { // writeManuals gives 'help' no page
		meaning += "; see **" + manualName(c) + "**(1)"
	}
	return "**" + c.Name() + "**", meaning
}

// manualFlag describes a flag, with its names in bold and its value in italics.
func manualFlag(f *pflag.Flag) (term, meaning string) {
	names, value, usage := cli.DescribeFlag(f)
	term = "**" + names + "**"
	if value != "" {
		term += " *" + cli.Markdown(value) + "*"
	}
	return term, cli.Markdown(usage)
}
