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
// into groups. The man pages and docs/commands.md are generated through its exported functions, so all three agree.

// installHelp makes all commands under root use this layout of the help. It also describes the commands that Cobra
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
	needs := map[string]string{
		"bash": " It needs the bash-completion package.",
		"zsh":  " Run 'autoload -U compinit; compinit' before you load it.",
	}
	for _, shell := range c.Commands() {
		shell.Short = "Print the completion script for " + shell.Name()
		shell.Long = "Prints the completion script for " + shell.Name() + "." + needs[shell.Name()]
		shell.Example = "  # Add this to your shell's startup file to have it in every session\n  " + examples[shell.Name()]
	}
}

// Description returns the text that the help of a command starts with. Blank lines separate its paragraphs, and indented
// lines keep their line breaks.
func Description(c *cobra.Command) string { return cmp.Or(c.Long, c.Short+".") }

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
			first := fmt.Sprintf("  %-*s  ", column-margins, name)
			if textWidth(first) > column {
				b.WriteString("  " + name + "\n")
				first = indent
			}
			b.WriteString(wrap(first, indent, text, width))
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

// Titles of the groups that commands don't declare themselves.
const (
	ConnectionFlags = "Connection flags" // the flags of every command that calls a server
	OtherFlags      = "Other flags"      // the flags that are in none of their command's groups
	OtherCommands   = "Other commands"   // the subcommands that are in none of their parent's groups
)

// Keys of the command annotations that store the groups. Each annotation has one line for each group, with its title
// and the names of its members, separated by tabs.
const (
	flagGroupsKey     = "flag groups"
	commandGroupsKey  = "command groups"
	connectionFlagKey = "connection flags"
)

// Group is a section of the help: flags or subcommands under a title.
type Group[T any] struct {
	Title   string
	Members []T
}

// GroupFlags lists flags under a title in the help. Groups and their flags appear in the order in which they are named.
func GroupFlags(c *cobra.Command, title string, names ...string) {
	declareGroup(c, flagGroupsKey, title, names)
}

// GroupCommands is like GroupFlags, for subcommands.
func GroupCommands(c *cobra.Command, title string, names ...string) {
	declareGroup(c, commandGroupsKey, title, names)
}

// declareGroup appends a group to the annotation key of c.
func declareGroup(c *cobra.Command, key, title string, names []string) {
	if c.Annotations == nil {
		c.Annotations = map[string]string{}
	}
	c.Annotations[key] += title + "\t" + strings.Join(names, "\t") + "\n"
}

// FlagGroups returns the visible flags of c, grouped and ordered as in its help. The connection flags come last.
func FlagGroups(c *cobra.Command) []Group[*pflag.Flag] {
	c.InitDefaultHelpFlag()
	var rest []*pflag.Flag
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			rest = append(rest, f)
		}
	})
	name := func(f *pflag.Flag) string { return f.Name }
	connection, rest := takeGroups(c.Annotations[connectionFlagKey], rest, name)
	groups, rest := takeGroups(c.Annotations[flagGroupsKey], rest, name)
	return append(withRest(groups, rest, "Flags", OtherFlags), connection...)
}

// CommandGroups returns the visible subcommands of c, grouped and ordered as in its help.
func CommandGroups(c *cobra.Command) []Group[*cobra.Command] {
	rest := slices.DeleteFunc(slices.Clone(c.Commands()), func(sub *cobra.Command) bool { return sub.Hidden })
	groups, rest := takeGroups(c.Annotations[commandGroupsKey], rest, (*cobra.Command).Name)
	return withRest(groups, rest, "Commands", OtherCommands)
}

// takeGroups distributes items among the groups in the annotation declared, and returns the items that are left. It
// ignores unknown names and omits empty groups. It modifies items.
func takeGroups[T any](declared string, items []T, nameOf func(T) string) (groups []Group[T], rest []T) {
	for line := range strings.Lines(declared) {
		words := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		group := Group[T]{Title: words[0]}
		for _, name := range words[1:] {
			if i := slices.IndexFunc(items, func(item T) bool { return nameOf(item) == name }); i >= 0 {
				group.Members = append(group.Members, items[i])
				items = slices.Delete(items, i, i+1)
			}
		}
		if len(group.Members) > 0 {
			groups = append(groups, group)
		}
	}
	return groups, items
}

// withRest appends a group for rest, the items that are in no declared group. Its title is titleIfOnly if there is no
// other group.
func withRest[T any](groups []Group[T], rest []T, titleIfOnly, titleOtherwise string) []Group[T] {
	switch {
	case len(rest) == 0:
		return groups
	case len(groups) == 0:
		return []Group[T]{{titleIfOnly, rest}}
	}
	return append(groups, Group[T]{titleOtherwise, rest})
}
