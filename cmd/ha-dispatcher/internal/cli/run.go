package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
)

// This file runs a command line, and turns mistakes in its flags, arguments and subcommands into usage errors that read
// the same for all commands.

// Run runs the command line args, prints its error to stderr, and returns its exit code. It calls newRoot twice, and
// each call must return a new tree of commands.
func Run(ctx context.Context, newRoot func() *cobra.Command, args []string, stderr io.Writer) int {
	root := newRoot()
	root.SetArgs(args)
	root.SetErr(stderr)
	// Check the flags on a second tree, because the check leaves its tree unfit for running the command.
	err := CheckCommandLine(newRoot(), args)
	if err == nil {
		err = root.ExecuteContext(ctx)
	}
	if err != nil && err.Error() != "" {
		// Any error that quotes an argument or a setting may quote a URL. Without a pattern, Text hides only the credentials in URLs.
		text := redact.Text(nil, err.Error())
		// A server has replaced stderr with its log, so that a blocked log cannot keep it from exiting.
		fmt.Fprintln(root.ErrOrStderr(), "Error:", PlainLines(text)) // the error may contain a driver's output
	}
	return ExitCode(err)
}

// ApplyConventions gives all commands under root the same error messages, syntax of values, completion and help. Call
// it once, after all commands have been added.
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

// explainFlagError turns an error in the flags of c into a usage error that says what the user may have meant.
func explainFlagError(c *cobra.Command, err error) error {
	if c.HasSubCommands() && c.Flags().NArg() > 0 { // the real mistake is an unknown subcommand
		return unknownCommandError(c, c.Flags().Arg(0))
	}
	text := FlagErrorText(err)
	if name, found := strings.CutPrefix(err.Error(), "unknown flag: "); found {
		if strings.HasSuffix(c.Use, "-- SUBMIT-ARGUMENTS") && isFlagOfSubmit(c.Root(), name) {
			text += "; the options of 'submit' go after --"
		} else if near := NearestFlag(name, c); near != "" {
			text += "; did you mean --" + near + "?"
		}
	}
	return UsageError("%s\nSee '%s --help'", text, c.CommandPath())
}

// isFlagOfSubmit reports whether word, such as --memory, is a flag of the 'submit' command.
func isFlagOfSubmit(root *cobra.Command, word string) bool {
	submit, _, err := root.Find([]string{"submit"})
	return err == nil && submit.Flag(strings.TrimPrefix(word, "--")) != nil
}

// FlagErrorText returns the message for an error in the flags. It reports an unknown option in the same words as Spark.
func FlagErrorText(err error) string {
	text := err.Error()
	if name, found := strings.CutPrefix(text, "unknown flag: "); found {
		return fmt.Sprintf("Unrecognized option: '%s'", name)
	}
	// pflag's message is: unknown shorthand flag: 'x' in -xyz
	if i := strings.LastIndex(text, " in "); strings.HasPrefix(text, "unknown shorthand flag") && i >= 0 {
		return fmt.Sprintf("Unrecognized option: '%s'", text[i+4:])
	}
	return text
}

// passesArgumentsKey is the annotation of a command for which PassesArguments was called.
const passesArgumentsKey = "passes arguments"

// PassesArguments declares that the arguments of c after the first are for another program, so they may be empty.
// Otherwise, an empty argument is a usage error.
func PassesArguments(c *cobra.Command) {
	if c.Annotations == nil {
		c.Annotations = map[string]string{}
	}
	c.Annotations[passesArgumentsKey] = ""
}

// enforceUsage makes c and its subcommands exit with ExitUsage and a helpful message for a missing, extra or empty
// argument, and for an unknown subcommand. By default, a wrong number of arguments would mean ExitFailed, and an
// unknown subcommand would only print the help.
func enforceUsage(c *cobra.Command) {
	if c.HasSubCommands() && c.RunE == nil {
		// c only groups its subcommands. HasOwnAction recognizes that by DisableFlagsInUseLine.
		c.Args = cobra.ArbitraryArgs
		c.DisableFlagsInUseLine = true
		c.RunE = func(c *cobra.Command, args []string) error {
			if len(args) == 0 {
				return c.Help()
			}
			return unknownCommandError(c, args[0])
		}
	} else if checkArgs := c.Args; checkArgs != nil {
		c.Args = func(c *cobra.Command, args []string) error {
			err := checkArgs(c, args)
			firstBlank := slices.IndexFunc(args, func(word string) bool { return strings.TrimSpace(word) == "" })
			if _, passes := c.Annotations[passesArgumentsKey]; passes && firstBlank > 0 {
				firstBlank = -1 // the argument is for another program, so treat it as not blank
			}
			switch {
			case err == nil && firstBlank >= 0: // probably an unset variable, as in: kill "$ID"
				return UsageError("argument %d is empty\nUsage: %s\nSee '%s --help'", firstBlank+1, c.UseLine(), c.CommandPath())
			case err == nil:
				return nil
			case c.HasSubCommands() && len(args) == 1 && (args[0] == "list" || args[0] == "ls"):
				return nil // 'apps list' means 'apps', by analogy with 'token list'
			case c.HasSubCommands() && len(args) > 0:
				return unknownCommandError(c, args[0])
			case c.Name() == "serve": // it has its own messages, which are Spark's
				return err
			}
			return UsageError("%s\nUsage: %s\nSee '%s --help'", argCountMessage(c, args), c.UseLine(), c.CommandPath())
		}
	}
	for _, sub := range c.Commands() {
		enforceUsage(sub)
	}
}

// argCountMessage describes the missing or extra argument. The required arguments are the words of c.Use between the
// command's name and the first optional part or flag.
func argCountMessage(c *cobra.Command, args []string) string {
	use, _, _ := strings.Cut(c.Use, " [")
	use, _, _ = strings.Cut(use, " --")
	if required := strings.Fields(use)[1:]; len(args) < len(required) {
		return required[len(args)] + " is missing"
	}
	return fmt.Sprintf("unexpected argument %q", args[len(args)-1])
}

// unknownCommandError returns the usage error for word, which is not a subcommand of c. It suggests subcommands with
// similar names.
func unknownCommandError(c *cobra.Command, word string) error {
	text := fmt.Sprintf("unknown command %q for %q", word, c.CommandPath())
	// Allow fewer edits for a short word, which would otherwise resemble too many commands.
	c.SuggestionsMinimumDistance = min(2, len(word)/2)
	if suggestions := c.SuggestionsFor(word); len(suggestions) > 0 {
		text += "; did you mean '" + strings.Join(suggestions, "' or '") + "'?"
	}
	return UsageError("%s\nSee '%s --help'", text, c.CommandPath())
}
