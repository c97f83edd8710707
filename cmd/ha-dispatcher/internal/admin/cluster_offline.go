package admin

import (
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// This file has the subcommands of 'cluster' that work on the data directory of a stopped node, and the helpers for the
// --offline flag of other commands. None of them contacts a server. The work itself is done by package nodeadmin.

// newRepair returns the 'cluster repair' command, which sets the damaged data of a node aside.
func newRepair() *cobra.Command {
	var dataDir, id string
	c := &cobra.Command{
		Use:   "repair --offline DIR --node-id ID",
		Short: "Set the damaged data of a stopped node aside, so that it copies that of the others",
		Long: `Moves the data of a stopped node aside, so that the node gets a fresh copy from the other nodes when it starts. Use
this if a node does not start because a file is damaged.

First check with 'cluster health' that the other nodes have a leader, because they must have everything that this node
has acknowledged. If those nodes are lost for good, you need 'cluster recover' instead.

The old data moves to DIR/set-aside-NUMBER, and 'cluster health' warns until you delete it. To get it back, see
'Undo a repair' in docs/runbooks.md.`,
		Example: `  # Confirm that the other nodes have a leader
  ha-dispatcher cluster health

  # On the host of n2, which is stopped; then start it as usual
  ha-dispatcher cluster repair --offline /var/lib/ha-dispatcher --node-id n2`,
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			if dataDir == "" || id == "" {
				return cli.UsageError("--offline and --node-id are required")
			}
			return nodeadmin.Repair(os.Stdout, os.Stderr, dataDir, id, node.UploadsDir)
		},
	}
	c.Flags().StringVar(&dataDir, "offline", "", "data directory of the stopped node")
	c.Flags().StringVar(&id, "node-id", "", "id of the node")
	return c
}

// newRecover returns the 'cluster recover' command, which turns a surviving node into a new cluster after the loss of
// the majority.
func newRecover() *cobra.Command {
	var dataDir, keyFile, peers string
	var yes, drill bool
	c := &cobra.Command{
		Use:   "recover --offline DIR --peers id=raftaddr,… --yes",
		Short: "Turn a stopped node into a new cluster after the majority is lost",
		Long: `Turns a surviving node into a new cluster. Use this only if a majority of the nodes will never come back, or have lost
their data. If a node is just slow to come back, wait for it.

First make sure that the lost nodes cannot start again with their data: until they hear from the recovered node, they
would carry on as the old cluster.

Never recover a node that was removed from a cluster that still runs. If several nodes survive, pick the one with the highest
Raft term. If the terms are equal, pick the one with the highest log index.

Changes that never reached this node are lost. The cluster stays paused until you run 'cluster resume', which kills any
drivers that the cluster doesn't know. Revoked tokens may be valid again. Requests that were never acknowledged may take
effect. Follow 'Recover from quorum loss' in docs/runbooks.md, and then 'After going back in time'.

To rehearse on copies of the data directories, recover each copy with --drill. Otherwise, the copies can stop the real
cluster's nodes, and take over its Mesos framework.`,
		Example: `  # Stop all survivors, and see on each where its log ends
  ha-dispatcher cluster members --offline /var/lib/ha-dispatcher

  # On the one that you picked, here n2
  ha-dispatcher cluster recover --offline /var/lib/ha-dispatcher \
    --peers n2=host2:7177 --yes

  # Start n2, and the others with empty data directories; then add them
  ha-dispatcher cluster join n1 host1:7177
  ha-dispatcher cluster join n3 host3:7177`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			parsedPeers, err := cli.ParsePeers(peers)
			if err != nil {
				return err
			}
			if dataDir == "" || len(parsedPeers) == 0 {
				return cli.UsageError("--offline, --peers and --yes are required")
			}
			var members []raftstore.Peer
			for _, p := range parsedPeers {
				members = append(members, raftstore.Peer{ID: p.ID, Addr: p.Raft})
			}
			stopped := stoppedNode(c, dataDir, keyFile)
			next := "the cluster is paused until 'ha-dispatcher cluster resume'; " +
				"once the node runs, follow 'After going back in time' in docs/runbooks.md"
			if drill {
				stopped.Machine = func() raftstore.Machine { return node.DrillMachine{Machine: node.EmptyMachine()} }
				next = "this copy is only for a drill, so it stays away from Mesos and from the real cluster; delete it when you are done"
			}
			if err := stopped.Recover(members, yes); err != nil {
				return nodeadmin.WithKeyAdvice(err)
			}
			fmt.Printf("%s: the members are now %s\n", dataDir, strings.ReplaceAll(peers, ",", ", "))
			fmt.Fprintln(c.ErrOrStderr(), next)
			return nil
		},
	}
	c.Flags().StringVar(&dataDir, "offline", "", "data directory of the stopped node")
	c.Flags().StringVar(&peers, "peers", "", "the new members: id=raftaddr,…")
	c.Flags().BoolVar(&yes, "yes", false, "confirm that you want to replace the membership")
	c.Flags().BoolVar(&drill, "drill", false, "only rehearse, on a copy that then contacts neither Mesos nor the old addresses")
	registerKeyFile(c, &keyFile)
	return c
}

// newRevive returns the 'cluster revive' command, which lets a node of the old cluster start again after a mistaken
// recovery.
func newRevive() *cobra.Command {
	var dataDir string
	yes := false
	c := &cobra.Command{
		Use:   "revive --offline DIR --yes",
		Short: "Let a node start again after a mistaken recovery has replaced its cluster",
		Long: `Undoes a mistaken 'cluster recover'. The other nodes of the old cluster stop when they learn of a recovery, and this
command lets such a node start again. The old cluster then continues without the recovered cluster's changes.

First stop the recovered cluster for good, or both clusters will accept requests. Follow 'Undo a recovery' in docs/runbooks.md.`,
		Example: `  # On the host of each old node; then start it as usual
  ha-dispatcher cluster revive --offline /var/lib/ha-dispatcher --yes`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if dataDir == "" {
				return cli.UsageError("--offline and --yes are required")
			}
			return stoppedNode(c, dataDir, "").Revive(os.Stdout, yes)
		},
	}
	c.Flags().StringVar(&dataDir, "offline", "", "data directory of the stopped node")
	c.Flags().BoolVar(&yes, "yes", false, "confirm that the recovered cluster is stopped for good")
	return c
}

// printOffline prints the members that a stopped node knows, and the extent of its log, for 'cluster members
// --offline'.
func printOffline(info raftstore.Info, asJSON bool) error {
	if asJSON {
		return cli.PrintJSON(os.Stdout, info)
	}
	w := cli.NewTable(os.Stdout)
	fmt.Fprintln(w, "ID\tVOTER\tRAFT")
	for _, m := range info.Members {
		fmt.Fprintf(w, "%s\t%t\t%s\n", m.ID, m.Voter, m.Addr)
	}
	if err := w.Flush(); err != nil {
		return err
	}
	fmt.Printf("\n%s\n", describeLog(info))
	return nil
}

// describeLog says how far a node's log and snapshot reach. Operators compare these lines to choose the survivor to
// recover.
func describeLog(info raftstore.Info) string {
	return fmt.Sprintf("node %s: the log ends at entry %d of term %d and begins at %d; snapshot at entry %d (%d bytes)",
		info.NodeID, max(info.LastIndex, info.SnapshotIndex), info.LastTerm, info.FirstIndex, info.SnapshotIndex, info.SnapshotSize)
}

// keyFileFlag is the name of --encryption-key-file, without the dashes.
const keyFileFlag = nodeadmin.KeyFileFlag

// registerKeyFile adds --encryption-key-file to a command that reads a node's data or a backup.
func registerKeyFile(c *cobra.Command, file *string) {
	c.Flags().StringVar(file, keyFileFlag, "", "file with the node's keys, if its data is encrypted")
}

// backupFiles returns the nodeadmin.Files with which c reads and writes the dispatcher's backups. keyFile may be empty.
func backupFiles(c *cobra.Command, keyFile string) nodeadmin.Files {
	return nodeadmin.Files{Program: node.Program(), KeyFile: keyFile, Notes: c.ErrOrStderr()}
}

// stoppedNode returns the nodeadmin.Stopped with which c works on the node in dataDir. keyFile may be empty.
func stoppedNode(c *cobra.Command, dataDir, keyFile string) nodeadmin.Stopped {
	return nodeadmin.Stopped{Files: backupFiles(c, keyFile), DataDir: dataDir}
}
