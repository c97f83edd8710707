package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// The declarations of commands and flags use the functions in this file to tell CheckFlagValues what to refuse.
// Without them, an empty value is refused, and a flag that is taken for another flag's value gets a warning.
//
// Leave it at that warning for a new flag, shorthand or alias, because scripts may already pass that word as a value.
// TestSwallowedFlagsAreRefusedAsInTheRelease fails otherwise.

// Keys of the annotations.
const (
	lenientKey          = "lenient"
	optionalKey         = "optional"
	takesFlagsKey       = "takes flags"
	neverAValueKey      = "never a value"
	notRequiredValueKey = "not a required value"
)

// Lenient declares that no flag values of a command are refused, because it only reads, or starts a server.
func Lenient(c *cobra.Command) *cobra.Command {
	annotateCommand(c, lenientKey)
	return c
}

// Optional declares flags that select nothing. An empty value means none or the default, or the command has a better
// error for it.
func Optional(fl *pflag.FlagSet, words ...string) { annotate(fl, optionalKey, words) }

// MayTakeFlags declares flags whose values are meant for another program, so they may well look like our flags.
func MayTakeFlags(fl *pflag.FlagSet, words ...string) { annotate(fl, takesFlagsKey, words) }

// NeverAValue declares spellings of flags, such as --dry-run, that are refused as the value of another flag.
func NeverAValue(fl *pflag.FlagSet, words ...string) { annotate(fl, neverAValueKey, words) }

// NotARequiredValue is NeverAValue for flags that neither restrict nor redirect a command, such as --json. An optional
// flag may take them as its value, with a warning, because the command then does no more than it should.
func NotARequiredValue(fl *pflag.FlagSet, words ...string) { annotate(fl, notRequiredValueKey, words) }

// CheckFlagValues looks for the values that an unset shell variable leaves behind: an empty one, or the next flag.
// Otherwise, kill --user "$U" would select everybody's drivers, and --context "$C" the default cluster. The declarations
// of the command and its flags say what is refused; see empty_rules.go. Any other swallowed flag gets a warning.
//
// It reads the arguments as they were typed, because parsing drops empty lists and overwritten values. That leaves
// root unfit for running the command.
func CheckFlagValues(root *cobra.Command, args []string, stderr io.Writer) error {
	c, args, err := root.Find(args)
	if err != nil || c.DisableFlagParsing {
		return nil // running the command reports it
	}
	guardHelp(c)
	if err := refuseFlagValues(c, args); err != nil {
		return err
	}
	WarnOfSwallowedFlags(c.Flags(), args, stderr)
	return nil
}

// guardHelp declares the help flag, which Cobra adds only when it runs a command.
func guardHelp(c *cobra.Command) {
	c.InitDefaultHelpFlag()
	NeverAValue(c.Flags(), "--help")
	if c.Flags().ShorthandLookup("h") == c.Flags().Lookup("help") {
		NeverAValue(c.Flags(), "-h")
	}
}

// givenFlag is one use of a flag on the command line.
type givenFlag struct {
	*pflag.Flag
	value string
}

// givenFlags returns the flags in args without setting them. It returns none if the command is not going to run,
// because a flag is unknown or asks for help.
func givenFlags(fl *pflag.FlagSet, args []string) (given []givenFlag) {
	err := fl.ParseAll(args, func(f *pflag.Flag, value string) error {
		given = append(given, givenFlag{f, value})
		return nil
	})
	if err != nil || hasFlag(given, "help") {
		return nil
	}
	return given
}

func hasFlag(given []givenFlag, name string) bool {
	return slices.ContainsFunc(given, func(f givenFlag) bool { return f.Name == name })
}

// refuseFlagValues returns an error for the first value that the declarations refuse.
func refuseFlagValues(c *cobra.Command, args []string) error {
	if isLenient(c) {
		return nil
	}
	given := givenFlags(c.Flags(), args)
	for _, f := range given {
		switch {
		case refusesAsValue(c.Flags(), f.Flag, f.value) && !slices.Contains(args, "--"+f.Name+"="+f.value):
			return UsageError("--%[1]s has no value: it is followed by %[2]s. Is a variable unset? "+
				"If that is the value, write --%[1]s=%[2]s", f.Name, f.value)
		case isOptional(f.Flag), f.Name == "context" && hasFlag(given, "server"): // that overrides $HA_DISPATCHER_CONTEXT
		case strings.TrimSpace(f.value) == "":
			return EmptyFlagError(f.Name)
		case hasEmptyPart(f.Flag, f.value):
			return UsageError("--%s %q has an empty part. Is a variable unset? Complete that part, or remove it", f.Name, f.value)
		}
	}
	return nil
}

// EmptyFlagError returns the usage error for a flag whose value is empty.
func EmptyFlagError(name string) error {
	return UsageError("--%s is empty. Is a variable unset? Give it a value, or omit the flag", name)
}

// WarnOfSwallowedFlags warns about each flag in args that takes the next flag, or --, as its value.
func WarnOfSwallowedFlags(fl *pflag.FlagSet, args []string, stderr io.Writer) {
	for _, f := range givenFlags(fl, args) {
		next := flagOf(fl, f.value)
		if takesFlags(f.Flag) || next == nil && f.value != "--" || !followsFlag(fl, args, f) {
			continue
		}
		swallowed := "--"
		if next != nil {
			swallowed += next.Name // the rest of the word may be a secret
		}
		fmt.Fprintf(stderr, "warning: --%[1]s takes %[2]s as its value, so %[2]s has no effect. Is a variable unset? "+
			"If that is the value, join the two with =\n", f.Name, swallowed)
	}
}

// followsFlag reports whether the value of f was typed as a word of its own, and not joined to the flag.
func followsFlag(fl *pflag.FlagSet, args []string, f givenFlag) bool {
	for i := 1; i < len(args); i++ {
		if args[i] == f.value && !strings.Contains(args[i-1], "=") && flagOf(fl, args[i-1]) == f.Flag {
			return true
		}
	}
	return false
}

// flagOf returns the flag that a word names, or nil. Of several shorthands in one word, it returns the last.
func flagOf(fl *pflag.FlagSet, word string) (f *pflag.Flag) {
	word, _, _ = strings.Cut(word, "=")
	if name, long := strings.CutPrefix(word, "--"); long {
		return fl.Lookup(name)
	}
	if !strings.HasPrefix(word, "-") {
		return nil
	}
	for i := 1; i < len(word); i++ {
		f = fl.ShorthandLookup(word[i : i+1])
		if f == nil || f.NoOptDefVal == "" { // the rest would be its value
			break
		}
	}
	return f
}

// hasEmptyPart reports whether a list has an empty element, or a label an empty key or value.
func hasEmptyPart(f *pflag.Flag, value string) bool {
	if f.Value.Type() != "stringSlice" {
		return false
	}
	blank := func(text string) bool { return strings.TrimSpace(strings.ReplaceAll(text, `"`, "")) == "" } // lists are CSV
	return slices.ContainsFunc(strings.Split(strings.ReplaceAll(value, `\,`, "_"), ","), func(element string) bool {
		key, rest, paired := strings.Cut(element, ":")
		if !paired {
			key, rest, paired = strings.Cut(element, "=")
		}
		return blank(element) || f.Name == "label" && paired && (blank(key) || blank(rest))
	})
}

func annotateCommand(c *cobra.Command, key string) {
	if c.Annotations == nil {
		c.Annotations = map[string]string{}
	}
	c.Annotations[key] = ""
}

// annotate records each word under a key of the flag that it names, which must have been declared.
func annotate(fl *pflag.FlagSet, key string, words []string) {
	for _, word := range words {
		f := flagOf(fl, word)
		if f.Annotations == nil {
			f.Annotations = map[string][]string{}
		}
		f.Annotations[key] = append(f.Annotations[key], word)
	}
}

func isLenient(c *cobra.Command) bool {
	_, found := c.Annotations[lenientKey]
	return found
}

func isOptional(f *pflag.Flag) bool { return len(f.Annotations[optionalKey]) > 0 }

func takesFlags(f *pflag.Flag) bool { return len(f.Annotations[takesFlagsKey]) > 0 }

// refusesAsValue reports whether a word is a flag, or --, that f must not take as its value.
func refusesAsValue(fl *pflag.FlagSet, f *pflag.Flag, word string) bool {
	if word == "--" {
		return !isOptional(f)
	}
	next := flagOf(fl, word)
	if next == nil || takesFlags(f) {
		return false
	}
	if strings.HasPrefix(word, "--") {
		word, _, _ = strings.Cut(word, "=")
	}
	if slices.Contains(next.Annotations[notRequiredValueKey], word) {
		return !isOptional(f)
	}
	return slices.Contains(next.Annotations[neverAValueKey], word)
}
