package operator

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"

	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// acceptNewLogic ends a running cluster's wait for the last leader's state, or with -data-dir leaves that consent with a stopped node.
// Without -yes, it only says which outcomes could change.
func (inv *invocation) acceptNewLogic(set *flag.FlagSet) action {
	op := nodeadmin.AcceptNewLogic
	node, c := inv.stoppedFlags(set), new(nodeadmin.Command)
	set.BoolVar(&c.Yes, "yes", false, op.Consent)
	onCluster := inv.onlineAction(set, c, defaultWaitTimeout, func(ctx context.Context, _ []string) error {
		if !c.Yes {
			responses, err := c.Await(ctx, nil)
			if err == nil {
				err = c.Show(responses[0].Status)
			}
			if err != nil {
				return err
			}
		}
		return c.Run(ctx, op, nodeadmin.Request{}, nil)
	})
	return func(ctx context.Context, args []string) error {
		switch online := isSet(set, "server"); {
		case online == (node.DataDir != ""):
			return console.Usagef("use either -server for a running cluster, or -data-dir for a stopped node")
		case online:
			return onCluster(ctx, args)
		}
		return inv.acceptOnStopped(node, c.Yes)
	}
}

// acceptOnStopped says what a replay of a stopped node's log would put at risk, and leaves the consent there if yes is set.
func (inv *invocation) acceptOnStopped(node *nodeadmin.Stopped, yes bool) error {
	err := node.Replay(func(_ raftstore.Info, m raftstore.Machine) error {
		return raftstore.ExportSnapshot(node.DataDir, node.KeyFile, "", m, io.Discard)
	})
	if errors.Is(err, raftstore.ErrLogicChanged) || errors.Is(err, raftstore.ErrStateDiffers) {
		fmt.Fprintln(inv.messages, "note: without consent, a replay of this node's log ends with:", err)
	} else if err == nil {
		fmt.Fprintln(inv.messages, "note: this release needs no further consent to replay this node's log")
	}
	if !yes {
		return console.Usagef("%s; to go on all the same, add -yes", nodeadmin.AcceptNewLogic.Risk)
	}
	return node.Inspect(func(raftstore.Info) error {
		if err := raftstore.AcceptNewLogic(node.DataDir); err != nil {
			return err
		}
		fmt.Fprintf(inv.out, "%s: start the node as usual, or repeat the command that was refused; this holds for any release\n", node.DataDir)
		return nil
	})
}
