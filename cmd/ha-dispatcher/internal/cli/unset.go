package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
)

// This file guards against unset shell variables. If U is unset, --user "$U" has an empty value, and --user $U --yes
// swallows the next flag as its value. Either can make a command do something other than what was meant, so every
// command refuses both.

// Keys of the flags' annotations.
const (
	optionalKey   = "optional"
	takesFlagsKey = "takes flags"
)

// Optional declares flags that may have an empty value, because that drops no protection and no filter.
func Optional(fl *pflag.FlagSet, names ...string) { annotate(fl, optionalKey, names) }

// MayTakeFlags declares flags whose values are meant for another program, and so may look like our own flags.
func MayTakeFlags(fl *pflag.FlagSet, names ...string) { annotate(fl, takesFlagsKey, names) }

// annotate marks the named flags with key. It panics if one has not been declared.
func annotate(fl *pflag.FlagSet, key string, names []string) {
	for _, name := range names {
		if err := fl.SetAnnotation(name, key, []string{}); err != nil {
			panic(err)
		}
	}
}

// CheckCommandLine calls CheckFlagValues for the command that args name. Doing so changes the flag sets under root, so root
// must not be used to run the command afterward.
func CheckCommandLine(root *cobra.Command, args []string) error {
	c, args, err := root.Find(args)
	if err != nil || c.DisableFlagParsing {
		return nil // running the command reports an unknown one
	}
	c.InitDefaultHelpFlag() // Cobra adds it only when it runs a command
	return CheckFlagValues(c.Flags(), args)
}

// CheckFlagValues returns a usage error for the first flag in args whose value is empty, another flag of fl, or --. A value
// that looks like a flag is accepted if the user has joined it to its own flag with =.
//
// It reads the arguments as they were typed, because parsing drops empty lists and overwritten values.
func CheckFlagValues(fl *pflag.FlagSet, args []string) error {
	given := givenFlags(fl, args)
	for _, f := range given {
		_, takesFlags := f.Annotations[takesFlagsKey]
		next := flagOf(fl, f.value)
		switch {
		case takesFlags:
		case f.value == "--" && followsFlag(fl, args, f):
			return console.SwallowedFlag("--"+f.Name, "--")
		case next != nil && followsFlag(fl, args, f):
			return console.SwallowedFlag("--"+f.Name, "--"+next.Name)
		case f.Name == "context" && hasFlag(given, "server"):
			continue // with --server, an empty --context overrides $HA_DISPATCHER_CONTEXT
		}
		if err := CheckNotEmpty(f.Flag, f.value); err != nil {
			return err
		}
	}
	return nil
}

// CheckNotEmpty returns a usage error if value, or a part of it, is empty, unless f is Optional.
func CheckNotEmpty(f *pflag.Flag, value string) error {
	switch _, optional := f.Annotations[optionalKey]; {
	case optional:
	case strings.TrimSpace(value) == "":
		return console.EmptyFlag("--" + f.Name)
	case hasEmptyPart(f, value):
		return UsageError("--%s %q has an empty part. Is a variable unset? Complete that part, or remove it", f.Name, value)
	}
	return nil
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
