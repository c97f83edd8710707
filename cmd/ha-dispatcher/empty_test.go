package main

import (
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli/clitest"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// decide returns what CheckFlagValues does with a command line: its warnings, or its refusal.
func decide(args ...string) (warnings string, err error) {
	var stderr strings.Builder
	err = cli.CheckFlagValues(newRoot(), args, &stderr)
	return stderr.String(), err
}

// eachCommand visits a command and all those beneath it.
func eachCommand(c *cobra.Command, visit func(*cobra.Command)) {
	c.InitDefaultHelpFlag()
	visit(c)
	for _, sub := range c.Commands() {
		eachCommand(sub, visit)
	}
}

// spellings returns, in order, -- and the words that name the flags of a command, other than for help.
func spellings(c *cobra.Command) []string {
	words := []string{"--"}
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Name == "help" {
			return
		}
		words = append(words, "--"+f.Name)
		if f.Shorthand != "" {
			words = append(words, "-"+f.Shorthand)
		}
		if alias := "driver-" + f.Name; c.Flags().Lookup(alias) == f {
			words = append(words, "--"+alias)
		}
	})
	slices.Sort(words)
	return words
}

// Each line of the file has a command, some of its flags, and all the values that 0.5.0 refuses for them, where two quotes
// are the empty one. Refusing another word would break scripts, so the file never changes.
func TestSwallowedFlagsAreRefusedAsInTheRelease(t *testing.T) {
	text, err := os.ReadFile("testdata/refused-values.txt")
	if err != nil {
		t.Fatal(err)
	}
	root := newRoot()
	for line := range strings.Lines(string(text)) {
		columns := strings.Split(line, "|")
		c, _, err := root.Find(strings.Fields(columns[0]))
		if err != nil {
			t.Fatal(err)
		}
		for flag := range strings.FieldsSeq(columns[1]) {
			var refused []string
			for _, word := range append([]string{"''"}, spellings(c)...) {
				args := append(strings.Fields(columns[0]), flag, strings.Trim(word, "'"))
				if cli.CheckFlagValues(root, args, io.Discard) != nil {
					refused = append(refused, word)
				}
			}
			if want := strings.Fields(columns[2]); !slices.Equal(refused, want) {
				t.Errorf("%s %s refuses %v, want %v", c.CommandPath(), flag, refused, want)
			}
		}
	}
}

func TestNoSwallowedFlagIsSilent(t *testing.T) {
	eachCommand(newRoot(), func(c *cobra.Command) {
		words := append(spellings(c), "--help")
		c.Flags().VisitAll(func(f *pflag.Flag) {
			if f.NoOptDefVal != "" {
				return
			}
			for _, word := range words {
				var stderr strings.Builder
				cli.WarnOfSwallowedFlags(c.Flags(), []string{"--" + f.Name, word}, &stderr)
				if warned := stderr.Len() > 0; warned == (f.Name == "arg") {
					t.Errorf("%s --%s %s: got a warning: %t", c.CommandPath(), f.Name, word, warned)
				}
			}
		})
	})
}

func TestOnlySwallowedFlagsGetAWarning(t *testing.T) {
	for line, want := range map[string]string{
		"submit --idempotency-key --replace --command true": "--idempotency-key takes --replace as its value",
		"submit --name -fv":                  "--name takes --verbose as",
		"submit --name -cpassword=x":         "--name takes --conf as",
		"submit --name=--json --name --json": "--name takes --json as",
		"list --user --queue=etl":            "--user takes --queue as",
		"list -qo --json":                    "--output takes --json as",
		"serve --name --auth-reads":          "--name takes --auth-reads as",
		"submit --name=--json --json":        "",
		"submit app.py --name --json":        "",
		"list -o--json":                      "",
		"list --search -etl":                 "",
		"list --search -":                    "",
		"list --user --json --help":          "",
	} {
		got, err := decide(strings.Fields(line)...)
		if err != nil || !strings.Contains(got, want) || want == "" && got != "" || strings.Contains(got, "password") {
			t.Errorf("%s: got %q and %v, want %q", line, got, err, want)
		}
	}
}

func TestAnUnsetShellVariableSelectsNoDrivers(t *testing.T) {
	url := clitest.StartFakeNode(t, api.Summary{ID: "driver-1", Name: "etl", State: "QUEUED"})
	for _, slip := range [][]string{
		{"--user", ""}, {"--user="}, {"--queue", ""}, {"--cause", ""}, {"--search", " \t"}, {"--state", ""}, {"--state", "QUEUED,"},
		{"--label", ""}, {"--label", ","}, {"--label", "a,,b"}, {"--label", `""`}, {"--label", "a", "--label", ""},
		{"--label", "team:"}, {"--label", ":etl"}, {"--label", "="}, {"--label", "k="},
		{"--user", "ann", "--user", ""}, {"--user", "--json"}, {"--search", "-y"}, {"--queue", "--user=ann"}, {"--server", ""},
	} {
		for _, verb := range []string{"kill", "resubmit"} {
			code, out := command(t, slices.Concat([]string{verb, "--server", url}, slip, []string{"--state", "QUEUED", "--yes"})...)
			if code != cli.ExitUsage || !strings.Contains(out, "Is a variable unset?") {
				t.Errorf("%s %q: got exit code %d, want %d with %q:\n%s", verb, slip, code, cli.ExitUsage, "Is a variable unset?", out)
			}
		}
	}
	for _, slip := range [][]string{
		{"kill", "driver-1", "--context", ""}, {"schedule", "backfill", "x", "--failed", "--from", "", "--to", ""},
		{"submit", "--name", "--dry-run", "--command", "true"}, {"token", "create", "x", "--user", "--role"}, {"migrate", "--mesos", ""},
		{"queue", "pause", "x", "--note", "--server=h"}, {"kill", "--user", "--"},
		{"kill", "--user", "--help"}, {"submit", "--name", "-h"},
	} {
		if _, err := decide(slip...); err == nil {
			t.Errorf("%q: got no error, want one", slip)
		}
	}
}

func TestMeaningfulEmptyValuesAreAccepted(t *testing.T) {
	for _, args := range [][]string{
		{"submit", "--name", "-f", "--command", "true"}, {"queue", "pause", "default", "--note", "--"},
		{"cluster", "snapshot", "save", "--offline", "", "f"}, {"token", "create", "x", "--user", ""},
		{"list", "--user", "", "--context", ""}, {"ls", "--label", ","},
		{"schedule", "update", "x", "--queue", "", "--jars", "", "--arg", "", "--arg", "--json"},
		{"submit", "--name", "", "--queue", "", "app.jar", "--user", ""},
		{"queue", "pause", "x", "--note", ""}, {"kill", "x", "--token-file", ""}, {"kill", "x", "--context", "", "--server", "h"},
		{"kill", "--search=--yes"}, {"kill", "--search", "-etl"}, {"kill", "--label", `k:YQ==,urgent,a:b\,`}, {"kill", "--user", "", "--help"},
	} {
		if _, err := decide(args...); err != nil {
			t.Errorf("%q: got %v, want no error", args, err)
		}
	}
}

func TestAnAddedFlagRemainsAValidValue(t *testing.T) {
	for value, want := range map[string]bool{"-c": true, "--replace": true, "--master=yarn": true, "--conf": false, "--dry-run": false} {
		if _, err := decide("submit", "--name", value); (err == nil) != want {
			t.Errorf("--name %s: got %v, want accepted = %t", value, err, want)
		}
	}
}
