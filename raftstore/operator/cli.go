package operator

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"unicode"

	"github.com/ha-dispatcher/ha-dispatcher/internal/program/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// CLI is a command line for the operators of a program. Mount it in the program's own binary:
//
//	if len(os.Args) > 1 && os.Args[1] == "cluster" {
//		os.Exit(operator.NewCLI("ledger cluster", base, kinds.Apply).Run(ctx, os.Args[2:]))
//	}
//
// Without arguments, it lists its commands.
type CLI struct {
	// Name is how users call it, for the help.
	Name string
	// MachineName is the program's Config.MachineName, for backups of a stopped node.
	MachineName string
	// Machine returns the program's empty state machine, for the commands that work on a stopped node. A program
	// on backend.Replicate returns the result of Program.MachineFor here.
	Machine func() raftstore.Machine
	// Stdout and Stderr default to those of the process.
	Stdout, Stderr io.Writer
	// Version is the program's Config.Version. If it is set, the commands refuse to replay the log of a later release.
	Version uint32
}

// NewCLI returns the command line for a program that passes this apply function to raftstore.Replicate. base has the
// program's own settings, as for Flags.Config.
func NewCLI[S, C, R any](name string, base raftstore.Config, apply func(*S, C) (R, error)) *CLI {
	return &CLI{Name: name, MachineName: base.MachineName, Version: base.Version, Machine: func() raftstore.Machine {
		return raftstore.MachineFor(base, apply)
	}}
}

// The exit codes.
const (
	exitFailed      = 1
	exitUsage       = 2
	exitUnavailable = 3
	exitUnknown     = 4
)

// exitError is an error with an exit code other than exitFailed.
type exitError struct {
	code int
	err  error
}

func (e exitError) Error() string { return e.err.Error() }
func (e exitError) Unwrap() error { return e.err }

func exitCode(err error) int {
	if e, ok := errors.AsType[exitError](err); ok {
		return e.code
	}
	switch {
	case err == nil:
		return 0
	case errors.As(err, new(nodeadmin.UsageError)):
		return exitUsage
	}
	return exitFailed
}

// verb is a command of the CLI.
type verb struct {
	name, args, summary string
	minArgs, maxArgs    int
	// define defines its flags, and returns the function that runs it.
	define func(s *session, set *flag.FlagSet) func(ctx context.Context, args []string) error
}

var verbs = []verb{
	{"status", "", "Show the members and their problems", 0, 0, (*session).status},
	{"join", "ID HOST:PORT", "Add a running node, or change a member's address", 2, 2, (*session).join},
	{"remove", "ID", "Remove a member, dead or alive", 1, 1, (*session).remove},
	{"transfer", "[ID]", "Hand leadership to another node", 0, 1, (*session).transfer},
	{"verify", "", "Check that all members have the same state", 0, 0, (*session).verify},
	{"data-format", "", "Check that all members have switched to data format 2", 0, 0, (*session).dataFormat},
	{"backup", "FILE", "Save the state of the cluster, or of a stopped node", 1, 1, (*session).backup},
	{"restore", "FILE", "Replace the state of the cluster with a backup", 1, 1, (*session).restore},
	{"reinstate", "", "Take back the Mesos frameworks that the cluster has left to a copy of itself", 0, 0, (*session).reinstate},
	{"log", "", "Print the commands of a stopped node as JSON, one per line", 0, 0, (*session).log},
	{"state", "", "Print the state of a stopped node as JSON", 0, 0, (*session).state},
	{"repair", "ID", "Set the damaged data of a stopped node aside, so that it copies that of the others", 1, 1, (*session).repair},
	{"recover", "", "Turn a stopped node into a new cluster after the majority is lost", 0, 0, (*session).recover},
	{"revive", "", "Let a node start again after a mistaken recovery has replaced its cluster", 0, 0, (*session).revive},
	{"certs", "ID=HOST[,HOST...]...", "Create a CA, and a key and a certificate for each node", 1, math.MaxInt, (*session).certs},
}

// action runs a verb with its arguments.
type action = func(ctx context.Context, args []string) error

// session is one run of a CLI.
type session struct {
	*CLI
	out, messages io.Writer
}

// Run runs the command in args, and returns the exit code for the process: 0 for success, 1 if the command has failed or
// found a problem, 2 for wrong usage, 3 if the cluster is unavailable and nothing has changed, and 4 if a change may or
// may not have been made.
func (c *CLI) Run(ctx context.Context, args []string) int {
	s := &session{CLI: c, out: cmp.Or[io.Writer](c.Stdout, os.Stdout), messages: cmp.Or[io.Writer](c.Stderr, os.Stderr)}
	err := nodeadmin.WithKeyAdvice(s.run(ctx, args))
	if err != nil {
		fmt.Fprintf(s.messages, "%s: %v\n", c.Name, err)
	}
	return exitCode(err)
}

func (s *session) run(ctx context.Context, args []string) error {
	if len(args) == 0 {
		s.printVerbs(s.messages)
		return nodeadmin.Usagef("name a command")
	}
	if slices.Contains([]string{"help", "-h", "-help", "--help"}, args[0]) {
		if len(args) > 1 {
			return s.run(ctx, []string{args[1], "-h"})
		}
		s.printVerbs(s.out)
		return nil
	}
	i := slices.IndexFunc(verbs, func(v verb) bool { return v.name == args[0] })
	if i < 0 {
		return nodeadmin.Usagef("%q is not a command; the command comes before its flags, and '%s help' lists them", args[0], s.Name)
	}
	return s.runVerb(ctx, verbs[i], args[1:])
}

func (s *session) runVerb(ctx context.Context, v verb, args []string) error {
	set := flag.NewFlagSet(v.name, flag.ContinueOnError)
	set.SetOutput(io.Discard)
	run := v.define(s, set)
	usage := strings.TrimSpace(s.Name + " " + v.name + " [flags] " + v.args)
	args, err := parseAnywhere(set, args)
	switch {
	case errors.Is(err, flag.ErrHelp):
		fmt.Fprintf(s.out, "Usage: %s\n\n%s.\n\n", usage, v.summary)
		set.SetOutput(s.out)
		set.PrintDefaults()
		return nil
	case err != nil:
		return nodeadmin.Usagef("%w; see '%s %s -h'", err, s.Name, v.name)
	case len(args) < v.minArgs || len(args) > v.maxArgs || slices.Contains(args, ""):
		return nodeadmin.Usagef("usage: %s", usage)
	}
	if err := checkNotEmpty(set, func(string) bool { return true }); err != nil {
		return err
	}
	return run(ctx, args)
}

// parseAnywhere also accepts flags after the arguments, which it returns.
func parseAnywhere(set *flag.FlagSet, rest []string) (args []string, err error) {
	for {
		if err := set.Parse(rest); err != nil || set.NArg() == 0 {
			return args, err
		}
		args, rest = append(args, set.Arg(0)), set.Args()[1:]
	}
}

func (s *session) printVerbs(to io.Writer) {
	fmt.Fprintf(to, "Usage: %s COMMAND [flags]\n\n", s.Name)
	_ = printTable(to, func(w io.Writer) {
		for _, v := range verbs {
			fmt.Fprintf(w, "  %s %s\t%s\n", v.name, v.args, v.summary)
		}
	})
	fmt.Fprintf(to, "\n'%s COMMAND -h' lists a command's flags.\n", s.Name)
}

func printTable(to io.Writer, rows func(io.Writer)) error {
	w := tabwriter.NewWriter(to, 0, 8, 2, ' ', 0)
	rows(w)
	return w.Flush()
}

// show prints a value as JSON, or else as a table.
func (s *session) show(asJSON bool, v any, rows func(io.Writer)) error {
	if !asJSON {
		return printTable(s.out, rows)
	}
	e := json.NewEncoder(s.out)
	e.SetIndent("", "  ")
	return e.Encode(v)
}

// printable keeps a text from another machine on one line, and from controlling the terminal.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, text)
}
