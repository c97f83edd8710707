package main

import (
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// allCommands returns a command and all below it, in the order of the help. It leaves out hidden ones.
func allCommands(c *cobra.Command) []*cobra.Command {
	all := []*cobra.Command{c}
	for _, group := range cli.CommandGroups(c) {
		for _, sub := range group.Members {
			all = append(all, allCommands(sub)...)
		}
	}
	return all
}

// pathOf returns the words that select a command.
func pathOf(c *cobra.Command) []string { return strings.Fields(c.CommandPath())[1:] }

func helpOf(t *testing.T, c *cobra.Command) string {
	t.Helper()
	var b strings.Builder
	c.SetOut(&b)
	assert.NoError(t, c.Help())
	return b.String()
}

// clearConnection removes the variables that change the defaults of flags.
func clearConnection(t *testing.T) {
	t.Helper()
	for _, name := range []string{"SERVERS", "CONTEXT", "TOKEN_FILE", "CA"} {
		t.Setenv("HA_DISPATCHER_"+name, "")
	}
}

func TestLongListsAreGrouped(t *testing.T) {
	const mostUngrouped = 8
	for _, c := range allCommands(newRoot()) {
		for _, group := range cli.FlagGroups(c) {
			for _, f := range group.Members {
				if f.Name != "help" && (group.Title == cli.OtherFlags || group.Title == "Flags" && len(group.Members) > mostUngrouped) {
					t.Errorf("%s --%s is in no group: add it to one with cli.GroupFlags", c.CommandPath(), f.Name)
				}
			}
		}
		for _, group := range cli.CommandGroups(c) {
			if group.Title == cli.OtherCommands || group.Title == "Commands" && len(group.Members) > mostUngrouped {
				for _, sub := range group.Members {
					t.Errorf("%s is in no group: add it to one with cli.GroupCommands", sub.CommandPath())
				}
			}
		}
	}
}

func TestHelpFitsTheWidth(t *testing.T) {
	clearConnection(t)
	for variable, width := range map[string]int{"": 80, "wide": 80, "70": 70, "150": 150} {
		t.Setenv("COLUMNS", variable)
		widest := 0
		for _, c := range allCommands(newRoot()) {
			help := helpOf(t, c)
			var code []string // is not wrapped, so it must fit the default width by itself
			for line := range strings.SplitSeq(c.Example+"\n"+c.Long, "\n") {
				if strings.HasPrefix(line, "  ") && !strings.HasPrefix(line, "  #") {
					code = append(code, line)
				}
			}
			for line := range strings.SplitSeq(help, "\n") {
				n := utf8.RuneCountInString(line)
				widest = max(widest, n)
				unbreakable := slices.Contains(code, line) || strings.Contains(line, "127.0.0.1:7097")
				if n > width && (n > 80 || !unbreakable) {
					t.Errorf("COLUMNS=%s %s: a line has %d columns, want at most %d:\n%s", variable, c.CommandPath(), n, width, line)
				}
			}
		}
		if widest < width {
			t.Errorf("COLUMNS=%s: the longest line has %d columns, want %d", variable, widest, width)
		}
	}
}

func TestNarrowHelpKeepsTheCommandsOfExamples(t *testing.T) {
	t.Setenv("COLUMNS", "1")
	for _, c := range allCommands(newRoot()) {
		help := helpOf(t, c)
		for line := range strings.Lines(c.Example) {
			if !strings.HasPrefix(line, "  #") && !strings.Contains(help, line) {
				t.Errorf("the help of %s lacks the line %q:\n%s", c.CommandPath(), line, help)
			}
		}
	}
}
