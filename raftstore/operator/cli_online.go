package operator

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
)

// This file has the subcommands that work on a running cluster, through the routes of NewHandler. Each method defines
// the flags of one subcommand, and returns its action; see subcommand.define.

// operation returns the define of a subcommand that sends an operation, and prints the response. Each of flags defines a flag
// of that subcommand.
func operation(op *nodeadmin.Operation, flags ...defineFlag) func(*invocation, *flag.FlagSet) action {
	return func(inv *invocation, set *flag.FlagSet) action {
		c, r := new(nodeadmin.Command), new(nodeadmin.Request)
		if op.Consent != "" {
			set.BoolVar(&c.Yes, "yes", false, op.Consent)
		}
		for _, define := range flags {
			define(set, c, r)
		}
		return inv.onlineAction(set, c, defaultWaitTimeout, func(ctx context.Context, args []string) error { return c.Run(ctx, op, *r, args) })
	}
}

// defineFlag defines a flag that sets a field of the command or of its request.
type defineFlag func(*flag.FlagSet, *nodeadmin.Command, *nodeadmin.Request)

func jsonFlag(set *flag.FlagSet, c *nodeadmin.Command, _ *nodeadmin.Request) {
	set.BoolVar(&c.JSON, "json", false, "print JSON")
}

func nonVoterFlag(set *flag.FlagSet, _ *nodeadmin.Command, r *nodeadmin.Request) {
	set.BoolVar(&r.NonVoter, "non-voter", false, "replicate the state to the node, but give it no vote")
}

// repairAdvice tells an operator what to do if the members' states differ.
const repairAdvice = "fix the program, and then restore a backup from a node that you trust"

// onlineAction defines the flags for reaching the cluster, and returns an action that connects c to it and calls run.
// run's context ends with -timeout, or with SIGINT or SIGTERM. wait is the default of -wait.
func (inv *invocation) onlineAction(set *flag.FlagSet, c *nodeadmin.Command, wait time.Duration, run action) action {
	c.Out, c.Messages = inv.out, inv.messages
	c.RepairAdvice = repairAdvice
	var cfg clientConfig
	set.StringVar(&cfg.servers, "server", "", "`URLs` of one or more nodes, separated by commas")
	set.StringVar(&cfg.tokenFile, "token-file", "", "`file` with a token of the nodes; if it has several, the first is used")
	set.StringVar(&cfg.caFile, "tls-ca", "", "`file` with the CA of the nodes' certificates (default: those of the system)")
	set.BoolVar(&cfg.insecure, "insecure", false, "allow plain HTTP to other machines")
	set.DurationVar(&c.Wait, "wait", wait, "how long to wait until the cluster is available; for status, until it is healthy")
	timeout := set.Duration("timeout", requestTimeout, "how long the whole command may take")
	return func(ctx context.Context, args []string) error {
		if err := cmp.Or(checkRequired("server", cfg.servers), checkRequired("token-file", cfg.tokenFile)); err != nil {
			return err
		}
		if *timeout <= 0 {
			return console.Usagef("-timeout must be positive")
		}
		// The default timeout must not cut a longer -wait short.
		if !isSet(set, "timeout") {
			*timeout = max(*timeout, c.Wait)
		}
		protocol, err := cfg.newClient()
		if err != nil {
			return err
		}
		defer protocol.close()
		c.Protocol, c.Servers = protocol, protocol.servers
		// Catch the signals, so that the command can clean up and report whether its request was executed.
		ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
		defer stop()
		ctx, cancel := context.WithTimeout(ctx, *timeout)
		defer cancel()
		return runUnlessBlocked(ctx, func() error { return run(ctx, args) })
	}
}

// runUnlessBlocked returns the result of run. A read or write on a pipe ignores ctx and can block forever, so it
// abandons run if that has not returned soon after ctx has ended.
func runUnlessBlocked(ctx context.Context, run func() error) error {
	const cleanupTimeout = 2 * time.Second
	done := make(chan error, 1)
	go func() { done <- run() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	select {
	case err := <-done:
		return err
	case <-time.After(cleanupTimeout):
		return unknownOutcome(fmt.Errorf("the command is blocked on a file or a pipe: %w", context.Cause(ctx)))
	}
}

const (
	// defaultWaitTimeout is the default of -wait for most subcommands. It is long enough for an election.
	defaultWaitTimeout = nodeadmin.ElectionTimeout
	// requestTimeout is the default of -timeout. It is enough to copy a state that fills a machine's memory.
	requestTimeout = 10 * time.Minute
)

// status prints the members, and fails unless the cluster is healthy. With -wait, it polls until the cluster is, and
// then reports the last status that it has seen.
func (inv *invocation) status(set *flag.FlagSet) action {
	c := new(nodeadmin.Command)
	jsonFlag(set, c, nil)
	return inv.onlineAction(set, c, 0, func(ctx context.Context, _ []string) error {
		responses, problem := c.Await(ctx, checkHealth)
		if responses == nil {
			return problem
		}
		st := responses[0].Status.(*status)
		for _, warning := range st.View().Health().Warnings { // not on stdout, where scripts expect one line per member
			fmt.Fprintln(inv.messages, "warning:", console.Plain(warning))
		}
		if len(st.DisabledKinds) > 0 { // no failure, because the rollout of the fix waits for this command after each node
			printDisabled(inv.messages, "warning: ", st.DisabledKinds)
		}
		for _, note := range []string{st.buildsNote(), st.OldLogic, st.NoRollback} {
			if note != "" && !c.JSON { // the JSON has the same
				fmt.Fprintln(inv.messages, "note:", console.Plain(note))
			}
		}
		return cmp.Or(c.Show(st), problem)
	})
}

// backup saves a backup from the running cluster, or with -data-dir from a stopped node.
func (inv *invocation) backup(set *flag.FlagSet) action {
	node := inv.stoppedFlags(set)
	skipPanics := skipPanicsFlag(set)
	c := new(nodeadmin.Command)
	fromCluster := inv.onlineAction(set, c, defaultWaitTimeout, func(ctx context.Context, args []string) error {
		return c.Backup(ctx, node.Files, args[0])
	})
	return func(ctx context.Context, args []string) error {
		switch {
		case node.DataDir == "" && *skipPanics:
			return console.Usagef("-skip-panics is for a stopped node, so it needs -data-dir")
		case node.DataDir == "":
			return fromCluster(ctx, args)
		case set.Lookup("server").Value.String() != "":
			return console.Usagef("use -server for a running cluster or -data-dir for a stopped node, but not both")
		case *skipPanics:
			if _, err := inv.skipPanickingCommands(node, inv.messages); err != nil { // the backup may go to stdout
				return err
			}
		}
		return node.Backup(args[0])
	}
}

// restore replaces the cluster's state with a backup. It verifies the file before it sends anything, and by default
// first saves the state that it is about to replace.
func (inv *invocation) restore(set *flag.FlagSet) action {
	c := new(nodeadmin.Command)
	set.BoolVar(&c.Yes, "yes", false, nodeadmin.Restore.Consent)
	set.BoolVar(&c.AllowUnpaused, nodeadmin.AllowUnpausedFlag, false, nodeadmin.AllowUnpausedHelp)
	discard := set.Bool(nodeadmin.DiscardFlag, false, nodeadmin.DiscardHelp)
	files := inv.files()
	set.StringVar(&files.KeyFile, nodeadmin.KeyFileFlag, "", "`file` with the backup's key, if the nodes don't have it")
	return inv.onlineAction(set, c, defaultWaitTimeout, func(ctx context.Context, args []string) error {
		archive, err := files.Open(args[0], files.Verify)
		if err != nil {
			return err
		}
		defer archive.Close()
		fmt.Fprintln(inv.messages, pauseNote)
		const risk = "this replaces the state of the whole cluster, and forgets every command and key since the backup"
		if err := nodeadmin.Confirm(c.Yes, risk); err != nil {
			return err
		}
		return c.Restore(ctx, archive, *discard)
	})
}
