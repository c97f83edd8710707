package operator

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// CLI is a command line for the operators of a program. Main has one. Other programs mount it in their binary:
//
//	if len(os.Args) > 1 && os.Args[1] == "cluster" {
//		os.Exit(operator.NewCLI("ledger cluster", base, kinds.Apply).Run(ctx, os.Args[2:]))
//	}
//
// Without arguments, it lists its commands.
type CLI struct {
	// Name is the command as users type it, such as "ledger cluster". It appears in the help and in error messages.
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

	lacksDuties bool // the program has no Mesos framework, so the help leaves out reinstate
}

// NewCLI returns the command line for a program that passes this apply function to raftstore.Replicate. base has the
// program's own settings, as for Flags.Config.
func NewCLI[S, C, R any](name string, base raftstore.Config, apply func(*S, C) (R, error)) *CLI {
	return &CLI{
		Name: name, MachineName: base.MachineName, Version: base.Version,
		Machine: func() raftstore.Machine {
			return raftstore.MachineFor(base, apply)
		},
	}
}

// subcommand is one command of the CLI.
type subcommand struct {
	name, args, summary string // as the help shows them
	minArgs, maxArgs    int    // the number of arguments, not counting flags
	// define adds the subcommand's flags to set, and returns the function to run once they are parsed.
	define func(inv *invocation, set *flag.FlagSet) func(ctx context.Context, args []string) error
}

// subcommands lists the commands in the order of the help. Those for a running cluster are in cli_online.go, cli_pause.go and
// cli_disable.go, and those for a stopped node in cli_offline.go, cli_inspect.go and cli_recover.go. cli_accept.go has one for both.
var subcommands = []subcommand{
	{"status", "", "Show the members and their problems", 0, 0, (*invocation).status},
	{"join", "ID HOST:PORT", "Add a running node, or change a member's address", 2, 2, operation(nodeadmin.Join, nonVoterFlag)},
	{"remove", "ID", "Remove a member, dead or alive", 1, 1, operation(nodeadmin.Remove)},
	{"transfer", "[ID]", "Hand leadership to another node", 0, 1, operation(nodeadmin.Transfer)},
	{"verify", "", "Check that all members have the same state", 0, 0, operation(nodeadmin.Verify, jsonFlag)},
	{"backup", "FILE", "Save the state of the cluster, or of a stopped node", 1, 1, (*invocation).backup},
	{"restore", "FILE", "Replace the state of the cluster with a backup", 1, 1, (*invocation).restore},
	{"pause", "", "Stop the deliveries of all outboxes, as a restore does", 0, 0, operation(pauseOperation)},
	{"resume", "[PAUSE]", "Show the messages that wait, and resume their delivery", 0, 1, (*invocation).resume},
	{"drop", "MESSAGE-ID...", "Remove messages from their outboxes without delivering them", 1, math.MaxInt, (*invocation).drop},
	{"disable", "KIND", "Refuse the requests of a kind, and let its timers wait", 1, 1, operation(disableOperation)},
	{"enable", "KIND", "Switch a kind on again", 1, 1, operation(enableOperation, mixedBuildsFlag)},
	{"purge", "", "Delete all older snapshots and log files, so that erased data leaves the nodes", 0, 0, operation(nodeadmin.Purge)},
	{"lift-refusal", "", "Accept all commands for 15 minutes although the memory is full", 0, 0, operation(nodeadmin.LiftRefusal)},
	{"reinstate", "", "Take back the work that the cluster has left to a copy of itself", 0, 0, operation(nodeadmin.Reinstate)},
	{"log", "", "Print the commands of a stopped node as JSON, one per line", 0, 0, (*invocation).log},
	{"state", "[BACKUP]", "Print the state of a stopped node, or in a backup, as JSON", 0, 1, (*invocation).state},
	{"repair", "ID", "Set the damaged data of a stopped node aside, so that it copies that of the others", 1, 1, (*invocation).repair},
	{"recover", "", "Turn a stopped node into a new cluster after the majority is lost, or apply has panicked", 0, 0, (*invocation).recover},
	{"revive", "", "Let a node start again after a mistaken recovery has replaced its cluster", 0, 0, (*invocation).revive},
	{"accept-new-logic", "", "Go on without the last leader's state, at the risk of other outcomes", 0, 0, (*invocation).acceptNewLogic},
	{"certs", "ID=HOST[,HOST...]...", "Create a CA, and a key and a certificate for each node", 1, math.MaxInt, (*invocation).certs},
}

// action runs a subcommand with its arguments, after its flags have been parsed.
type action = func(ctx context.Context, args []string) error

// invocation is one call of CLI.Run. Each subcommand is a method of it.
type invocation struct {
	*CLI
	out, messages io.Writer // for results, and for errors and warnings
}

// Run runs the command in args, and returns the exit code for the process: 0 for success, 1 if the command has failed or
// found a problem, 2 for wrong usage, 3 if the cluster is unavailable and nothing has changed, and 4 if a change may or
// may not have been made.
func (c *CLI) Run(ctx context.Context, args []string) int {
	inv := &invocation{CLI: c, out: cmp.Or[io.Writer](c.Stdout, os.Stdout), messages: cmp.Or[io.Writer](c.Stderr, os.Stderr)}
	err := nodeadmin.WithKeyAdvice(inv.run(ctx, args))
	if err != nil {
		fmt.Fprintf(inv.messages, "%s: %v\n", c.Name, err)
	}
	return console.ExitCode(err)
}

// run prints the help, or runs the subcommand that args[0] names.
func (inv *invocation) run(ctx context.Context, args []string) error {
	if len(args) == 0 {
		inv.printSubcommands(inv.messages)
		return console.Usagef("name a command")
	}
	if helpWords := []string{"help", "-h", "-help", "--help"}; slices.Contains(helpWords, args[0]) {
		if len(args) > 1 && !slices.Contains(helpWords, args[1]) {
			return inv.run(ctx, []string{args[1], "-h"})
		}
		inv.printSubcommands(inv.out)
		return nil
	}
	i := slices.IndexFunc(subcommands, func(cmd subcommand) bool { return cmd.name == args[0] })
	if i < 0 {
		return console.Usagef("%q is not a command; the command comes before its flags, and '%s help' lists them", args[0], inv.Name)
	}
	return inv.runSubcommand(ctx, subcommands[i], args[1:])
}

// runSubcommand parses and checks the flags and arguments of cmd, and then runs it.
func (inv *invocation) runSubcommand(ctx context.Context, cmd subcommand, words []string) error {
	flagSet := flag.NewFlagSet(cmd.name, flag.ContinueOnError)
	flagSet.SetOutput(io.Discard)
	run := cmd.define(inv, flagSet)
	usage := strings.TrimSpace(inv.Name + " " + cmd.name + " [flags] " + cmd.args)
	args, err := parseAnywhere(flagSet, words)
	switch {
	case errors.Is(err, flag.ErrHelp):
		fmt.Fprintf(inv.out, "Usage: %s\n\n%s.\n\n", usage, cmd.summary)
		flagSet.SetOutput(inv.out)
		flagSet.PrintDefaults()
		return nil
	case err != nil:
		return console.Usagef("%w; see '%s %s -h'", err, inv.Name, cmd.name)
	}
	if err := checkFlagValues(flagSet, words, func(string) bool { return true }); err != nil {
		return err
	}
	if len(args) < cmd.minArgs || len(args) > cmd.maxArgs || slices.Contains(args, "") {
		return console.Usagef("usage: %s", usage)
	}
	return run(ctx, args)
}

// parseAnywhere parses the flags in rest, and returns the other arguments. Unlike set.Parse, it also accepts flags
// after an argument.
func parseAnywhere(set *flag.FlagSet, rest []string) (args []string, err error) {
	for {
		if err := set.Parse(rest); err != nil || set.NArg() == 0 {
			return args, err
		}
		args, rest = append(args, set.Arg(0)), set.Args()[1:]
	}
}

// printSubcommands prints the top-level help, with a line for each subcommand.
func (inv *invocation) printSubcommands(to io.Writer) {
	fmt.Fprintf(to, "Usage: %s COMMAND [flags]\n\n", inv.Name)
	w := console.NewTable(to)
	for _, cmd := range subcommands {
		if cmd.name != "reinstate" || !inv.lacksDuties {
			fmt.Fprintf(w, "  %s %s\t%s\n", cmd.name, cmd.args, cmd.summary)
		}
	}
	_ = w.Flush() // only the help is lost
	fmt.Fprintf(to, "\n'%s COMMAND -h' lists a command's flags.\n", inv.Name)
}
