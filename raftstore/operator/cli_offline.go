package operator

import (
	"cmp"
	"context"
	"flag"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
)

// This file has the subcommands that need no running cluster. Package nodeadmin does their work, which they share with
// the command ha-dispatcher.

// files returns the settings with which package nodeadmin reads and writes this program's backups.
func (inv *invocation) files() nodeadmin.Files {
	program := nodeadmin.Program{MachineName: inv.MachineName, Machine: inv.Machine, Version: inv.Version}
	return nodeadmin.Files{Program: program, Notes: inv.messages}
}

// stoppedFlags defines the flags that name a stopped node. The result is filled in when set is parsed.
func (inv *invocation) stoppedFlags(set *flag.FlagSet) *nodeadmin.Stopped {
	node := &nodeadmin.Stopped{Files: inv.files()}
	set.StringVar(&node.DataDir, "data-dir", "", "data `directory` of a stopped node")
	set.StringVar(&node.KeyFile, nodeadmin.KeyFileFlag, "", "`file` with that node's keys, if its data is encrypted")
	return node
}

// offlineAction defines the flags that name a stopped node, and returns an action that calls run with that node.
func (inv *invocation) offlineAction(set *flag.FlagSet, run func(*nodeadmin.Stopped) error) action {
	node := inv.stoppedFlags(set)
	return func(context.Context, []string) error {
		if err := checkRequired("data-dir", node.DataDir); err != nil {
			return err
		}
		return run(node)
	}
}

// repair sets the data of a stopped node aside, so that the node copies that of the others when it starts.
func (inv *invocation) repair(set *flag.FlagSet) action {
	dataDir := set.String("data-dir", "", "data `directory` of the stopped node")
	return func(_ context.Context, args []string) error {
		if err := checkRequired("data-dir", *dataDir); err != nil {
			return err
		}
		return nodeadmin.Repair(inv.out, inv.messages, *dataDir, args[0])
	}
}

// revive lets a node start again after a mistaken recovery has replaced its cluster.
func (inv *invocation) revive(set *flag.FlagSet) action {
	yes := set.Bool("yes", false, "confirm that the recovered cluster is stopped for good")
	return inv.offlineAction(set, func(node *nodeadmin.Stopped) error { return node.Revive(inv.out, *yes) })
}

// certs creates a CA, and a key and a certificate for each node.
func (inv *invocation) certs(set *flag.FlagSet) action {
	dir := set.String("dir", "certs", "`directory` for the files; keep its ca.key secret, and do not copy it to the nodes")
	days := set.Int("days", 365, "`number` of days until the nodes' certificates expire")
	return func(_ context.Context, args []string) error {
		validity, err := nodeadmin.Validity(*days)
		if err = cmp.Or(checkRequired("dir", *dir), err); err != nil {
			return err
		}
		if err := nodeadmin.CreateCertificates(inv.out, *dir, args, validity); err != nil {
			return err
		}
		fmt.Fprintln(inv.out, "\nCopy the files of each node to its host, for -tls-key node.key -tls-cert node.pem -tls-ca ca.pem.")
		return nil
	}
}
