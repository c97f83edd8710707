package main

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// lenient are the commands whose flag values are not checked, because they only read, or start a server. Every
// other command is checked, including any new one.
var lenient = []string{
	"agents", "events", "list", "logs", "status", "version",
	"apps", "apps events", "apps executors", "apps logs", "apps status",
	"cluster events", "cluster health", "cluster members", "cluster snapshot inspect",
	"schedule export", "schedule list", "schedule next", "schedule runs", "schedule status",
	"queue list", "token list", "user list",
	"config check", "dev", "executor", "mesos", "serve", "shuffle-service",
}

// optionalFlags select nothing. An empty value means none or the default, or the command has a better error for it.
var optionalFlags = []string{
	"arg", "ca", "cert", keyFileFlag, "idempotency-key", "key", "note", "offline", "overlap", "quarantine", "reason", "resource", "timezone",
	"token-file", "total-memory",
}

// harmlessFlags neither restrict nor redirect a command, so it does no more if one is taken for another flag's value.
var harmlessFlags = []string{"again", "class", "cores", "follow", "json", "memory", "name", "note", "reason", "supervise", "wait", "yes"}

// validAsValues lists, by command, the flags that are also accepted as another flag's value. A flag that is added to
// a released command belongs here, because scripts may already pass that word as a value.
var validAsValues = map[string][]string{
	"cluster events":        {"-o", "--output"},
	"cluster snapshot save": {"--with-files"},
	"context add":           {"--upload"},
	"kill":                  {"--wait"},
	"migrate":               {"--conf", "--properties-file", "--rollback"},
	"queue limit":           {"--guaranteed-cores", "--guaranteed-memory"},
	"schedule apply":        {"--upload"},
	"schedule backfill":     {"--ignore-pause"},
	"schedule set":          {"--upload"},
	"schedule update":       driverFlagsValidAsValues,
	"submit":                append([]string{"--replace"}, driverFlagsValidAsValues...),
}

var driverFlagsValidAsValues = []string{
	"-c", "-v", "--deploy-mode", "--driver-class-path", "--driver-default-class-path", "--driver-java-options", "--driver-library-path",
	"--exclude-packages", "--executor-cores", "--executor-memory", "--extra-properties-file", "--keytab", "--kill", "--load-spark-defaults",
	"--master", "--num-executors", "--principal", "--properties-file", "--proxy-user", "--remote", "--repositories", "--status",
	"--total-executor-cores", "--upload", "--verbose", "--version",
}

// subcommandPath returns the words of a command without the program's name.
func subcommandPath(c *cobra.Command) string {
	return strings.TrimPrefix(c.CommandPath(), c.Root().Name()+" ")
}

// checkFlagValues refuses the values that an unset shell variable leaves behind: an empty one, or the next flag.
// Otherwise, kill --user "$U" would select everybody's drivers, and --context "$C" the default cluster.
//
// It reads the arguments as they were typed, because parsing drops empty lists and overwritten values.
func checkFlagValues(args []string) error {
	c, args, err := newRoot().Find(args) // a copy, so that the real flags are parsed only once
	if err != nil || c.DisableFlagParsing || slices.Contains(lenient, subcommandPath(c)) {
		return nil // running the command reports it
	}
	c.InitDefaultHelpFlag()
	var flags []*pflag.Flag
	var values []string
	given := map[string]bool{}
	err = c.Flags().ParseAll(args, func(f *pflag.Flag, value string) error {
		flags, values, given[f.Name] = append(flags, f), append(values, value), true
		return nil
	})
	if err != nil || given["help"] {
		return nil // running the command reports it
	}
	for i, f := range flags {
		switch value := values[i]; {
		case swallowsFlag(c, f, value) && !slices.Contains(args, "--"+f.Name+"="+value):
			return usageError("--%[1]s has no value: it is followed by %[2]s. Is a variable unset? If that is the value, write --%[1]s=%[2]s", f.Name, value)
		case mayBeEmpty(c, f), f.Name == "context" && given["server"]: // that overrides $HA_DISPATCHER_CONTEXT
		case strings.TrimSpace(value) == "":
			return emptyFlagError(f.Name)
		case hasEmptyPart(f, value):
			return usageError("--%s %q has an empty part. Is a variable unset? Complete that part, or remove it", f.Name, value)
		}
	}
	return nil
}

func emptyFlagError(name string) error {
	return usageError("--%s is empty. Is a variable unset? Give it a value, or omit the flag", name)
}

// swallowsFlag reports whether the value of f is another flag, and taking it for a value could do harm.
func swallowsFlag(c *cobra.Command, f *pflag.Flag, value string) bool {
	if word, _, _ := strings.Cut(value, "="); f.Name == "arg" || slices.Contains(validAsValues[subcommandPath(c)], word) {
		return false
	}
	if value == "--" {
		return !mayBeEmpty(c, f)
	}
	next := flagOf(c, value)
	return next != nil && (!mayBeEmpty(c, f) || !slices.Contains(harmlessFlags, next.Name))
}

// flagOf returns the flag of c that a word names, or nil.
func flagOf(c *cobra.Command, word string) *pflag.Flag {
	if name, long := strings.CutPrefix(word, "--"); long {
		name, _, _ = strings.Cut(name, "=")
		return c.Flags().Lookup(name)
	}
	if len(word) == 2 && word[0] == '-' {
		return c.Flags().ShorthandLookup(word[1:])
	}
	return nil
}

// mayBeEmpty reports whether a flag is optional, or describes a driver to submit.
func mayBeEmpty(c *cobra.Command, f *pflag.Flag) bool {
	if f.Name == "user" && c.Parent().Name() == "token" { // not a filter: the default is the token's name
		return true
	}
	ofDriver := pflag.NewFlagSet("", pflag.ContinueOnError)
	new(driverFlags).register(ofDriver)
	return slices.Contains(optionalFlags, f.Name) || c.Flags().Lookup("command") != nil && ofDriver.Lookup(f.Name) != nil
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
