package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// This file guards against unset shell variables. If U is unset, --user "$U" has an empty value, and --user $U --yes
// swallows the next flag as its value. Either can make a command change something other than what was meant.
//
// By default, CheckFlagValues refuses an empty value, and warns about a swallowed flag. Commands adjust this when they
// declare their flags, with the functions below. Those take flags as they are typed, such as "--dry-run" or "-y", and
// panic if a flag has not been declared.
//
// Leave it at the warning for a new flag, shorthand or alias, because scripts may already pass that word as a value.
// TestSwallowedFlagsAreRefusedAsInTheRelease fails otherwise.

// Keys of the annotations in which the declarations are stored. lenientKey is for commands, and the others for flags.
const (
	lenientKey          = "lenient"
	optionalKey         = "optional"
	takesFlagsKey       = "takes flags"
	neverAValueKey      = "never a value"
	notRequiredValueKey = "not a required value"
)

// Lenient declares that CheckFlagValues refuses no flag values of c, because c only reads or starts a server. Swallowed
// flags still get a warning. It returns c.
func Lenient(c *cobra.Command) *cobra.Command {
	annotateCommand(c, lenientKey)
	return c
}

// Optional declares flags that may have an empty value, because they select nothing. An empty value then means none or
// the default, or the command has a better error for it.
func Optional(fl *pflag.FlagSet, words ...string) { annotate(fl, optionalKey, words) }

// MayTakeFlags declares flags whose values are meant for another program, and so may look like our own flags.
func MayTakeFlags(fl *pflag.FlagSet, words ...string) { annotate(fl, takesFlagsKey, words) }

// NeverAValue declares spellings of flags, such as --dry-run, that are refused as the value of another flag.
func NeverAValue(fl *pflag.FlagSet, words ...string) { annotate(fl, neverAValueKey, words) }

// NotARequiredValue is like NeverAValue, for flags that neither restrict nor redirect a command, such as --json. An
// Optional flag may swallow them with only a warning, because the command then does no more than it should.
func NotARequiredValue(fl *pflag.FlagSet, words ...string) { annotate(fl, notRequiredValueKey, words) }

// CheckFlagValues looks in args for the flag values that an unset shell variable leaves behind: an empty value, or the
// next flag. Without this check, kill --user "$U" would select everybody's drivers, and --context "$C" the default
// cluster. It returns a usage error for a value that the declarations refuse, and warns on stderr about any other
// swallowed flag.
//
// It reads the arguments as they were typed, because parsing drops empty lists and overwritten values. Doing so changes the
// flag sets under root, so root must not be used to run the command afterward.
func CheckFlagValues(root *cobra.Command, args []string, stderr io.Writer) error {
	c, args, err := root.Find(args)
	if err != nil || c.DisableFlagParsing {
		return nil // running the command reports an unknown one
	}
	declareHelpFlag(c)
	if err := checkGivenValues(c, args); err != nil {
		return err
	}
	WarnOfSwallowedFlags(c.Flags(), args, stderr)
	return nil
}

// declareHelpFlag adds the help flag, which Cobra otherwise adds only when it runs a command, and refuses it as a
// value. It leaves -h alone if that is another flag, as in 'serve'.
func declareHelpFlag(c *cobra.Command) {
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

// checkGivenValues returns a usage error for the first flag value in args that the declarations of c refuse. A value
// that looks like a flag is accepted if the user has joined it to its own flag with =.
func checkGivenValues(c *cobra.Command, args []string) error {
	if isLenient(c) {
		return nil
	}
	given := givenFlags(c.Flags(), args)
	for _, f := range given {
		switch {
		case refusesAsValue(c.Flags(), f.Flag, f.value) && !slices.Contains(args, "--"+f.Name+"="+f.value):
			return UsageError("--%[1]s has no value: it is followed by %[2]s. Is a variable unset? "+
				"If that is the value, write --%[1]s=%[2]s", f.Name, f.value)
		case isOptional(f.Flag), f.Name == "context" && hasFlag(given, "server"):
			// The value may be empty. With --server, an empty --context overrides $HA_DISPATCHER_CONTEXT.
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
		if takesFlags(f.Flag) || (next == nil && f.value != "--") || !followsFlag(fl, args, f) {
			continue
		}
		swallowed := "--"
		if next != nil {
			swallowed += next.Name // print only the name, because the rest of the word may be a secret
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

// flagOf returns the flag that word names, such as --wait or -f, or nil. If word has several shorthands, it returns the
// last.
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
		if f == nil || f.NoOptDefVal == "" { // f takes a value, which is the rest of the word
			break
		}
	}
	return f
}

// hasEmptyPart reports whether value, a comma-separated list for f, has an empty element. For --label, an empty key or
// value in an element counts too.
func hasEmptyPart(f *pflag.Flag, value string) bool {
	if f.Value.Type() != "stringSlice" {
		return false
	}
	isBlank := func(text string) bool { return strings.TrimSpace(strings.ReplaceAll(text, `"`, "")) == "" } // lists are CSV
	// An escaped comma does not separate elements.
	elements := strings.Split(strings.ReplaceAll(value, `\,`, "_"), ",")
	return slices.ContainsFunc(elements, func(element string) bool {
		key, rest, isPair := strings.Cut(element, ":")
		if !isPair {
			key, rest, isPair = strings.Cut(element, "=")
		}
		return isBlank(element) || (f.Name == "label" && isPair && (isBlank(key) || isBlank(rest)))
	})
}

// annotateCommand marks c with key. Only the presence of the key matters, so its value is empty.
func annotateCommand(c *cobra.Command, key string) {
	if c.Annotations == nil {
		c.Annotations = map[string]string{}
	}
	c.Annotations[key] = ""
}

// annotate records each word under key in the annotations of the flag that the word names. The flag must have been
// declared.
func annotate(fl *pflag.FlagSet, key string, words []string) {
	for _, word := range words {
		f := flagOf(fl, word)
		_ = fl.SetAnnotation(f.Name, key, append(f.Annotations[key], word)) // fails only for an unknown flag
	}
}

// isLenient reports whether c was declared with Lenient.
func isLenient(c *cobra.Command) bool {
	_, found := c.Annotations[lenientKey]
	return found
}

// isOptional reports whether f was declared with Optional.
func isOptional(f *pflag.Flag) bool { return len(f.Annotations[optionalKey]) > 0 }

// takesFlags reports whether f was declared with MayTakeFlags.
func takesFlags(f *pflag.Flag) bool { return len(f.Annotations[takesFlagsKey]) > 0 }

// refusesAsValue reports whether f must not take word as its value, because word is -- or a flag that is declared with
// NeverAValue or NotARequiredValue.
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
