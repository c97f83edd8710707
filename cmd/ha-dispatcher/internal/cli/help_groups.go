package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// This file divides the flags and subcommands of a command into the titled groups of its help. A command declares its
// groups by name, and they are stored in its annotations until the help is written.

// Titles of the groups that commands don't declare themselves.
const (
	ConnectionFlags = "Connection flags" // the flags of every command that calls a server
	OtherFlags      = "Other flags"      // the flags that are in none of their command's groups
	OtherCommands   = "Other commands"   // the subcommands that are in none of their parent's groups
)

// Keys of the command annotations that store the groups. Each annotation has one line for each group, with its title
// and the names of its members, separated by tabs.
const (
	flagGroupsKey      = "flag groups"
	commandGroupsKey   = "command groups"
	connectionGroupKey = "connection flags"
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
	nameOf := func(f *pflag.Flag) string { return f.Name }
	connection, rest := takeGroups(c.Annotations[connectionGroupKey], rest, nameOf)
	groups, rest := takeGroups(c.Annotations[flagGroupsKey], rest, nameOf)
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
