package admin

import (
	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
)

// newCluster returns the commands for operating the nodes.
func newCluster() *cobra.Command {
	c := &cobra.Command{Use: "cluster", Short: "Inspect and change the cluster"}
	c.AddCommand(newMembers(), newHealth(), newVerify(), newClusterEvents(), newJoin(), newRemove(), newTransfer(), newSnapshot())
	c.AddCommand(newResetFramework(), newReinstate(), newRepair(), newRecover(), newRevive())
	cli.GroupCommands(c, "Check the cluster", "health", "members", "events", "verify")
	cli.GroupCommands(c, "Change its nodes", "join", "remove", "transfer")
	cli.GroupCommands(c, "Back up and recover", "snapshot", "repair", "recover", "revive", "reset-framework", "reinstate")
	return c
}
