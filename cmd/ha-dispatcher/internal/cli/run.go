package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli/configfile"
)

// Run runs a command line, prints its error, and returns its exit code. Each call of newRoot must return a new tree.
func Run(ctx context.Context, newRoot func() *cobra.Command, args []string, stderr io.Writer) int {
	root := newRoot()
	root.SetArgs(args)
	root.SetErr(stderr)
	err := CheckFlagValues(newRoot(), args, stderr) // a copy, so that the real flags are parsed only once
	if err == nil {
		err = root.ExecuteContext(ctx)
	}
	if err == nil {
		return ExitOK
	}
	code := ExitFailed
	var silent *exitError
	if errors.As(err, &silent) {
		code, err = silent.code, silent.err
	}
	if err != nil {
		fmt.Fprintln(stderr, "Error:", PlainLines(err.Error())) // it may contain what a driver wrote
	}
	return code
}

// ApplyConventions gives all commands of a complete tree the same errors, syntax of values, completion and help.
func ApplyConventions(root *cobra.Command) {
	root.SilenceUsage = true
	root.SilenceErrors = true
	root.SetFlagErrorFunc(explainFlagError)
	root.InitDefaultCompletionCmd()
	completeFlags(root, flagChoices())
	enforceUsage(root)
	normalizeValues(root)
	installHelp(root)
}

// explainFlagError turns an error in the flags into a usage error that says what the user may have meant.
func explainFlagError(c *cobra.Command, err error) error {
	if c.HasSubCommands() && c.Flags().NArg() > 0 { // the flag is unknown because the subcommand is
		return unknownVerb(c, c.Flags().Arg(0))
	}
	text := FlagErrorText(err)
	if name, found := strings.CutPrefix(err.Error(), "unknown flag: "); found {
		if strings.HasSuffix(c.Use, "-- SUBMIT-ARGUMENTS") && isFlagOfSubmit(c.Root(), name) {
			text += "; the options of 'submit' go after --"
		} else if near := configfile.NearestFlag(name, c); near != "" {
			text += "; did you mean --" + near + "?"
		}
	}
	return UsageError("%s\nSee '%s --help'", text, c.CommandPath())
}

func isFlagOfSubmit(root *cobra.Command, word string) bool {
	submit, _, err := root.Find([]string{"submit"})
	return err == nil && submit.Flag(strings.TrimPrefix(word, "--")) != nil
}

// FlagErrorText returns the message for an error in the flags. It reports an unknown option in the same words as Spark.
func FlagErrorText(err error) string {
	text := configfile.ExplainValueError(err)
	if name, found := strings.CutPrefix(text, "unknown flag: "); found {
		return fmt.Sprintf("Unrecognized option: '%s'", name)
	}
	if i := strings.LastIndex(text, " in "); strings.HasPrefix(text, "unknown shorthand flag") && i >= 0 {
		return fmt.Sprintf("Unrecognized option: '%s'", text[i+4:])
	}
	return text
}

const passesArgumentsKey = "passes arguments"

// PassesArguments declares that the arguments of a command after the first are for another program, and may be empty.
func PassesArguments(c *cobra.Command) { annotateCommand(c, passesArgumentsKey) }

// enforceUsage makes every command exit with ExitUsage and a helpful message if
// it has too few or too many arguments, or an unknown subcommand. By default,
// Cobra exits with the code of a failed request, and prints the help for an
// unknown subcommand.
func enforceUsage(c *cobra.Command) {
	if c.HasSubCommands() && c.RunE == nil {
		c.Args = cobra.ArbitraryArgs
		c.DisableFlagsInUseLine = true
		c.RunE = func(c *cobra.Command, args []string) error {
			if len(args) == 0 {
				return c.Help()
			}
			return unknownVerb(c, args[0])
		}
	} else if check := c.Args; check != nil {
		c.Args = func(c *cobra.Command, args []string) error {
			err := check(c, args)
			blank := slices.IndexFunc(args, func(word string) bool { return strings.TrimSpace(word) == "" })
			if _, passes := c.Annotations[passesArgumentsKey]; passes && blank > 0 {
				blank = -1
			}
			switch {
			case err == nil && blank >= 0: // probably an unset variable, as in: kill "$ID"
				return UsageError("argument %d is empty\nUsage: %s\nSee '%s --help'", blank+1, c.UseLine(), c.CommandPath())
			case err == nil:
				return nil
			case c.HasSubCommands() && len(args) == 1 && (args[0] == "list" || args[0] == "ls"):
				return nil // names the command's default action, as in 'token list'
			case c.HasSubCommands() && len(args) > 0:
				return unknownVerb(c, args[0])
			case c.Name() == "serve": // uses Spark's error messages
				return err
			}
			return UsageError("%s\nUsage: %s\nSee '%s --help'", argCountMessage(c, args), c.UseLine(), c.CommandPath())
		}
	}
	for _, sub := range c.Commands() {
		enforceUsage(sub)
	}
}

// argCountMessage describes the missing or extra argument.
func argCountMessage(c *cobra.Command, args []string) string {
	use, _, _ := strings.Cut(c.Use, " [")
	use, _, _ = strings.Cut(use, " --")
	if want := strings.Fields(use)[1:]; len(args) < len(want) {
		return want[len(args)] + " is missing"
	}
	return fmt.Sprintf("unexpected argument %q", args[len(args)-1])
}

func unknownVerb(c *cobra.Command, word string) error {
	text := fmt.Sprintf("unknown command %q for %q", word, c.CommandPath())
	c.SuggestionsMinimumDistance = min(2, len(word)/2)
	if suggestions := c.SuggestionsFor(word); len(suggestions) > 0 {
		text += "; did you mean '" + strings.Join(suggestions, "' or '") + "'?"
	}
	return UsageError("%s\nSee '%s --help'", text, c.CommandPath())
}
