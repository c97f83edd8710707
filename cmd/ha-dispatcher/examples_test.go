package main

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/units"
)

func TestEveryCommandHasAValidExample(t *testing.T) {
	for _, c := range allCommands(newRoot()) {
		shown := false
		for _, args := range callsIn(c.Example) {
			called, err := parseCall(args)
			if err != nil {
				t.Errorf("the example %q of %s: %v", args, c.CommandPath(), err)
				continue
			}
			shown = shown || called.CommandPath() == c.CommandPath()
		}
		if cli.HasOwnAction(c) && !shown {
			t.Errorf("%s has no example that calls it", c.CommandPath())
		}
	}
}

func TestMistakesInExamplesAreFound(t *testing.T) {
	for example, want := range map[string]string{
		"ha-dispatcher cluster heal":                                 "unknown command",
		"until ha-dispatcher list --colour; do sleep 1; done":        "unknown flag",
		"ha-dispatcher list \\\n  --since yesterday":                 "must be a time",
		"ha-dispatcher list --state RUNNING,ASLEEP":                  "ASLEEP",
		"ha-dispatcher kill --user --yes":                            "has no value",
		"ha-dispatcher cluster join n4 > members":                    "RAFT-ADDRESS is missing",
		"ha-dispatcher cluster recover --offline d --peers n1=h:1":   "--yes is missing",
		"ha-dispatcher submit --memory much app.jar":                 "--memory",
		"ha-dispatcher submit --wait":                                "either an application or --command",
		"ha-dispatcher schedule set s --cron '* *' -- app.jar":       "--cron",
		"ha-dispatcher schedule set s --cron @daily -- --klass A a":  "unknown flag",
		"(sudo -u ha-dispatcher ha-dispatcher config check) | wc -l": "FILE is missing",
	} {
		calls := callsIn(example)
		if len(calls) != 1 {
			t.Fatalf("%s: got the calls %q, want one", example, calls)
		}
		if _, err := parseCall(calls[0]); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", example, err, want)
		}
	}
}

// shellToken matches a comment, an operator, or a word with its quotes.
var shellToken = regexp.MustCompile(`#.*|[\n;&|()<>]|(?:'[^']*'|"[^"]*"|[^\s;&|()<>'"])+`)

// callsIn returns the arguments of each call of ha-dispatcher in a shell script.
func callsIn(script string) (calls [][]string) {
	var words []string
	for _, token := range shellToken.FindAllString(strings.ReplaceAll(script, "\\\n", "")+"\n", -1) {
		if !strings.ContainsAny(token[:1], "#\n;&|()<>") {
			words = append(words, strings.Trim(token, `'"`))
			continue
		}
		if len(words) > 3 && words[0] == "sudo" { // sudo -u USER
			words = words[3:]
		}
		if i := slices.Index(words, "ha-dispatcher"); i >= 0 {
			calls = append(calls, words[i+1:])
		}
		words = nil
	}
	return calls
}

// parseCall checks a command line without running it, and returns its command.
func parseCall(args []string) (*cobra.Command, error) {
	if err := cli.CheckCommandLine(newRoot(), args); err != nil {
		return nil, err
	}
	c, rest, err := newRoot().Find(args)
	if err != nil {
		return nil, err
	}
	if !cli.HasOwnAction(c) {
		return nil, fmt.Errorf("unknown command %q for %s", rest, c.CommandPath())
	}
	if err := c.ParseFlags(rest); err != nil {
		return nil, err
	}
	return c, errors.Join(c.ValidateArgs(c.Flags().Args()), checkRequiredFlags(c), checkValues(c), checkSubmission(c))
}

// optionalPart matches the brackets in a usage line.
var optionalPart = regexp.MustCompile(`\[[^]]*]`)

// checkRequiredFlags checks that the flags outside of brackets in the usage line are set.
func checkRequiredFlags(c *cobra.Command) error {
	instead := map[string][]string{"serve": {"config"}, "backfill": {"failed", "cancel"}}
	if slices.ContainsFunc(instead[c.Name()], c.Flags().Changed) {
		return nil
	}
	for word := range strings.FieldsSeq(optionalPart.ReplaceAllString(c.Use, "")) {
		if name, _ := strings.CutPrefix(word, "--"); name != word && name != "" && !c.Flags().Changed(name) {
			return fmt.Errorf("%s is missing", word)
		}
	}
	return nil
}

// checkValues checks the values that a command parses only when it runs.
func checkValues(c *cobra.Command) (all error) {
	c.Flags().Visit(func(f *pflag.Flag) {
		var err error
		switch value := f.Value.String(); {
		case strings.HasSuffix(f.Name, "memory"):
			_, err = units.ParseSize(value)
		case f.Name == "cron":
			_, err = schedule.Parse(value, cmp.Or(c.Flag("timezone").Value.String(), "UTC"))
		case slices.Contains([]string{"state", "role", "output", "log-format", "log-store"}, f.Name):
			err = checkChoice(c, f)
		}
		if err != nil {
			all = errors.Join(all, fmt.Errorf("--%s: %w", f.Name, err))
		}
	})
	return all
}

// checkChoice compares a value with the fixed words that the shell offers for its flag.
func checkChoice(c *cobra.Command, f *pflag.Flag) error {
	complete, _ := c.GetFlagCompletionFunc(f.Name)
	choices, _ := complete(c, nil, "")
	for word := range strings.SplitSeq(strings.Trim(f.Value.String(), "[]"), ",") {
		if !slices.Contains(choices, word) {
			return fmt.Errorf("%q is not one of %v", word, choices)
		}
	}
	return nil
}

// checkSubmission checks that 'submit' and 'schedule set' are told what to run.
func checkSubmission(c *cobra.Command) error {
	fl := c.Flags()
	switch strings.Join(pathOf(c), " ") {
	case "submit":
		if fl.Changed("command") == (fl.NArg() > 0) {
			return errors.New("want either an application or --command")
		}
	case "schedule set":
		if c.ArgsLenAtDash() != 1 {
			return errors.New("want one name before --")
		}
		_, err := parseCall(append([]string{"submit"}, fl.Args()[1:]...))
		return err
	}
	return nil
}
