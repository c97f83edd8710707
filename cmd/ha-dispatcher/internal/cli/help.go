package cli

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// This file replaces Cobra's help with one that fits the terminal, and that divides long lists of flags and subcommands
// into groups. The man pages and docs/reference/commands.md are generated through the exported functions here and in
// help_groups.go, so all three agree.

// installHelp makes all commands under root use this file's help layout. It also describes the commands that Cobra
// adds, 'help' and 'completion'.
func installHelp(root *cobra.Command) {
	root.SetHelpFunc(func(c *cobra.Command, _ []string) {
		fmt.Fprint(c.OutOrStdout(), wrapDescription(Description(c), helpWidth()), "\n", c.UsageString())
	})
	root.SetUsageFunc(func(c *cobra.Command) error {
		var b strings.Builder
		for _, line := range UsageLines(c) {
			b.WriteString(wrap("  ", "      ", line, helpWidth()))
		}
		return WriteUsage(c, "Usage:\n"+b.String())
	})
	root.InitDefaultHelpCmd()
	for _, c := range root.Commands() {
		switch c.Name() {
		case "help":
			c.Short = "Show the help of a command"
			c.Long = "Shows the help of a command, as --help does."
			c.Example = "  ha-dispatcher help cluster snapshot restore"
		case "completion":
			describeCompletion(c)
		}
	}
}

// describeCompletion replaces the help of Cobra's 'completion' command c, and of its subcommand for each shell.
func describeCompletion(c *cobra.Command) {
	c.Short = "Set up tab completion for your shell"
	c.Long = "Prints a script that lets your shell complete commands, flags, states and driver ids."
	examples := map[string]string{
		"bash":       "source <(ha-dispatcher completion bash)",
		"zsh":        "source <(ha-dispatcher completion zsh)",
		"fish":       "ha-dispatcher completion fish | source",
		"powershell": "ha-dispatcher completion powershell | Out-String | Invoke-Expression",
	}
	prerequisites := map[string]string{
		"bash": " It needs the bash-completion package.",
		"zsh":  " Run 'autoload -U compinit; compinit' before you load it.",
	}
	for _, shell := range c.Commands() {
		shell.Short = "Print the completion script for " + shell.Name()
		shell.Long = "Prints the completion script for " + shell.Name() + "." + prerequisites[shell.Name()]
		shell.Example = "  # Add this to your shell's startup file to have it in every session\n  " + examples[shell.Name()]
	}
}

// Description returns the text that the help of a command starts with. Blank lines separate its paragraphs, and indented
// paragraphs keep their line breaks.
func Description(c *cobra.Command) string { return cmp.Or(c.Long, c.Short+".") }

// isIndented reports whether a paragraph of a description is code or a list of terms.
func isIndented(paragraph string) bool { return strings.HasPrefix(paragraph, "  ") }

// HasOwnAction reports whether c does more than list its subcommands. Runnable alone cannot tell, because enforceUsage
// makes every command runnable.
func HasOwnAction(c *cobra.Command) bool {
	return c.Runnable() && (!c.HasSubCommands() || !c.DisableFlagsInUseLine)
}

// UsageLines returns the forms in which a command can be called.
func UsageLines(c *cobra.Command) (lines []string) {
	if HasOwnAction(c) {
		lines = append(lines, c.UseLine())
	}
	if c.HasAvailableSubCommands() {
		lines = append(lines, c.CommandPath()+" [command]")
	}
	return lines
}

// WriteUsage prints head, and then the aliases, examples, subcommands and flags of a command.
func WriteUsage(c *cobra.Command, head string) error {
	width := helpWidth()
	var b strings.Builder
	b.WriteString(head)
	if len(c.Aliases) > 0 {
		b.WriteString("\nAliases:\n  " + c.NameAndAliases() + "\n")
	}
	if c.Example != "" {
		b.WriteString("\nExamples:\n" + wrapExamples(c.Example, width))
	}
	writeGroups(&b, CommandGroups(c), width, func(sub *cobra.Command) (string, string) { return sub.Name(), sub.Short })
	writeGroups(&b, FlagGroups(c), width, func(f *pflag.Flag) (string, string) {
		names, value, usage := DescribeFlag(f)
		if f.Shorthand == "" {
			names = "    " + names
		}
		return strings.TrimRight(names+" "+value, " "), usage
	})
	if c.HasAvailableSubCommands() {
		b.WriteString("\n" + wrap("", "", "For more about a command, run '"+c.CommandPath()+" COMMAND --help'.", width))
	}
	_, err := io.WriteString(c.OutOrStderr(), b.String())
	return err
}

// writeGroups writes each group as a title and two columns, which line up across all groups. The column of names takes
// at most two fifths of width, and a name that is too long for it gets its own line.
func writeGroups[T any](b *strings.Builder, groups []Group[T], width int, describe func(T) (name, text string)) {
	const margins = 4     // two spaces before the name, and two after it
	column := 2 * margins // where the descriptions start
	for _, group := range groups {
		for _, member := range group.Members {
			if name, _ := describe(member); textWidth(name)+margins <= width*2/5 {
				column = max(column, textWidth(name)+margins)
			}
		}
	}
	indent := strings.Repeat(" ", column)
	for _, group := range groups {
		b.WriteString("\n" + group.Title + ":\n")
		for _, member := range group.Members {
			name, text := describe(member)
			firstPrefix := fmt.Sprintf("  %-*s  ", column-margins, name)
			if textWidth(firstPrefix) > column {
				b.WriteString("  " + name + "\n")
				firstPrefix = indent
			}
			b.WriteString(wrap(firstPrefix, indent, text, width))
		}
	}
}

// DescribeFlag returns the parts of a flag's help: its spellings, the kind of its value, and its description. The
// description gains the default, unless that is a zero value or is already mentioned.
func DescribeFlag(f *pflag.Flag) (names, value, usage string) {
	names = "--" + f.Name
	if f.Shorthand != "" {
		names = "-" + f.Shorthand + ", " + names
	}
	value, usage = pflag.UnquoteUsage(f)
	switch value {
	case "uint", "uint32":
		value = "int"
	case "stringArray":
		value = "string"
		if !strings.Contains(usage, "repeat") {
			usage += "; can be repeated"
		}
	}
	if !strings.Contains(usage, "(default") && !slices.Contains([]string{"", "false", "[]", "0", "0s"}, f.DefValue) {
		usage += " (default " + defaultOf(f) + ")"
	}
	return names, value, usage
}

// defaultOf returns the default of a flag as a user would type it.
func defaultOf(f *pflag.Flag) string {
	switch text := f.DefValue; {
	case f.Value.Type() == "stringSlice":
		return strings.Trim(text, "[]")
	case f.Value.Type() == "duration":
		return strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(text)
	case strings.Contains(text, " "):
		return strconv.Quote(text)
	default:
		return text
	}
}
